package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const keysPerTxn = 100

// A function that makes the call with the number n.
type call func(ctx context.Context, conn *grpc.ClientConn, n int) error

// A message without fields. Decoding a large reply would take longer than the server's work.
type undecoded = pb.StatusRequest

func key(n int) []byte   { return fmt.Appendf(nil, "%s%08d", *prefix, n) }
func value(n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", n), *size/8) }

func putOperation(n int) *pb.RequestOp {
	request := &pb.PutRequest{Key: key(n), Value: value(n)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func fill(ctx context.Context, conn *grpc.ClientConn, n int) error {
	txn := &pb.TxnRequest{}
	for offset := range keysPerTxn {
		txn.Success = append(txn.Success, putOperation(n*keysPerTxn+offset))
	}
	_, err := pb.NewKVClient(conn).Txn(ctx, txn)
	return err
}

func put(ctx context.Context, conn *grpc.ClientConn, n int) error {
	_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: key(n % *keys), Value: value(n)})
	return err
}

// Returns a call that makes the same put each time, through the JSON gateway of the first member.
func jsonPut() call {
	body := must(json.Marshal(map[string][]byte{"key": key(0), "value": value(0)}))
	url := "http://" + strings.Split(*endpoints, ",")[0] + "/v3/kv/put"
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: *parallel}}
	return func(ctx context.Context, _ *grpc.ClientConn, _ int) error {
		request := must(http.NewRequestWithContext(ctx, "POST", url, bytes.NewReader(body)))
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		reply, err := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", response.Status, reply)
		}
		return errors.Join(err, response.Body.Close())
	}
}

// Lengthens the log but not the db file, with a put in the branch of a txn that does not run.
func pad(ctx context.Context, conn *grpc.ClientConn, n int) error {
	txn := &pb.TxnRequest{Failure: []*pb.RequestOp{putOperation(n)}}
	_, err := pb.NewKVClient(conn).Txn(ctx, txn)
	return err
}

func list(ctx context.Context, conn *grpc.ClientConn, _ int) error {
	request := &pb.RangeRequest{Key: key(0), RangeEnd: key(*keys)}
	return conn.Invoke(ctx, "/etcdserverpb.KV/Range", request, &undecoded{})
}

// Creates a watch, whose events nobody reads.
func watch(ctx context.Context, conn *grpc.ClientConn, _ int) error {
	stream := must(pb.NewWatchClient(conn).Watch(ctx))
	create := &pb.WatchCreateRequest{Key: key(0), RangeEnd: key(*keys)}
	union := &pb.WatchRequest_CreateRequest{CreateRequest: create}
	check(stream.Send(&pb.WatchRequest{RequestUnion: union}))
	_, err := stream.Recv()
	return err
}

// Exits with 3 unless the member has the value of each put in -acks.
func verify(ctx context.Context, conn *grpc.ClientConn) {
	numbers := strings.Fields(string(must(os.ReadFile(*acks))))
	if len(numbers) == 0 {
		check(fmt.Errorf("%s has no acknowledged put to verify", *acks))
	}
	request := &pb.RangeRequest{Key: key(0), RangeEnd: key(*keys)}
	stored := map[string][]byte{}
	for _, kv := range must(pb.NewKVClient(conn).Range(ctx, request)).Kvs {
		stored[string(kv.Key)] = kv.Value
	}
	fmt.Printf("verify: %d acknowledged, %d stored\n", len(numbers), len(stored))
	for _, number := range numbers {
		n := must(strconv.Atoi(number))
		if !bytes.Equal(stored[string(key(n))], value(n)) {
			fmt.Printf("verify: %s is lost\n", key(n))
			os.Exit(3)
		}
	}
}

// Renews a new lease every second, and once more after stop is called. Exits if it expires.
func keepLease(ctx context.Context, conn *grpc.ClientConn) (stop func()) {
	client := pb.NewLeaseClient(conn)
	lease := must(client.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(leaseTTL.Seconds())}))
	stream := must(client.LeaseKeepAlive(ctx))
	var slowest time.Duration
	renew := func() {
		start := time.Now()
		check(stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}))
		ttl := must(stream.Recv()).TTL
		slowest = max(slowest, time.Since(start))
		if ttl <= 0 || slowest > *leaseTTL {
			check(errors.New("the lease was not renewed within its TTL"))
		}
	}
	var isStopped atomic.Bool
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for !isStopped.Load() {
			renew()
			time.Sleep(time.Second)
		}
	})
	return func() {
		isStopped.Store(true)
		renewer.Wait()
		renew()
		fmt.Printf("lease: the slowest renewal took %.1f s\n", slowest.Seconds())
	}
}
