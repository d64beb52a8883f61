package main

// Shared machines stall now and then, and a member is right to warn of that. The test syncs a file
// of its own, to see these stalls. It cannot tell whether a member has caused one, so it accepts
// only a few.

import (
	"log"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	// Members warn from 100 ms on, and a stall can begin between two probes.
	probeInterval = 25 * time.Millisecond
	shortestStall = 75 * time.Millisecond
	// The time after a stall in which the requests that have waited end.
	stallAftermath = time.Second
	// The largest share of a run in which stalls may explain warnings.
	maxStalledShare = 0.05
	// Diagnose warns if 1% of a member's syncs have taken longer. The probes miss some of those.
	slowSync      = 16 * time.Millisecond
	slowSyncShare = 0.005
)

var (
	stalls           periods
	warningsOfStalls = []string{
		"apply request took too long", "request stats", "slow fdatasync",
		"disk is slow; requests wait for syncs of the log",
		"waiting for ReadIndex response took too long",
		"a linearizable read takes", "connecting to it takes",
	}
)

func recordStalls() {
	file := must(os.Create("probe"))
	allowance := time.Duration(maxStalledShare * float64(*duration))
	var excusedUntil time.Time
	for allowance > 0 {
		begun := time.Now()
		time.Sleep(probeInterval)
		must(file.WriteString("."))
		written := time.Now()
		check(file.Sync())
		for _, member := range members {
			member.probes.Add(1)
			if time.Since(written) > slowSync {
				member.slowProbes.Add(1)
			}
		}
		if delay := time.Since(begun) - probeInterval; delay >= shortestStall {
			log.Printf("the machine has stalled for %v", delay.Round(time.Millisecond))
			time.AfterFunc(stallAftermath, stalls.begin(begun))
			until := time.Now().Add(stallAftermath)
			allowance -= min(until.Sub(begun), until.Sub(excusedUntil))
			excusedUntil = until
		}
	}
	fail("the machine stalls too often to judge the warnings")
}

func isWarningOfStall(message string, from, until time.Time) bool {
	return containsAny(message, warningsOfStalls) && stalls.overlap(from, until)
}

// isWarningOfSlowDisk returns whether diagnose reports slow syncs that the probes have seen too.
func isWarningOfSlowDisk(message string) bool {
	return slices.ContainsFunc(members, func(m *member) bool {
		return strings.Contains(message, m.url()+") has a slow disk: 1% of the syncs") &&
			float64(m.slowProbes.Load()) > slowSyncShare*float64(m.probes.Load())
	})
}
