package embedding_test

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/test/tier"
)

// TestTxEnds: a Tx that a command has kept, or handed to a goroutine, can't be used after the command has
// returned.
func TestTxEnds(t *testing.T) {
	var kept *redoubt.Tx
	replies := make(chan redoubt.Reply)
	returned := make(chan struct{})
	keep := redoubt.Command{Name: "KEEP", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1),
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			kept = tx
			go func() {
				for range 100 { // some of them before the command returns
					tx.Call("INCR", "racing")
				}
				<-returned
				replies <- tx.Call("SET", "late", 1)
			}()
			return tx.Call("SET", args[1], 1)
		}}
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: []redoubt.Command{keep}})
	if got := text(n, "KEEP", "k"); got != "OK" && !strings.Contains(got, "another goroutine") {
		t.Fatal(got)
	}
	close(returned)
	for who, reply := range map[string]redoubt.Reply{
		"the program": kept.Call("SET", "late", 1), "a goroutine": <-replies,
	} {
		if !errors.Is(reply.Err(), redoubt.ErrTxDone) {
			t.Errorf("a late call by %s: %v", who, reply)
		}
	}
	kept.Notify("event", "late")
	kept.Publish("channel", "late")
	if kept.Writes() || kept.Rand() != 0 || kept.Now() == 0 || kept.DB() != 0 {
		t.Error("the transaction has not ended")
	}
	if got := text(n, "EXISTS", "late"); got != "0" {
		t.Error("a late call has written")
	}
}

// TestTxReadsLists: a command gets all elements of a reply, however many there are, whether it writes or not.
func TestTxReadsLists(t *testing.T) {
	last := func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
		texts, err := tx.Call("LRANGE", args[1], 0, -1).Texts()
		if err != nil || len(texts) == 0 {
			return redoubt.Errorf("%d elements, %v", len(texts), err)
		}
		return redoubt.ReplyOf(texts[len(texts)-1])
	}
	all := func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("LRANGE", args[1], 0, -1) }
	n := open(t, redoubt.Config{
		DataDir:    t.TempDir(),
		RaftListen: "127.0.0.1:0",
		CacheBytes: 1 << 20,
		Commands: []redoubt.Command{
			{Name: "LAST", Arity: 2, Flags: redoubt.ReadOnly, Keys: redoubt.KeyAt(1), Func: last},
			{Name: "WLAST", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Func: last},
			{Name: "ALL", Arity: 2, Flags: redoubt.ReadOnly, Keys: redoubt.KeyAt(1), Func: all},
		},
	})
	for key, size := range map[string]int{"short": 3, "long": 20_000} {
		push := redoubt.Cmd{"RPUSH", key}
		for i := range size {
			push = append(push, i)
		}
		if err := n.Do(background, push...).Err(); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"LAST", "WLAST"} {
			if got, want := text(n, name, key), strconv.Itoa(size-1); got != want {
				t.Errorf("%s %s: %s, want %s", name, key, got, want)
			}
		}
		if texts, err := n.Do(background, "ALL", key).Texts(); err != nil || len(texts) != size {
			t.Errorf("ALL %s: %d elements, %v", key, len(texts), err)
		}
	}
}

// TestSizeLimits: what the server would refuse to read is refused before it gets into the log.
func TestSizeLimits(t *testing.T) {
	t.Parallel()
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20})
	large, half := make([]byte, 64<<20+1), make([]byte, 33<<20)
	for want, reply := range map[string]redoubt.Reply{
		"ERR string exceeds maximum allowed size": n.Do(background, "SET", "k", large),
		"ERR the command is larger":               n.Do(background, "MSET", "k", half, "l", half),
		"ERR the transaction is larger": redoubt.ReplyOf(second(n.Atomic(background, redoubt.Cmd{"SET", "k", half},
			redoubt.Cmd{"SET", "l", half}))),
	} {
		if err := reply.Err(); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if got := n.Status().LogBytes; got > 1<<20 {
		t.Errorf("the log has %d bytes", got)
	}
}

// TestBackup restores what Node.Backup has written.
func TestBackup(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20})
	if got := text(n, "SET", "k", "v"); got != "OK" {
		t.Fatal(got)
	}
	var backup bytes.Buffer
	h, err := n.Backup(background, &backup)
	if err != nil || h.NodeID != 1 || h.Index == 0 {
		t.Fatalf("%+v, %v", h, err)
	}
	if read, err := redoubt.CheckBackup(bytes.NewReader(backup.Bytes())); err != nil || read != h {
		t.Errorf("%+v, %v, want %+v", read, err, h)
	}
	cfg := redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20}
	if _, _, err := redoubt.Restore(cfg, &backup); err != nil {
		t.Fatal(err)
	}
	if got := text(open(t, cfg), "GET", "k"); got != "v" {
		t.Errorf("the restored node has %s", got)
	}
	if _, err := n.Backup(background, failingWriter{}); !errors.Is(err, errFull) {
		t.Errorf("a writer that fails: %v", err)
	}
	if got := n.Figures().BackupsBegun; got != 2 {
		t.Errorf("%d backups", got)
	}
}

// TestNewCommandsAreNotEnabledAtOnce: a new cluster refuses a command with Added until it knows that all nodes
// have it.
func TestNewCommandsAreNotEnabledAtOnce(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	var n *redoubt.Node
	configs := configure(t, 3)
	open(t, configs[2]) // an earlier version of the application
	for _, cfg := range configs[:2] {
		cfg.Commands = []redoubt.Command{put("NEW", 2, 1)}
		cfg.RequestTimeout = time.Second // the call waits half of it for that founder
		n = open(t, cfg)
	}
	var err error
	eventually(t, "there is a leader", func() bool {
		err = n.Do(background, "NEW", "k").Err()
		return !errors.Is(err, redoubt.ErrNoLeader)
	})
	if answer := redoubt.Error(""); !errors.Is(err, redoubt.ErrNotEnabled) || !errors.As(err, &answer) ||
		answer.Code() != "ERR" {
		t.Errorf("a new command: %v", err)
	}
	if err := n.Do(background, "NONE").Err(); errors.Is(err, redoubt.ErrNotEnabled) {
		t.Errorf("an unknown one: %v", err)
	}
}

// TestGivenUpBeforeTheFounding: a write that has waited for the other founders is not executed if its caller has gone.
func TestGivenUpBeforeTheFounding(t *testing.T) {
	t.Parallel()
	configs := configure(t, 3)
	configs[0].RequestTimeout = 30 * time.Second
	n := open(t, configs[0])
	if err := n.Do(endsDuringCall(), "INCR", "k").Err(); !errors.Is(err, context.Canceled) {
		t.Fatalf("without a leader: %v", err)
	}
	open(t, configs[1])
	open(t, configs[2])
	for range 10 {
		if got := text(n, "SET", "other", "v"); got != "OK" {
			t.Fatal(got)
		}
	}
	if got := text(n, "EXISTS", "k"); got != "0" {
		t.Errorf("EXISTS is %s", got)
	}
}

// TestAloneWithoutAddresses: nodes that are alone don't compete for a port.
func TestAloneWithoutAddresses(t *testing.T) {
	for range 2 {
		n := open(t, redoubt.Config{DataDir: t.TempDir(), CacheBytes: 1 << 20})
		if got := text(n, "SET", "k", "v"); got != "OK" {
			t.Error(got)
		}
	}
}

var errFull = errors.New("full")

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errFull }

// TestTimesAsArguments passes durations and times to commands, directly and from a custom command.
func TestTimesAsArguments(t *testing.T) {
	t.Parallel()
	lease := redoubt.Command{Name: "LEASE", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1),
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("SET", args[1], 1, "EX", time.Hour) }}
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: []redoubt.Command{lease}})
	at := time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, reply := range n.Pipeline(t.Context(), redoubt.Cmd{"LEASE", "k"}, redoubt.Cmd{"HSET", "h", "f", 1, "g", 2},
		redoubt.Cmd{"HEXPIRE", "h", time.Hour, "FIELDS", 1, "f"}, redoubt.Cmd{"PEXPIREAT", "h", at}) {
		if reply.Err() != nil {
			t.Fatal(reply.Err())
		}
	}
	fields, err := n.Do(t.Context(), "HTTL", "h", "FIELDS", 1, "f").Slice()
	if err != nil {
		t.Fatal(err)
	}
	for _, reply := range []redoubt.Reply{fields[0], n.Do(t.Context(), "TTL", "k")} {
		if ttl, err := reply.Int(); err != nil || ttl <= 0 || ttl > 3600 {
			t.Errorf("an hour has become %d seconds: %v", ttl, err)
		}
	}
	if err := n.Do(t.Context(), "EXPIREAT", "h", time.Hour).Err(); err == nil {
		t.Error("a duration was taken for a moment")
	}
	if got, err := n.Do(t.Context(), "EXPIRETIME", "h").Int(); err != nil || got != at.Unix() {
		t.Errorf("the key expires at %d, %v", got, err)
	}
}
