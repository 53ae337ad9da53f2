package bounds

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// startTime is the time of the log at which values are made, in milliseconds since 1970.
const startTime = 1_700_000_000_000

// replica is a state machine in a directory.
type replica struct {
	*fsm.Machine
	t   testing.TB
	dir string
	now int64
}

func newTable(t testing.TB) *command.Table {
	table, err := command.NewTable()
	must(t, err)
	return table
}

// roomy returns the options of a replica that makes values or tries calls.
func roomy(exec fsm.Exec) fsm.Options {
	return fsm.Options{Exec: exec, CacheBytes: 256 << 20, MemTableBytes: 1 << 20}
}

// tight returns the options of a replica that is measured. It has hardly any cache and does nothing in the background,
// so that the heap has what calls keep and little else.
func tight(exec fsm.Exec) fsm.Options {
	return fsm.Options{
		Exec:            exec,
		Halvings:        uint8(*halvings),
		CacheBytes:      unitBytes() / 8,
		BlockCacheBytes: unitBytes() / 8,
		MemTableBytes:   128 << 10,
		BufferBytes:     2 * unitBytes(),
		NoCompactions:   true,
	}
}

// openReplica opens the state in a directory, or creates it.
func openReplica(t testing.TB, dir string, o fsm.Options) *replica {
	r := &replica{t: t, dir: dir, now: startTime}
	o.FS = unsyncedFS{vfs.Default}
	o.Dir = dir
	o.Logger = quiet{}
	o.Version = gate.Next
	o.Panicked = func(cause any, stack []byte) { r.t.Errorf("panic: %v\n%s", cause, stack) }
	var err error
	r.Machine, err = fsm.Open(o)
	must(t, err)
	return r
}

// copyState copies the directory of a closed replica. Tables never change, so they are linked.
func copyState(t testing.TB, from string) (dir string) {
	dir, err := os.MkdirTemp(filepath.Dir(from), "copy")
	must(t, err)
	files, err := os.ReadDir(from)
	must(t, err)
	for _, file := range files {
		source, target := filepath.Join(from, file.Name()), filepath.Join(dir, file.Name())
		if strings.HasSuffix(source, ".sst") {
			must(t, os.Link(source, target))
		} else {
			must(t, vfs.Copy(unsyncedFS{vfs.Default}, source, target))
		}
	}
	return dir
}

// remove closes the replica and deletes its files.
func (r *replica) remove() { must(r.t, errors.Join(r.Close(), os.RemoveAll(r.dir))) }

// entry returns the next entry of the log, as the node gets it that answers the request, or as the others do.
func (r *replica) entry(req *fsm.Request, answers bool) []fsm.Entry {
	batch := fsm.Batch{Payload: fsm.AppendRequest(nil, req)}
	if req.Atomic {
		head, rest := fsm.SplitRequest(nil, req, true)
		batch.Payload = append(head, slices.Concat(rest...)...)
	}
	if answers {
		batch.Local = req
	}
	at := fsm.Position{Index: r.Applied().Index + 1, Term: 1}
	return []fsm.Entry{{Position: at, Time: r.now, Seed: at.Index, Batches: []fsm.Batch{batch}}}
}

// do executes a call in the log.
func (r *replica) do(args ...[]byte) resp.Reply {
	req := &fsm.Request{Calls: []fsm.Call{{Args: args}}, Users: fsm.Unchecked}
	must(r.t, r.Apply(r.entry(req, true)))
	reply, err := req.Replies[0].Whole()
	must(r.t, err)
	return reply
}

// mustDo executes a call that has to succeed.
func (r *replica) mustDo(args ...[]byte) resp.Reply {
	reply := r.do(args...)
	if reply.IsError() {
		r.t.Fatalf("%.30q: %s", args[:min(len(args), 5)], reply.Text)
	}
	return reply
}

// read executes a call beside the log.
func (r *replica) read(args ...[]byte) resp.Reply {
	req := &fsm.Request{
		Calls:     []fsm.Call{{Args: args, Read: true}},
		Users:     fsm.Unchecked,
		Clustered: needsCluster(args),
	}
	_, err := r.Read(req, 0)
	must(r.t, err)
	reply, err := req.Replies[0].Whole()
	must(r.t, err)
	return reply
}

// client takes the parts of replies, and leaves when it has got more than any value has.
type client struct{ got int64 }

var errClientLeft = errors.New("the client has left")

func (c *client) TakePart(part []byte, _ bool) ([]byte, error) {
	c.got += int64(len(part))
	if c.got > 2*valueBytes() {
		return nil, errClientLeft
	}
	return part[:0], nil
}

// take writes replies to the client.
func (c *client) take(t testing.TB, replies ...resp.Reply) {
	var buffer []byte
	for i := range replies {
		if c.got > 2*valueBytes() {
			replies[i].Drop()
			continue
		}
		rest, err := replies[i].AppendTo(buffer[:0], 2, c)
		if err != nil && !errors.Is(err, errClientLeft) {
			t.Fatal(err)
		}
		buffer, c.got = rest, c.got+int64(len(rest))
	}
}

// unsyncedFS has real files, which take no heap, and does not wait for the disk.
type unsyncedFS struct{ vfs.FS }

func (fs unsyncedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return unsynced(fs.FS.Create(name, category))
}

func (fs unsyncedFS) OpenDir(name string) (vfs.File, error) { return unsynced(fs.FS.OpenDir(name)) }

func unsynced(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return true, nil }

// quiet is a logger that panics on errors and drops everything else.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func must(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}
