package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// operate does each of the operator's tasks in turn, in a new order each round.
func operate(ctx context.Context, random *rand.Rand) {
	withMember := func(what string, action func(*member)) func() {
		return func() {
			member := members[1+random.IntN(len(members)-1)]
			before := countLeaderChanges()
			disturb(what+" "+member.name, func() { action(member) })
			if changes := countLeaderChanges() - before; changes > 2 {
				fail("the leader has changed %d times", changes)
			}
		}
	}
	tasks := []func(){
		renewCertificates, drill, compareHashes,
		withMember("restart", (*member).restart),
		withMember("kill", (*member).crash),
		withMember("replace the disk of", (*member).replaceDisk),
	}
	for {
		for _, task := range random.Perm(len(tasks)) {
			if !pause(ctx, 20*time.Second) {
				return
			}
			tasks[task]()
		}
	}
}

func countLeaderChanges() int { return members[0].metric("etcd_server_leader_changes_seen_total") }

func renewCertificates() {
	log.Print("renew the certificates")
	must(run("cert", "renew", "prod"))
	for _, member := range members {
		files := "prod/hosts/" + member.name + "/pki/server"
		renewed := must(tls.LoadX509KeyPair(files+".crt", files+".key"))
		await("the certificate of "+member.name, func() error {
			connection := must(tls.Dial("tcp", member.address+":2379", tlsConfig("root")))
			defer connection.Close()
			if !connection.ConnectionState().PeerCertificates[0].Equal(renewed.Leaf) {
				return errors.New("it is still the old one")
			}
			return nil
		})
	}
}

// drill restores the present revision from the bucket, and compares its keys with the cluster's.
func drill() {
	root := connect("root", members...)
	defer root.Close()
	expected := list(root, "")
	log.Printf("restore revision %d, with %d keys", expected.Header.Revision, expected.Count)
	restored := &member{name: "drill", address: "127.0.0.1"}
	// The last writes may not be uploaded yet.
	await("the restore", func() error {
		_, err := run("backup", "restore", backupURL, backupKey, "--data-dir", restored.dataDir(),
			"--to-revision", fmt.Sprint(expected.Header.Revision))
		return err
	})
	restored.process = spawn(restored.name, *pintle, strings.Fields(restored.clientFlags("m1"))...)
	restored.awaitReady()
	reader := connect("root", restored)
	defer reader.Close()
	if !slices.EqualFunc(list(reader, "").Kvs, expected.Kvs, isSameVersion) {
		fail("the restore of revision %d differs from the cluster", expected.Header.Revision)
	}
	restored.stop(syscall.SIGKILL)
	check(os.RemoveAll(restored.dataDir()))
}

func isSameVersion(one, other *mvccpb.KeyValue) bool {
	if one == nil || other == nil {
		return one == other
	}
	return bytes.Equal(one.Key, other.Key) && bytes.Equal(one.Value, other.Value) &&
		one.ModRevision == other.ModRevision && one.CreateRevision == other.CreateRevision &&
		one.Version == other.Version && one.Lease == other.Lease
}

func compareHashes() {
	// Hashes are comparable only between two compactions.
	compacting.Lock()
	defer compacting.Unlock()
	var first *clientv3.HashKVResponse
	for _, member := range members {
		root := connect("root", member)
		// The read waits until this member has caught up.
		revision := list(root, "none").Header.Revision
		if first != nil {
			revision = first.HashRevision
		}
		hash := call("hash", func(ctx context.Context) (*clientv3.HashKVResponse, error) {
			return root.HashKV(ctx, member.url(), revision)
		})
		root.Close()
		if first == nil {
			first = hash
		} else if hash.Hash != first.Hash {
			fail("the hashes differ: %v and %v", first, hash)
		}
	}
}
