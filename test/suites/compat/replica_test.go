package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/test/tier"
)

var (
	replicasFrom = flag.Uint64("replicas.from", 1, "the seed of the first log that TestReplicasAgree applies")
	replicasRuns = flag.Uint64("replicas.runs", tier.Pick[uint64](2, 8, 20), "how many logs")
	replicasFor  = flag.Duration("replicas.for", 0, "apply logs for this long instead")
)

// TestReplicasAgree applies random logs to state machines that differ in everything that may differ between the
// nodes of a cluster, and compares their states after each entry.
func TestReplicasAgree(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	random := readGrammar(t, "random", "replicas")
	random.deriveMissing(t, "replicas", table)
	end := time.Now().Add(*replicasFor)
	for i := uint64(0); *replicasFor == 0 && i < *replicasRuns || *replicasFor != 0 && time.Now().Before(end); i++ {
		seed := *replicasFrom + i
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { newReplicaLog(t, random, seed).run() })
		if t.Failed() {
			t.Logf("again: go test ./test/suites/compat -run TestReplicasAgree -replicas.runs 1 -replicas.from %d",
				seed)
			return
		}
	}
}

// replica is the state machine of a node that applies the same log as others.
type replica struct {
	t       *testing.T
	rand    *rand.Rand // not the log's: what it decides may not matter
	table   *command.Table
	fs      *vfs.MemFS
	dir     string
	dirs    int
	machine *fsm.Machine
	stream  []byte // for Redis replicas, with each byte at its offset
}

func newReplica(t *testing.T, seed uint64, own []command.Spec) *replica {
	r := &replica{t: t, rand: rand.New(rand.NewPCG(seed, 5)), fs: vfs.NewCrashableMem(), dir: "state"}
	r.install(own)
	r.open()
	t.Cleanup(func() {
		if err := r.machine.Close(); err != nil && !t.Failed() {
			t.Error(err)
		}
	})
	return r
}

// install gives the node a program with these commands, from its next start on.
func (r *replica) install(own []command.Spec) {
	table, err := command.NewTable(own...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.table = table
}

// open starts the node with other sizes each time.
func (r *replica) open() {
	r.t.Helper()
	o := fsm.Options{FS: r.fs, Dir: r.dir, Exec: r.table.Exec, Logger: quiet{},
		CacheBytes:   []int64{0, 64 << 10, 4 << 20, 64 << 20}[r.rand.IntN(4)],
		RowInfoBytes: []int64{0, 1 << 20}[r.rand.IntN(2)],
		BufferBytes:  1 << (12 + r.rand.IntN(14))}
	if r.rand.IntN(3) == 0 {
		o.Prefetcher, o.Clock = r.table.Prefetches, slowDisk()
	}
	o.Observer = subscribers{r, fsm.Wants{Keys: r.rand.IntN(3) == 0, Messages: r.rand.IntN(3) == 0}}
	machine, err := fsm.Open(o)
	if err != nil {
		r.t.Fatal(err)
	}
	r.machine = machine
}

// subscribers are clients of the node that want messages, or changes of keys.
type subscribers struct {
	node  *replica
	wants fsm.Wants
}

func (s subscribers) Wants() fsm.Wants { return s.wants }
func (subscribers) Skipped()           {}

func (s subscribers) Applied(e *fsm.Effects) {
	segment, r := &e.Replicated, s.node
	r.stream = append(r.stream, make([]byte, max(0, int(segment.End.Offset)-len(r.stream)))...)
	copy(r.stream[int(segment.End.Offset)-len(segment.Bytes):], segment.Bytes)
}

// slowDisk returns a clock with which everything takes a millisecond.
func slowDisk() func() int64 {
	var now atomic.Int64
	return func() int64 { return now.Add(int64(time.Millisecond)) }
}

// restart stops the node and starts it again: in order, after a crash that loses everything since the last flush,
// or with a snapshot of itself.
func (r *replica) restart() {
	r.t.Helper()
	if r.rand.IntN(3) == 0 {
		r.dirs++
		r.dir = fmt.Sprint("snapshot", r.dirs)
		if err := r.machine.Checkpoint(r.dir); err != nil {
			r.t.Fatal(err)
		}
	}
	disk := r.fs
	if r.rand.IntN(2) == 0 {
		disk = r.fs.CrashClone(vfs.CrashCloneCfg{})
	}
	if err := r.machine.Close(); err != nil {
		r.t.Fatal(err)
	}
	r.fs = disk
	r.open()
}

// use makes the node differ from the others: it reads keys for its own clients, at its own time.
func (r *replica) use(keys []string) {
	r.machine.SetClock(r.rand.Int64N(1 << 30))
	for range r.rand.IntN(4) {
		req := &fsm.Request{Users: fsm.Unchecked, NoTouch: r.rand.IntN(2) == 0,
			Calls: []fsm.Call{{Args: bytesOf([]string{"TYPE", keys[r.rand.IntN(len(keys))]}), Read: true}}}
		if _, err := r.machine.Read(req, 0); err != nil {
			r.t.Fatal(err)
		}
	}
}

// catchUp applies what the node lacks of the log, in pieces of any size.
func (r *replica) catchUp(l *replicaLog) {
	r.t.Helper()
	entries := l.entries[r.machine.Applied().Index:]
	for len(entries) > 0 {
		n := 1 + r.rand.IntN(min(len(entries), 20))
		if err := r.machine.Apply(entries[:n]); err != nil {
			r.t.Fatal(err)
		}
		last := &entries[n-1]
		if got, want := r.machine.LastWork().ChangedBytes, l.changed[last.Index-1]; got != want {
			r.t.Fatalf("entry %d changes %d bytes instead of %d:\n%s", last.Index, got, want, describe(last))
		}
		entries = entries[n:]
	}
}

// check compares the rows of the state with its sums, and returns the digest.
func (r *replica) check() uint64 {
	r.t.Helper()
	if _, err := r.machine.Check(func() error { return nil }); err != nil {
		r.t.Fatal(err)
	}
	digest, err := r.machine.Digest()
	if err != nil {
		r.t.Fatal(err)
	}
	return digest
}

// describe shows the calls of an entry.
func describe(e *fsm.Entry) string {
	var lines []string
	for _, b := range e.Batches {
		calls, err := fsm.DecodeCalls(b.Payload)
		if err != nil {
			return err.Error()
		}
		for _, c := range calls {
			lines = append(lines, fmt.Sprintf("%d: %.400q", c.DB, c.Args))
		}
	}
	return strings.Join(lines, "\n")
}

// plain returns the words of a template without the instruction for comparing replies.
func plain(words []string) []string {
	if slices.Contains([]string{"@sorted", "@elements", "@untimed"}, words[0]) {
		return words[1:]
	}
	switch words[0] {
	case "@scan":
		return append([]string{"SCAN", "0"}, words[1:]...)
	case "@functions":
		return []string{"FUNCTION", "RESTORE", "", "REPLACE"}
	}
	return words
}

func bytesOf(words []string) [][]byte {
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	return args
}
