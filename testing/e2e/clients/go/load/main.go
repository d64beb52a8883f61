// The client of the scenarios in testing/e2e/guest.
//
//	load [FLAG...] fill|put|json|pad|list|watch|verify
//	load cuts LOG MARK
//	load replay LOG DISK FROM TO
//
// The status is 3 if verify misses an acknowledged write, and 1 after any other failure.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

var (
	endpoints = flag.String("to", "127.0.0.1:26010", "members, separated by commas")
	prefix    = flag.String("prefix", "/k/", "prefix of the keys")
	count     = flag.Int("n", 1, "calls; for fill, keys")
	first     = flag.Int("first", 0, "number of the first call")
	keys      = flag.Int("keys", 1e7, "different keys to put, or keys in a list")
	size      = flag.Int("size", 256, "bytes in a value")
	parallel  = flag.Int("parallel", 1, "calls at once")
	conns     = flag.Int("conns", 1, "connections")
	window    = flag.Int("window", 0, "HTTP/2 window in bytes; by default Go adapts it")
	acks      = flag.String("acks", os.DevNull, "file with the numbers of acknowledged calls")
	mayRefuse = flag.Bool("may-refuse", false, "go on after calls that are refused as too many")
	mayRepeat = flag.Bool("may-repeat", false, "repeat calls that time out at the member")
	leaseTTL  = flag.Duration("lease", 0, "TTL of a lease to renew on the first connection")
	timeLimit = flag.Duration("for", 15*time.Minute, "time limit")
)

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect() (pool []*grpc.ClientConn) {
	patient := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: *timeLimit}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(patient),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1 << 30)),
	}
	if bytes := int32(*window); bytes > 0 {
		options = append(options,
			grpc.WithInitialWindowSize(bytes), grpc.WithInitialConnWindowSize(bytes))
	}
	members := strings.Split(*endpoints, ",")
	for n := range *conns {
		target := "passthrough:///" + members[n%len(members)]
		pool = append(pool, must(grpc.NewClient(target, options...)))
	}
	return pool
}

// A member does not read the rest of a refused request over HTTP/1, and closes the connection.
func isRefused(err error) bool {
	if closed, ok := errors.AsType[*net.OpError](err); ok {
		return closed.Op != "dial"
	}
	return errors.Is(err, io.EOF) ||
		err != nil && strings.Contains(err.Error(), "etcdserver: too many requests")
}

func hasTimedOut(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), "etcdserver: request timed out")
}

// Makes this many calls, and records each success in -acks. A worker ends at the first error
// that no flag allows.
func run(ctx context.Context, call call, total int) {
	pool := connect()
	ackFile := must(os.OpenFile(*acks, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600))
	if *leaseTTL > 0 {
		stop := keepLease(ctx, pool[0])
		defer stop()
	}
	var next, done, refused, repeats atomic.Int64
	var workers sync.WaitGroup
	failures := make(chan error, *parallel)
	for worker := range *parallel {
		conn := pool[worker%len(pool)]
		workers.Go(func() {
			for taken := int(next.Add(1)); taken <= total; taken = int(next.Add(1)) {
				n := *first + taken - 1
				err := call(ctx, conn, n)
				for *mayRepeat && hasTimedOut(err) {
					repeats.Add(1)
					err = call(ctx, conn, n)
				}
				if *mayRefuse && isRefused(err) {
					refused.Add(1)
					continue
				}
				if err != nil {
					failures <- err
					return
				}
				must(fmt.Fprintln(ackFile, n))
				done.Add(1)
			}
		})
	}
	workers.Wait()
	fmt.Printf("%s: %d of %d calls, %d refused, %d repeats\n",
		flag.Arg(0), done.Load(), total, refused.Load(), repeats.Load())
	close(failures)
	check(<-failures)
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), *timeLimit)
	defer cancel()
	switch flag.Arg(0) {
	case "fill":
		run(ctx, fill, *count/keysPerTxn)
	case "put":
		run(ctx, put, *count)
	case "json":
		run(ctx, jsonPut(), *count)
	case "pad":
		run(ctx, pad, *count)
	case "list":
		run(ctx, list, *count)
	case "watch":
		run(ctx, watch, *count)
		<-ctx.Done()
	case "verify":
		verify(ctx, connect()[0])
	case "cuts":
		printCuts(must(os.Open(flag.Arg(1))), flag.Arg(2))
	case "replay":
		log, disk := must(os.Open(flag.Arg(1))), must(os.OpenFile(flag.Arg(2), os.O_RDWR, 0))
		replay(log, disk, must(strconv.Atoi(flag.Arg(3))), must(strconv.Atoi(flag.Arg(4))))
	default:
		check(fmt.Errorf("unknown command %q: see the top of main.go", flag.Arg(0)))
	}
}
