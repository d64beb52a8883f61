// Soak gives a cluster the compactions, snapshots, backups and repairs of months within an hour.
// testing/e2e/long/soak builds what it needs, and runs it in a network that has only loopback.
//
// It fails if a client loses a write, an event or a lease, if a restore differs from the cluster,
// if anything warns while nothing is wrong, or if a curve of the oldest member keeps rising.
// While the operator disturbs a member, writes must go on, and logs may have only known warnings.
//
// With -writes, it runs the leak check of leak.go instead, for testing/e2e/long/leak.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

var (
	pintle     = flag.String("pintle", "", "the program to test")
	oldPintle  = flag.String("old", "", "the program from which the cluster is upgraded")
	alertsFile = flag.String("alerts", "", "the supplied rules for Prometheus")
	duration   = flag.Duration("time", time.Hour, "the time after the upgrade")
	seed       = flag.Uint64("seed", 1, "the seed of the operator and the clients")
	plantsLeak = flag.Bool("leak", false, "never close a client, which the curves must show")
	leakWrites = flag.Int("writes", 0, "run the leak check instead, with this many writes after its warm-up")
)

// The time after which something that should take seconds counts as stuck.
const patience = 2 * time.Minute

var failures atomic.Int64

// fail reports a fault. The run goes on, so that it shows all of them.
func fail(format string, values ...any) {
	failures.Add(1)
	log.Printf("FAILED: "+format, values...)
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// await repeats an attempt until it succeeds, and ends the run if it never does.
func await(what string, attempt func() error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(200 * time.Millisecond) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			check(fmt.Errorf("%s: %w", what, err))
		}
	}
}

// pause waits, and returns false if the context has ended first.
func pause(ctx context.Context, length time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(length):
		return true
	}
}

func main() {
	flag.Parse()
	if *leakWrites > 0 {
		checkForLeaks()
	} else {
		soak()
	}
	log.Printf("%d writes, %d events, %d locks, %d clients; %d failures",
		writes.Load(), events.Load(), locks.Load(), connections.Load(), failures.Load())
	if failures.Load() > 0 {
		os.Exit(1)
	}
}

func soak() {
	random := rand.New(rand.NewPCG(*seed, 0))
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	disturb("form a cluster of the old build, and upgrade it", func() {
		formCluster(*oldPintle, settings{catchUpEntries: 500, hasBackups: true, hasLearner: true})
		startClients(ctx, &running)
		time.Sleep(2 * baseInterval)
		for _, member := range members {
			member.restart()
		}
	})
	go recordStalls()
	startPrometheus()
	curves := newCurves(members[0])
	running.Go(func() { curves.record(ctx) })
	running.Go(func() { watchForWarnings(ctx) })
	time.AfterFunc(*duration, stop)
	operate(ctx, random)
	running.Wait()

	compareHashes()
	drill()
	checkPeriodicWork(checkLogs(time.Now().Add(-*duration / 4)))
	curves.checkLevel()
}
