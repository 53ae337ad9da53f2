package redoubt_test

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt"
	"redoubt/server"
)

func TestContextEndsTheWaitForFounders(t *testing.T) {
	t.Parallel()
	configs := configure(t, 2)
	_ = configs[1].RaftListener.Close()
	core, seen := observer.New(zap.WarnLevel)
	cfg := configs[0]
	cfg.SelfHeal, cfg.Logger = true, zap.New(core)
	ctx, cancel := context.WithCancel(background)
	ended := make(chan error, 1)
	go func() {
		_, err := redoubt.PrepareContext(ctx, cfg)
		ended <- err
	}()
	eventually(t, "the node waits", func() bool { return seen.FilterMessage("waiting to start").Len() > 0 })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), cfg.Cluster[2]) {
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
	eventually(t, "the seed has its password", func() bool { return strings.HasPrefix(firstReply(seed, "PING"), "-NOAUTH") })
	cfg := configure(t, 1)[0]
	cfg.Join, cfg.RequestTimeout = []string{seed}, 600*time.Millisecond
	if _, err := redoubt.Open(cfg); err == nil || !strings.Contains(err.Error(), "nothing was founded: "+seed) {
		t.Fatalf("the error is %v", err)
	}
	joined := open(t, redoubt.Config{DataDir: cfg.DataDir, RaftListen: "127.0.0.1:0", Join: cfg.Join, JoinPassword: "secret"})
	eventually(t, "Open has joined", func() bool { return text(joined, "GET", "key") == "value" })
}

func TestInstallationsGetDifferentIDs(t *testing.T) {
	t.Parallel()
	seen := map[any]bool{}
	for _, name := range []string{"", "staging", "production", "production"} {
		n := open(t, redoubt.Config{ID: 1, DataDir: t.TempDir(), Cluster: map[uint64]string{1: "127.0.0.1:0"}, Installation: name, CacheBytes: 1 << 20})
		seen[n.Status().ClusterID] = true
	}
	if len(seen) != 3 {
		t.Errorf("three installations have the ids %v", seen)
	}
}
