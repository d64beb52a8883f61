package main

// Clients that behave like Kubernetes, and like users of locks and leases. Each of them connects,
// works for some seconds, leaves, and comes back.

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	objectsPerController = 100
	leaseSeconds         = 15
	historySeconds       = 30
	// The longest time between two acknowledged writes of a controller, also during a disturbance.
	// An election can take two seconds.
	maxWriteGap = 3 * time.Second
)

var (
	writes, events, locks, connections atomic.Int64
	compacting                         sync.Mutex
	isLockHeld                         atomic.Bool
)

// A visit works with one connection until the context ends.
type visit func(ctx context.Context, client *clientv3.Client, random *rand.Rand)

func startClients(ctx context.Context, running *sync.WaitGroup) {
	count := uint64(0)
	start := func(user string, work visit) {
		count++
		random := rand.New(rand.NewPCG(*seed, count))
		running.Go(func() {
			for ctx.Err() == nil {
				stay, leave := context.WithTimeout(ctx, time.Duration(2+random.IntN(40))*time.Second)
				client := connect(user, members...)
				work(stay, client, random)
				leave()
				if !*plantsLeak {
					client.Close()
				}
			}
		})
	}
	for _, kind := range []string{"pods", "nodes", "secrets"} {
		start("kube", (&controller{prefix: "/registry/" + kind + "/"}).work)
		start("root", inform)
		start("tenant", takeLocks)
	}
	start("root", (&compactor{}).work)
}

func tlsConfig(user string) *tls.Config {
	dir := "prod/clients/" + user
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(must(os.ReadFile(dir + "/ca.crt")))
	own := must(tls.LoadX509KeyPair(dir+"/client.crt", dir+"/client.key"))
	return &tls.Config{RootCAs: authorities, Certificates: []tls.Certificate{own}}
}

// connect logs the tenant in with a password, and the others with their certificates.
func connect(user string, targets ...*member) *clientv3.Client {
	config := clientv3.Config{TLS: tlsConfig(user), Logger: zap.NewNop(), DialTimeout: callTimeout}
	for _, member := range targets {
		config.Endpoints = append(config.Endpoints, member.url())
	}
	if user == "tenant" {
		config.Username, config.Password = user, password
	}
	connections.Add(1)
	return call("login", func(context.Context) (*clientv3.Client, error) { return clientv3.New(config) })
}

const callTimeout = 10 * time.Second

// call repeats a request until it succeeds. It may fail only while the operator disturbs a member.
func call[T any](what string, request func(context.Context) (T, error)) (reply T) {
	await(what, func() (err error) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		begun := time.Now()
		if reply, err = request(ctx); err != nil && wasCalm(begun, time.Now()) {
			fail("%s: %v", what, err)
		}
		return err
	})
	return reply
}

func list(client *clientv3.Client, prefix string) *clientv3.GetResponse {
	return call("list", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return client.Get(ctx, prefix, clientv3.WithPrefix())
	})
}

func byKey(reply *clientv3.GetResponse) map[string]*mvccpb.KeyValue {
	keys := map[string]*mvccpb.KeyValue{}
	for _, kv := range reply.Kvs {
		keys[string(kv.Key)] = kv
	}
	return keys
}

// A controller is the only writer of its objects, so it knows what the cluster must have.
type controller struct {
	prefix    string
	objects   [objectsPerController]*mvccpb.KeyValue
	lastWrite time.Time
}

// checkGap limits the time since the previous write, which may include a new connection.
func (c *controller) checkGap() {
	if !c.lastWrite.IsZero() {
		gap := time.Since(c.lastWrite).Round(time.Millisecond)
		if gap > maxWriteGap {
			fail("no write to %s was acknowledged for %v", c.prefix, gap)
		} else if gap > maxWriteGap/3 {
			log.Printf("a gap of %v between two writes to %s", gap, c.prefix)
		}
	}
	c.lastWrite = time.Now()
}

func (c *controller) work(ctx context.Context, client *clientv3.Client, random *rand.Rand) {
	for pause(ctx, 40*time.Millisecond) {
		place := &c.objects[random.IntN(len(c.objects))]
		value := bytes.Repeat(fmt.Appendf(nil, "%016x", random.Uint64()), 64+random.IntN(128))
		if *place == nil {
			*place = &mvccpb.KeyValue{Key: fmt.Appendf(nil, "%s%x", c.prefix, random.Uint64())}
		} else if random.IntN(5) == 0 {
			value = nil
		}
		*place = update(client, *place, value)
		c.checkGap()
	}
	stored := byKey(list(client, c.prefix))
	for _, object := range c.objects {
		if object != nil && !isSameVersion(stored[string(object.Key)], object) {
			fail("the write of %s at revision %d is lost", object.Key, object.ModRevision)
		}
		delete(stored, string(object.GetKey()))
	}
	for key := range stored {
		fail("the deletion of %s is lost", key)
	}
}

// update writes an object in a guarded transaction, or deletes it if there is no value.
func update(client *clientv3.Client, old *mvccpb.KeyValue, value []byte) *mvccpb.KeyValue {
	key, begun, attempts := string(old.Key), time.Now(), 0
	write := clientv3.OpPut(key, string(value))
	if value == nil {
		write = clientv3.OpDelete(key)
	}
	isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", old.ModRevision)
	reply := call("update", func(ctx context.Context) (*clientv3.TxnResponse, error) {
		attempts++
		read := clientv3.OpGet(key)
		return client.Txn(ctx).If(isUnchanged).Then(write, read).Else(read).Commit()
	})
	latencies.add(time.Since(begun))
	writes.Add(1)
	var stored *mvccpb.KeyValue
	if kvs := reply.Responses[len(reply.Responses)-1].GetResponseRange().Kvs; len(kvs) > 0 {
		stored = kvs[0]
	}
	// An attempt without a reply may have been executed.
	if !bytes.Equal(stored.GetValue(), value) || (!reply.Succeeded && attempts == 1) {
		fail("%s is no longer at revision %d", key, old.ModRevision)
	}
	return stored
}

// inform lists and watches all keys. It must see each revision, and each version of each key.
func inform(ctx context.Context, client *clientv3.Client, _ *rand.Rand) {
	listed := list(client, "")
	cache, revision := byKey(listed), listed.Header.Revision
	watch := client.Watch(client.Ctx(), "",
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(revision+1))
	follow := func(until int64) error {
		for revision < until {
			var response clientv3.WatchResponse
			select {
			case response = <-watch:
			case <-time.After(patience):
			}
			if len(response.Events) == 0 {
				return fmt.Errorf("no more events: %v", response.Err())
			}
			for _, event := range response.Events {
				key, step := string(event.Kv.Key), event.Kv.ModRevision-revision
				if step < 0 || step > 1 || !isSameVersion(event.PrevKv, cache[key]) {
					return fmt.Errorf("a gap before %s at revision %d", key, event.Kv.ModRevision)
				}
				cache[key], revision = event.Kv, event.Kv.ModRevision
				if event.Type == clientv3.EventTypeDelete {
					delete(cache, key)
				}
				events.Add(1)
			}
		}
		return nil
	}
	for pause(ctx, time.Second) {
		if err := follow(list(client, "none").Header.Revision); err != nil {
			fail("the watch at revision %d: %v", revision, err)
			return
		}
	}
}

// takeLocks registers a new tenant, competes for a lock, and leaves the lease to expire.
func takeLocks(ctx context.Context, client *clientv3.Client, random *rand.Rand) {
	lease := call("grant", func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, leaseSeconds)
	})
	session := must(concurrency.NewSession(client, concurrency.WithLease(lease.ID)))
	defer session.Orphan()
	key := fmt.Sprintf("/tenants/%x/address", random.Uint64())
	call("register", func(ctx context.Context) (*clientv3.PutResponse, error) {
		return client.Put(ctx, key, "here", clientv3.WithLease(lease.ID))
	})
	mutex := concurrency.NewMutex(session, "/tenants/all/lock")
	for pause(ctx, 200*time.Millisecond) {
		call("lock", func(ctx context.Context) (any, error) { return nil, mutex.Lock(ctx) })
		if isLockHeld.Swap(true) {
			fail("two clients hold the lock")
		}
		time.Sleep(100 * time.Millisecond)
		isLockHeld.Store(false)
		call("unlock", func(ctx context.Context) (any, error) { return nil, mutex.Unlock(ctx) })
		locks.Add(1)
	}
	if list(client, key).Count != 1 {
		fail("the lease %x has ended early", lease.ID)
	}
}

func compact(client *clientv3.Client, revision int64) {
	compacting.Lock()
	call("compact", func(ctx context.Context) (any, error) {
		if _, err := client.Compact(ctx, revision); !errors.Is(err, rpctypes.ErrCompacted) {
			return nil, err
		}
		return nil, nil
	})
	compacting.Unlock()
}

// A compactor compacts each second, as Kubernetes does every five minutes.
type compactor struct{ revisions []int64 }

func (c *compactor) work(ctx context.Context, client *clientv3.Client, _ *rand.Rand) {
	for pause(ctx, time.Second) {
		c.revisions = append(c.revisions, list(client, "none").Header.Revision)
		if len(c.revisions) <= historySeconds {
			continue
		}
		compact(client, c.revisions[0])
		c.revisions = c.revisions[1:]
	}
}
