package main

// The leak check counts writes instead of hours. Each round leaves no key, lease, watch or history
// behind, so a member must need the same memory after each of them.

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writesPerTenant = 25
	tenantsPerBatch = 200
	writesPerBatch  = writesPerTenant * tenantsPerBatch
	measuredRounds  = 20
	warmUpRounds    = 4

	// The allocator keeps a few more MiB as time passes, so a run of far less than two million
	// writes fails. A leak in the handler of a call shows with a third of its size on each member.
	maxBytesPerWrite = 4.0
)

func checkForLeaks() {
	// Saves CPU time in the clients.
	debug.SetGCPercent(1000)
	// The load can overwhelm the machine, so calls may fail and are repeated.
	disturbances.begin(time.Now())
	// A member can be a batch behind, and must not need a snapshot for that. Backups would move the
	// memory of a member by 10 to 30 MiB, which would hide a leak.
	formCluster(*pintle, settings{catchUpEntries: 2 * writesPerBatch})
	root := connect("root", members...)
	rounds := warmUpRounds + measuredRounds
	batches := max(1, *leakWrites/measuredRounds/writesPerBatch)
	writesPerRound := batches * writesPerBatch
	memory := map[*member][]float64{}
	for range rounds {
		runRound(root, batches)
		line := fmt.Sprintf("%d writes, memory in MiB:", writes.Load())
		for _, member := range members {
			mebibytes := member.memoryMiB()
			memory[member] = append(memory[member], mebibytes)
			line += fmt.Sprintf(" %.2f", mebibytes)
		}
		log.Print(line)
	}
	checkWorkDone(rounds * writesPerRound)
	compareHashes()
	checkLogs(time.Time{})
	for _, member := range members {
		growth := slope(memory[member][warmUpRounds-1:]) * (1 << 20) / float64(writesPerRound)
		log.Printf("%s grows by %.2f bytes per write", member.name, growth)
		if growth > maxBytesPerWrite {
			fail("%s leaks: the limit is %v bytes per write", member.name, maxBytesPerWrite)
		}
	}
}

// slope returns the median of the slopes between all pairs of values, which ignores single peaks.
func slope(values []float64) float64 {
	var slopes []float64
	for last := range values {
		for first := range last {
			slopes = append(slopes, (values[last]-values[first])/float64(last-first))
		}
	}
	return median(slopes)
}

func runRound(root *clientv3.Client, batches int) {
	for range batches {
		compact(root, list(root, "none").Header.Revision)
		runBatch()
	}
	await("the expiry of the leases", func() error {
		if count := list(root, "").Count; count > 0 {
			return fmt.Errorf("%d keys are left", count)
		}
		return nil
	})
	compact(root, list(root, "none").Header.Revision)
	// Members return freed memory once a second.
	time.Sleep(2 * time.Second)
}

// runBatch spreads the tenants over new connections to all members.
func runBatch() {
	var clients []*clientv3.Client
	for _, member := range members {
		client := connect("tenant", member)
		defer client.Close()
		clients = append(clients, client)
	}
	var running sync.WaitGroup
	for number := range tenantsPerBatch {
		running.Go(func() { runTenant(clients[number%len(clients)]) })
	}
	running.Wait()
}

// runTenant watches a new prefix, writes to it, and leaves one key to expire with its lease.
func runTenant(client *clientv3.Client) {
	// The tenants recur, because members cache the usage of 10,000, which would prolong the warm-up.
	prefix := fmt.Sprintf("/tenants/%d/%016x/", rand.IntN(tenantsPerBatch), rand.Uint64())
	value := strings.Repeat("v", 1+rand.IntN(256))
	ctx, cancel := context.WithTimeout(context.Background(), 5*patience)
	defer cancel()
	first := call("put with a lease", func(ctx context.Context) (*clientv3.PutResponse, error) {
		lease, err := client.Grant(ctx, 2)
		if err != nil {
			return nil, err
		}
		if _, err := client.KeepAliveOnce(ctx, lease.ID); err != nil {
			return nil, err
		}
		return client.Put(ctx, prefix+"address", value, clientv3.WithLease(lease.ID))
	})
	writes.Add(1)
	openWatch := func() clientv3.WatchChan {
		return client.Watch(ctx, prefix,
			clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(first.Header.Revision))
	}
	watch := openWatch()
	for number := range (writesPerTenant - 1) / 4 {
		key := fmt.Sprint(prefix, number)
		update(client, &mvccpb.KeyValue{Key: []byte(key)}, []byte(value))
		put := clientv3.OpPut(key, value)
		for _, write := range []clientv3.Op{put, put, clientv3.OpDelete(key)} {
			call("write", func(ctx context.Context) (any, error) { return client.Do(ctx, write) })
			writes.Add(1)
		}
	}
	await("the events of "+prefix, func() error {
		for count := 0; count < writesPerTenant; {
			response := <-watch
			if len(response.Events) == 0 {
				watch = openWatch()
				return fmt.Errorf("the watch has ended after %d: %v", count, response.Err())
			}
			count += len(response.Events)
			events.Add(int64(len(response.Events)))
		}
		return nil
	})
}

// checkWorkDone checks by the members' own counts that the load has had its effects.
func checkWorkDone(total int) {
	expect := func(name string, count, least int) {
		log.Printf("%s: %d", name, count)
		if count < least {
			fail("%s is less than %d", name, least)
		}
	}
	expired := 0
	for _, member := range members {
		for _, name := range []string{"compact_revision", "db_compaction_keys_total"} {
			expect(name+" of "+member.name, member.metric("etcd_debugging_mvcc_"+name), total)
		}
		expect("events of "+member.name, member.metric("etcd_debugging_mvcc_events_total"), total/4)
		expired += member.metric("etcd_debugging_server_lease_expired_total")
	}
	// Only the leader counts them, and may miss some when it changes.
	expect("expired leases", expired, total/writesPerTenant*9/10)
}
