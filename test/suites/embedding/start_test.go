package embedding_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt"
	"redoubt/server"
	"redoubt/test/tier"
)

func TestContextEndsTheWaitForFounders(t *testing.T) {
	t.Parallel()
	configs := configure(t, 2)
	_ = configs[1].RaftListener.Close()
	cfg := configs[0]
	if err := awaitReasonToWait(t, cfg, "has to answer"); !errors.Is(err, context.Canceled) ||
		!strings.Contains(err.Error(), cfg.Cluster[2]) {
		t.Errorf("the error is %v", err)
	}
	if files, _ := os.ReadDir(cfg.DataDir); len(files) > 0 {
		t.Errorf("the node has written %v", files)
	}
	if err := cfg.RaftListener.Close(); !errors.Is(err, net.ErrClosed) {
		t.Error("the listener was left open")
	}
}

// TestOpenReturnsWhatItWouldWaitFor: a seed that demands a password may have the cluster of this founder.
func TestOpenReturnsWhatItWouldWaitFor(t *testing.T) {
	t.Parallel()
	first := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	seed := serve(t, first, server.Config{RequirePass: "secret"})
	text(first, "SET", "key", "value")
	eventually(t, "the seed has its password", func() bool {
		return strings.HasPrefix(firstReply(seed, "PING"), "-NOAUTH")
	})
	cfg := configure(t, 1)[0]
	cfg.Join, cfg.RequestTimeout = []string{seed}, 600*time.Millisecond
	if _, err := redoubt.Open(cfg); err == nil || !strings.Contains(err.Error(), "nothing was bootstrapped: "+seed) {
		t.Fatalf("the error is %v", err)
	}
	joined := open(t, redoubt.Config{
		DataDir:      cfg.DataDir,
		RaftListen:   "127.0.0.1:0",
		Join:         cfg.Join,
		JoinPassword: "secret",
	})
	eventually(t, "Open has joined", func() bool { return text(joined, "GET", "key") == "value" })
}

func TestInstallationsGetDifferentIDs(t *testing.T) {
	t.Parallel()
	seen := map[any]bool{}
	for _, name := range []string{"", "staging", "production", "production"} {
		n := open(t, redoubt.Config{
			ID:           1,
			DataDir:      t.TempDir(),
			Cluster:      map[uint64]string{1: "127.0.0.1:0"},
			Installation: name,
			CacheBytes:   1 << 20,
		})
		seen[n.Status().ClusterID] = true
	}
	if len(seen) != 3 {
		t.Errorf("three installations have the ids %v", seen)
	}
}

// TestLateFounderOpensBeforeThereIsALeader opens the nodes in turn, so no majority can form while the late founder
// waits. Only a restored cluster serves before all founders have run.
func TestLateFounderOpensBeforeThereIsALeader(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	configs := configure(t, 3)
	for i := range configs {
		_ = configs[i].RaftListener.Close()
		configs[i].RaftListener = nil
	}
	var backup bytes.Buffer
	if _, err := open(t, redoubt.Config{DataDir: t.TempDir()}).Backup(background, &backup); err != nil {
		t.Fatal(err)
	}
	if _, _, err := redoubt.Restore(redoubt.Config{DataDir: configs[0].DataDir}, &backup); err != nil {
		t.Fatal(err)
	}
	first, second := open(t, configs[0]), open(t, configs[1])
	eventually(t, "two founders take a write", func() bool { return text(first, "SET", "key", "value") == "OK" })
	if err := errors.Join(first.Close(), second.Close()); err != nil {
		t.Fatal(err)
	}
	first = open(t, configs[0])
	late := open(t, configs[2])
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	lost := configs[0]
	lost.DataDir = t.TempDir()
	_ = awaitReasonToWait(t, lost, "has yet to receive the data")
	open(t, configs[0])
	open(t, configs[1])
	eventually(t, "the late founder has the key", func() bool { return text(late, "GET", "key") == "value" })
}

// awaitReasonToWait runs a self-healing node until it logs the reason, and returns the error of the cancelled start.
func awaitReasonToWait(t *testing.T, cfg redoubt.Config, reason string) error {
	t.Helper()
	core, seen := observer.New(zap.WarnLevel)
	cfg.SelfHeal, cfg.Logger = true, zap.New(core)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := redoubt.PrepareContext(ctx, cfg)
		ended <- err
	}()
	hasReason := func(e observer.LoggedEntry) bool { return strings.Contains(fmt.Sprint(e.ContextMap()), reason) }
	eventually(t, "the node waits", func() bool {
		return seen.FilterMessage("waiting to start").Filter(hasReason).Len() > 0
	})
	cancel()
	return <-ended
}

// TestFounderIsMissing: Open returns without the last founder, and the first write waits for it.
func TestFounderIsMissing(t *testing.T) {
	t.Parallel()
	configs := configure(t, 3)
	configs[0].RequestTimeout = time.Second
	n := open(t, configs[0])
	open(t, configs[1])
	eventually(t, "the node names the founder", func() bool {
		return strings.Contains(n.Status().LeaderWait, configs[0].Cluster[3])
	})
	if err := n.Do(background, "SET", "k", "v").Err(); !errors.Is(err, redoubt.ErrNoLeader) {
		t.Errorf("two of three founders answer a write with %v", err)
	}
	open(t, configs[2])
	eventually(t, "the founders take a write", func() bool { return n.Do(background, "SET", "k", "v").Err() == nil })
}
