package redoubt_test

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt"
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
	for who, reply := range map[string]redoubt.Reply{"the program": kept.Call("SET", "late", 1), "a goroutine": <-replies} {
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
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20, Commands: []redoubt.Command{
		{Name: "LAST", Arity: 2, Flags: redoubt.ReadOnly, Keys: redoubt.KeyAt(1), Func: last},
		{Name: "WLAST", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Func: last},
		{Name: "ALL", Arity: 2, Flags: redoubt.ReadOnly, Keys: redoubt.KeyAt(1), Func: all},
	}})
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
	cfg := configure(t, 3)[0] // no node leads, since the other two never start
	cfg.Commands = []redoubt.Command{put("NEW", 2, 1)}
	n := open(t, cfg)
	err := n.Do(background, "NEW", "k").Err()
	if answer := redoubt.Error(""); !errors.Is(err, redoubt.ErrNotEnabled) || !errors.As(err, &answer) || answer.Code() != "ERR" {
		t.Errorf("a new command: %v", err)
	}
	if err := n.Do(background, "NONE").Err(); errors.Is(err, redoubt.ErrNotEnabled) {
		t.Errorf("an unknown one: %v", err)
	}
}

// TestGivenUpBeforeTheFounding: a write that has waited for the other founders is not executed if its caller has gone.
func TestGivenUpBeforeTheFounding(t *testing.T) {
	configs := configure(t, 3)
	configs[0].RequestTimeout = 30 * time.Second
	n := open(t, configs[0])
	ctx, cancel := context.WithTimeout(background, 10*time.Millisecond)
	defer cancel()
	if err := n.Do(ctx, "INCR", "k").Err(); !errors.Is(err, context.DeadlineExceeded) {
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

// TestFounderIsMissing: the first write of a cluster does not wait for good for the last founder.
func TestFounderIsMissing(t *testing.T) {
	configs := configure(t, 3)
	n := open(t, configs[0])
	open(t, configs[1])
	ctx, cancel := context.WithTimeout(background, time.Minute)
	defer cancel()
	eventually(t, "two of three founders take a write", func() bool { return n.Do(ctx, "SET", "k", "v").Err() == nil })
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
