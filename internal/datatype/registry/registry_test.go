package registry_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// TestDescriptors checks that every registered type is complete, and has a kind and a serialised form of its own.
func TestDescriptors(t *testing.T) {
	for _, typ := range registry.All() {
		switch restorer := registry.OfPayload(&rdb.Value{Kind: typ.Serialised, Module: typ.Module}, gate.Next); {
		case typ.Kind == 0 || typ.Kind == datatype.System || typ.Kind > datatype.KindMax ||
			registry.Of(typ.Kind) != typ:
			t.Errorf("%s: kind %d is reserved, or belongs to another type", typ.Name, typ.Kind)
		case typ.Name == "" || typ.Encoding == nil || typ.Serialised == 0 || typ.Dump == nil || typ.Restore == nil ||
			typ.Shift == nil:
			t.Errorf("kind %d: Name, Encoding, Serialised, Dump, Restore and Shift are required", typ.Kind)
		case (typ.Serialised == rdb.Module) != (typ.Module != 0):
			t.Errorf("%s: Module must be set exactly if Serialised is rdb.Module", typ.Name)
		case typ.Kind > datatype.System && typ.Since == 0:
			t.Errorf("%s: Since must be the gate of the type", typ.Name)
		case restorer == nil || restorer.Name != typ.Name:
			t.Errorf("%s: its payloads are not restored as this type", typ.Name)
		}
	}
}

// node is a state machine with all commands and those of the journal.
type node struct {
	t   *testing.T
	fs  vfs.FS
	m   *fsm.Machine
	now int64
	db  int
}

// testLogger sends the messages of the storage engine to the log of a test.
type testLogger struct{ *testing.T }

func (l testLogger) Infof(format string, args ...any) { l.Logf(format, args...) }

func newNode(t *testing.T, version uint32) *node {
	n := &node{t: t, fs: vfs.NewMem(), now: 1_700_000_000_000}
	n.open(version)
	t.Cleanup(n.close)
	return n
}

func (n *node) open(version uint32) {
	table, err := command.NewTable(journalCommands...)
	n.must(err)
	n.m, err = fsm.Open(fsm.Options{
		FS:       n.fs,
		Dir:      "state",
		Exec:     table.Exec,
		Version:  version,
		Halvings: 6,
		Logger:   testLogger{n.t},
	})
	n.must(err)
}

func (n *node) close() { n.must(n.m.Close()) }

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// call returns a request with one call: the words of a line, followed by more arguments.
func (n *node) call(line string, more ...[]byte) *fsm.Request {
	return &fsm.Request{Calls: []fsm.Call{{DB: n.db, Args: append(bytes.Fields([]byte(line)), more...)}}}
}

// write applies a call as the next entry of the log.
func (n *node) write(line string, more ...[]byte) resp.Reply {
	n.t.Helper()
	req := n.call(line, more...)
	n.must(n.m.Apply([]fsm.Entry{{Position: fsm.Position{Index: n.m.Applied().Index + 1, Term: 1}, Time: n.now,
		Batches: []fsm.Batch{{Payload: fsm.AppendCalls(nil, req.Calls), Local: req}}}}))
	return req.Replies[0]
}

func (n *node) read(line string) resp.Reply {
	n.t.Helper()
	req := n.call(line)
	req.Calls[0].Read = true
	_, err := n.m.Read(req, n.now)
	n.must(err)
	return req.Replies[0]
}

// expect compares the reply to a read, in RESP2 with spaces for line ends.
func (n *node) expect(line, want string) {
	n.t.Helper()
	if got := show(n.read(line)); got != want {
		n.t.Errorf("%s: got %.100q, want %.100q", line, got, want)
	}
}

func show(reply resp.Reply) string {
	return strings.Join(strings.Fields(string(reply.Append(nil, 2))), " ")
}

// check compares the stored rows and pages with their sums, and the size of the data set with that of the keys.
func (n *node) check(keys ...string) {
	n.t.Helper()
	_, err := n.m.Check(func() error { return nil })
	n.must(err)
	size := int64(0)
	for _, key := range keys {
		size += n.read("MEMORY USAGE " + key).Int
	}
	if all := n.m.Memory().DataBytes; all != size {
		n.t.Errorf("the data set has %d bytes, the keys %q have %d", all, keys, size)
	}
}

// journalTests each get a node whose only key is the journal j, which has these lines in many pages.
var journalTests = map[string]func(t *testing.T, n *node, lines [][]byte){
	"TYPE, OBJECT ENCODING and SCAN": func(_ *testing.T, n *node, _ [][]byte) {
		n.write("SET s text")
		n.expect("TYPE j", "+journal")
		n.expect("OBJECT ENCODING j", "$5 lines")
		n.expect("SCAN 0 TYPE journal", "*2 $1 0 *1 $1 j")
		n.expect("SCAN 0 TYPE string", "*2 $1 0 *1 $1 s")
	},
	"MEMORY USAGE": func(t *testing.T, n *node, lines [][]byte) {
		if got, text := n.read("MEMORY USAGE j").Int, int64(len(slices.Concat(lines...))); got < text || got > 2*text {
			t.Errorf("%d bytes for %d bytes of text", got, text)
		}
	},
	"restart": func(_ *testing.T, n *node, lines [][]byte) {
		n.must(n.m.Flush())
		n.close()
		n.open(gate.Next)
		n.expect("J.LINES j", showLines(lines))
		n.check("j")
	},
	"COPY, MOVE and RENAME": func(_ *testing.T, n *node, lines [][]byte) {
		for _, line := range []string{"COPY j copy", "J.ADD j more", "DEL j", "RENAME copy k", "MOVE k 1"} {
			n.write(line)
		}
		n.db = 1
		n.expect("J.LINES k", showLines(lines))
		n.check("k")
	},
	"DUMP and RESTORE": func(t *testing.T, n *node, lines [][]byte) {
		payload := n.read("DUMP j").Bytes
		n.write("RESTORE k 0", payload)
		n.expect("J.LINES k", showLines(lines))
		n.check("j", "k")
		foreign := rdb.Seal(rdb.NewModuleWriter(rdb.ModuleID("elsewhere", 0)).End())
		for _, reply := range []resp.Reply{
			n.write("RESTORE other 0", foreign), newNode(t, gate.Released).write("RESTORE k 0", payload),
		} {
			if reply.Text != "ERR Bad data format" {
				t.Errorf("an unknown type, or one of a later version, is answered with %s", show(reply))
			}
		}
	},
	"expiry": func(_ *testing.T, n *node, _ [][]byte) {
		n.write("PEXPIRE j 10")
		n.write("J.ADD j more")
		n.now += 10
		n.sweep()
		n.check()
	},
	"garbage": func(t *testing.T, n *node, lines [][]byte) {
		n.write("J.KEEP j 3")
		before := n.read("MEMORY USAGE j").Int
		n.sweep()
		if after := n.read("MEMORY USAGE j").Int; after > before/10 {
			t.Errorf("sweeps have reduced %d bytes to %d", before, after)
		}
		n.expect("J.LINES j", showLines(lines[len(lines)-3:]))
		n.check("j")
	},
	"eviction": func(_ *testing.T, n *node, _ [][]byte) {
		n.write("SETCONFIG ALWAYS maxmemory 1000 maxmemory-policy allkeys-random")
		keys, err := n.m.EvictionCandidates(&fsm.EvictionCursor{}, 1, 1<<20, 10)
		n.must(err)
		for _, call := range command.EvictCalls(keys) {
			n.write("", call.Args...)
		}
		n.check()
	},
	"hash and digest": testHashes,
	"RDB export":      testExport,
}

// TestNewType registers a type that nothing else in the application knows, and applies everything to it that handles
// keys of any type.
func TestNewType(t *testing.T) {
	registry.Register(t, &journalType)
	var lines [][]byte
	for i := range 500 {
		lines = append(lines, fmt.Appendf(nil, "line-%0200d", i))
	}
	for name, test := range journalTests {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, gate.Next)
			n.write("J.ADD j", lines...)
			n.check("j")
			test(t, n, lines)
		})
	}
}

func (n *node) sweep() {
	for n.m.ExpireDue(n.now) {
		n.write("SWEEPEXPIRED 100")
	}
}

func showLines(lines [][]byte) string {
	var replies []resp.Reply
	for _, line := range lines {
		replies = append(replies, resp.NewBulk(line))
	}
	return show(resp.NewArray(replies))
}

// testHashes compares the node with one that has the same lines, and with one that differs in a single byte of a page.
func testHashes(t *testing.T, n *node, lines [][]byte) {
	sums := func(n *node) [2]uint64 {
		hash, _ := n.m.Hash(n.m.Applied().Index)
		digest, err := n.m.Digest()
		n.must(err)
		return [2]uint64{hash, digest}
	}
	same := newNode(t, gate.Next)
	other := newNode(t, gate.Next)
	changed := slices.Clone(lines)
	changed[100] = bytes.Replace(lines[100], []byte("l"), []byte("L"), 1)
	same.write("J.ADD j", lines...)
	other.write("J.ADD j", changed...)
	a := sums(n)
	b := sums(same)
	c := sums(other)
	if a != b || a[0] == c[0] || a[1] == c[1] {
		t.Errorf("hash and digest are %x; with the same lines %x; with other lines %x", a, b, c)
	}
}

func testExport(t *testing.T, n *node, lines [][]byte) {
	stream := n.read("SYNCDUMP redis ALL").Stream
	defer stream.Close()
	var text bytes.Buffer
	for {
		parts, err := stream.Next()
		n.must(err)
		if len(parts) == 0 {
			break
		}
		text.Write(parts[0].Bytes)
	}
	file, err := rdb.NewFile(&text)
	n.must(err)
	entry, err := file.Next()
	n.must(err)
	if string(entry.Key) != "j" {
		t.Errorf("the file has the key %q", entry.Key)
	}
	n.write("RESTORE k 0", rdb.Seal(entry.Value))
	n.expect("J.LINES k", showLines(lines))
}
