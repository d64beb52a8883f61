package main

import (
	"context"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const pointSeconds = 5

// A curve is level if the median of its last quarter exceeds that of the third by no more than the
// margin. Something that grows steadily from zero exceeds it by 40%.
type curve struct {
	name    string
	margin  float64
	measure func() float64
	values  []float64
}

type curves []*curve

func newCurves(m *member) curves {
	process := fmt.Sprintf("/proc/%d/", m.process.Process.Pid)
	entries := func(dir string) float64 { return float64(len(must(os.ReadDir(process + dir)))) }
	return curves{
		{name: "memory, MiB", margin: 0.05, measure: m.memoryMiB},
		{name: "threads", margin: 0.05, measure: func() float64 { return entries("task") }},
		{name: "descriptors", margin: 0.05, measure: func() float64 { return entries("fd") }},
		{name: "files", margin: 0.1, measure: func() float64 { return sizeOf(m.dataDir()).files }},
		{name: "files, MB", margin: 0.05, measure: func() float64 { return sizeOf(m.dataDir()).megabytes }},
		{name: "lines of metrics", margin: 0.03, measure: func() float64 {
			return float64(strings.Count(must(get(m.metricsURL()+"/metrics")), "\n"))
		}},
		{name: "median latency, ms", margin: 0.25, measure: latencies.takeMedian},
		{name: "bucket, MB", margin: 0.1, measure: func() float64 { return sizeOf(bucketDir).megabytes }},
	}
}

func (all curves) record(ctx context.Context) {
	for pause(ctx, pointSeconds*time.Second) {
		for _, curve := range all {
			curve.values = append(curve.values, curve.measure())
		}
		all.draw("curves.svg")
	}
}

func (all curves) checkLevel() {
	for _, curve := range all {
		quarter := len(curve.values) / 4
		third, last := median(curve.values[2*quarter:3*quarter]), median(curve.values[3*quarter:])
		log.Printf("%s: %.1f in the third quarter, %.1f in the last", curve.name, third, last)
		if last == 0 || last > third*(1+curve.margin) {
			fail("the curve %q is not level", curve.name)
		}
	}
}

func (all curves) draw(path string) {
	const width, height, row = 800, 80, 120
	svg := fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" `+
		`font-family="sans-serif"><rect width="100%%" height="100%%" fill="white"/>`, width, row*len(all))
	for number, curve := range all {
		highest, points := max(slices.Max(curve.values), 1), ""
		for at, value := range curve.values {
			points += fmt.Sprintf("%d,%.1f ", at*width/len(curve.values), height*(1-value/highest))
		}
		svg += fmt.Sprintf(`<g transform="translate(0,%d)"><text x="4" y="-8">%s: 0 to %.0f, over %d minutes</text>`+
			`<rect width="%d" height="%d" fill="#eee"/><polyline points="%s" fill="none" stroke="navy"/></g>`,
			number*row+30, curve.name, highest, len(curve.values)*pointSeconds/60, width, height, points)
	}
	check(os.WriteFile(path, []byte(svg+"</svg>\n"), 0o644))
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

type size struct{ files, megabytes float64 }

// sizeOf leaves out the files that are deleted while it counts.
func sizeOf(dir string) (total size) {
	check(filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			total.files++
			total.megabytes += float64(info.Size()) / 1e6
		}
		return nil
	}))
	return total
}

// The latencies of the updates since the last point of their curve.
var latencies recentLatencies

type recentLatencies struct {
	sync.Mutex
	milliseconds []float64
}

func (l *recentLatencies) add(latency time.Duration) {
	l.Lock()
	defer l.Unlock()
	l.milliseconds = append(l.milliseconds, latency.Seconds()*1000)
}

func (l *recentLatencies) takeMedian() float64 {
	l.Lock()
	defer l.Unlock()
	middle := median(l.milliseconds)
	l.milliseconds = nil
	return middle
}
