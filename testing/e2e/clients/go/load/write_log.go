package main

import (
	"encoding/binary"
	"fmt"
	"os"
)

const sectorBytes = 512

// The flags of an entry. FUA is a write that bypasses the disk's cache.
const (
	flagFlush = 1 << iota
	flagFUA
	flagDiscard
	flagMark
)

// An entry in the log of the kernel's dm-log-writes: a write, a flush or a mark.
type entry struct {
	flags, diskOffset, logOffset, sizeBytes int64
	mark                                    string
}

func readEntries(log *os.File) (entries []entry) {
	header := make([]byte, sectorBytes)
	field := func(n int) int64 { return int64(binary.LittleEndian.Uint64(header[n*8:])) }
	// The first sector has a magic number, a version and the number of entries.
	offset := int64(must(log.ReadAt(header, 0)))
	for range field(2) {
		offset += int64(must(log.ReadAt(header, offset)))
		sector, sectors, flags, markBytes := field(0), field(1), field(2), field(3)
		next := entry{flags: flags, diskOffset: sector * sectorBytes, logOffset: offset}
		if flags&flagMark != 0 {
			next.mark = string(header[32 : 32+markBytes])
		} else if flags&flagDiscard == 0 {
			next.sizeBytes = sectors * sectorBytes
		}
		offset += next.sizeBytes
		entries = append(entries, next)
	}
	return entries
}

// Prints a line for each state that the disk had after a flush or at a mark, from firstMark to the
// mark "end". A line has the number of entries to replay, and the latest mark among them.
func printCuts(log *os.File, firstMark string) {
	mark, isDue := "", false
	for n, entry := range readEntries(log) {
		isEnd := entry.mark == "end"
		if isDue && (entry.sizeBytes > 0 || isEnd) {
			fmt.Println(n, mark)
			isDue = false
		}
		if isEnd {
			return
		}
		if entry.mark == firstMark || (mark != "" && entry.mark != "") {
			mark = entry.mark
		}
		if mark != "" && entry.flags&(flagFlush|flagFUA|flagMark) != 0 {
			isDue = true
		}
	}
	check(fmt.Errorf("%s lacks the mark \"end\"", log.Name()))
}

// Writes the data of the entries from..to-1 to the disk.
func replay(log, disk *os.File, from, to int) {
	for _, entry := range readEntries(log)[from:to] {
		data := make([]byte, entry.sizeBytes)
		must(log.ReadAt(data, entry.logOffset))
		must(disk.WriteAt(data, entry.diskOffset))
	}
	check(disk.Sync())
}
