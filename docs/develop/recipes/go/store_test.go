// Tests against the cluster of `pintle dev`. See ../../testing.md.
package main

import (
	"context"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"
)

func TestWriteAfterTheLossOfTheLeader(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	client, err := connect()
	if err != nil {
		t.Fatal(err)
	}
	found, err := client.Get(ctx, "config/web/port")
	if err != nil || found.Count != 1 || string(found.Kvs[0].Value) != "8080" {
		t.Fatal(found, err)
	}

	leader, err := strconv.Atoi(os.Getenv("PINTLE_LEADER_PID"))
	if err != nil || syscall.Kill(leader, syscall.SIGKILL) != nil {
		t.Fatal("run this test under pintle dev")
	}
	for ctx.Err() == nil {
		if _, err = client.Put(ctx, "config/web/port", "9090"); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("no write has succeeded:", err)
}
