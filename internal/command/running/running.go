// Package running tracks the scripts and functions currently executing on a node, and decides which of them must be
// stopped. Those decisions depend on the wall clock and on process memory usage, which differ between nodes. Confining
// both to this package keeps them out of reach of code that applies the log.
package running

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
)

const (
	// readMemory bounds process memory growth during a large read-only script, since such scripts have no instruction
	// limit. On a node with little memory the bound is five sixths of its MemoryLimit.
	readMemory = 512 << 20
	// availablePart is the percentage of the available memory up to which the process may grow while such a script
	// runs.
	availablePart = 85
	// A small node leaves reserveMin bytes, but gives smallPart percent. The program and the runtime take a larger
	// share there, so the collector would run continuously before the heap reached availablePart.
	reserveMin, smallPart = 96 << 20, 60
)

// Outside holds the process-level hooks used for script limits and logging.
type Outside struct {
	Now     func() int64 // milliseconds
	Log     func(level int, text string)
	Memory  func() int64 // bytes in use by the process, with garbage
	Collect func()       // collects garbage; nil: there is none
	// Available is the memory of the machine or the container; 0: unknown.
	Available int64
	// MemoryLimit returns how many bytes the process should use at most; nil: it has no limit.
	MemoryLimit func() int64
}

// Scripts are the running scripts and functions of a node.
type Scripts struct {
	inLog   atomic.Pointer[listing]
	recent  atomic.Pointer[listing] // of the last script in the log
	slow    sync.Map                // *listing -> nil: read-only scripts
	outside atomic.Pointer[Outside]
}

// Run is a run of a script or a function. Only its own goroutine uses it, so it may be reused after End.
type Run struct {
	Eval bool // a script, not a function
	Name string
	Args [][]byte

	scripts *Scripts
	start   int64
	logged  bool
	listed  *listing // in Scripts.slow, or nil
	memory  int64    // process memory usage when WatchGrowth was called
	most    int64    // maximum memory growth; 0 means unlimited
}

// listing is the part of a Run that is visible to other goroutines.
type listing struct {
	eval   bool
	start  int64
	name   string   // of a function
	args   [][]byte // of a function
	killed atomic.Bool
}

func (r *Run) listing() *listing {
	if r.Eval {
		return &listing{eval: true, start: r.start}
	}
	return &listing{start: r.start, name: r.Name, args: r.Args}
}

// SetOutside installs the process-level hooks.
func (s *Scripts) SetOutside(o Outside) { s.outside.Store(&o) }

func (s *Scripts) memory() int64 {
	if o := s.outside.Load(); o != nil {
		return o.Memory()
	}
	return 0
}

// memoryMax returns by how many bytes the process may grow.
func (s *Scripts) memoryMax() int64 {
	if o := s.outside.Load(); o != nil && o.MemoryLimit != nil {
		return min(readMemory, o.MemoryLimit()/6*5)
	}
	return readMemory
}

// available returns how many bytes the process may use.
func (s *Scripts) available() int64 {
	if o := s.outside.Load(); o != nil && o.Available > 0 {
		return min(o.Available/100*availablePart, max(o.Available-reserveMin, o.Available/100*smallPart))
	}
	return math.MaxInt64
}

// outgrown returns an error if the process has grown too much, or would after allocating more bytes. Garbage does not
// count, but some headroom must remain after a collection, or the collector would run continuously.
func (r *Run) outgrown(more int64) error {
	most, available := r.most, r.scripts.available()
	if used := r.scripts.memory() + more; used-r.memory <= most && used <= available {
		return nil
	}
	if o := r.scripts.outside.Load(); o != nil && o.Collect != nil {
		o.Collect()
	}
	switch used := r.scripts.memory() + more; {
	case used-r.memory > most-most/10:
		return fmt.Errorf("ERR the script was ended: the node uses %d MB more than when it began", most>>20)
	case used > available-available/20:
		return errors.New("ERR the script was ended: the node has too little memory for it")
	}
	return nil
}

func (s *Scripts) now() int64 {
	if o := s.outside.Load(); o != nil {
		return o.Now()
	}
	return 0
}

// Log writes to the log of the node.
func (s *Scripts) Log(level int, text string) {
	if o := s.outside.Load(); o != nil {
		o.Log(level, text)
	}
}

// Begin records the start of a script. logged is set if the script runs as part of a log entry.
func (s *Scripts) Begin(r *Run, logged bool) {
	r.scripts = s
	r.start = s.now()
	r.logged = logged
	switch {
	case !logged:
	case r.Eval: // scripts started in the same millisecond share a listing, since none can be killed
		l := s.recent.Load()
		if l == nil || l.start != r.start {
			l = r.listing()
			s.recent.Store(l)
		}
		s.inLog.Store(l)
	default:
		s.inLog.Store(r.listing())
	}
}

// Elapsed returns for how many milliseconds the script has been running.
func (r *Run) Elapsed() int64 { return r.scripts.now() - r.start }

// End notes that the script has ended.
func (r *Run) End() {
	if r.logged {
		r.scripts.inLog.Store(nil)
	}
	if r.listed != nil {
		r.scripts.slow.Delete(r.listed)
	}
}

// WatchGrowth makes MustEnd attribute further process memory growth to this script. It is called only for large
// scripts, since a small one is unlikely to be the cause.
func (r *Run) WatchGrowth() { r.memory, r.most = r.scripts.memory(), r.scripts.memoryMax() }

// MustEnd returns an error if the script was killed or uses too much memory. more is the size of an allocation that it
// is about to make. A script in the log is never stopped, because other nodes would continue to execute it.
func (r *Run) MustEnd(more int64) error {
	switch {
	case r.logged:
		return nil
	case r.listed != nil && r.listed.killed.Load():
		return script.ErrKilled
	}
	if r.listed == nil {
		args := make([][]byte, len(r.Args))
		for i := range args {
			args[i] = bytes.Clone(r.Args[i])
		}
		r.Args = args
		r.listed = r.listing()
		r.scripts.slow.Store(r.listed, nil)
	}
	if r.most == 0 {
		return nil
	}
	return r.outgrown(more)
}

// Redis's errors about running scripts.
var (
	errNotBusy    = resp.NewError("NOTBUSY No scripts in execution right now.")
	errUnkillable = resp.NewError("UNKILLABLE Sorry the script already executed write commands against the dataset. " +
		"You can either wait the script termination or kill the server in a hard way using the SHUTDOWN " +
		"NOSAVE command.")
	errBusyEval = resp.NewError(
		"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
	errBusyFunction = resp.NewError(
		"BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.")
)

func (l *listing) busy() resp.Reply {
	if l.eval {
		return errBusyEval
	}
	return errBusyFunction
}

// Busy returns the error that all calls receive once a logged script has been running for after milliseconds. Otherwise
// it returns the zero Reply.
func (s *Scripts) Busy(after int64) resp.Reply {
	r := s.inLog.Load()
	if r == nil || s.now()-r.start < after {
		return resp.Reply{}
	}
	return r.busy()
}

// Kill ends the read-only scripts, or functions, that run on this node. The reply is an error if there are
// none, or if one in the log is running.
func (s *Scripts) Kill(eval bool) resp.Reply {
	answer := errNotBusy
	if r := s.inLog.Load(); r != nil {
		answer = errUnkillable
	}
	s.slow.Range(func(k, _ any) bool {
		switch r := k.(*listing); {
		case r.eval == eval:
			r.killed.Store(true)
			answer = resp.OK
		case answer.IsError():
			answer = r.busy()
		}
		return true
	})
	return answer
}

// OldestRead returns for how many milliseconds the oldest read-only script or function has been running, or 0.
func (s *Scripts) OldestRead() (age int64) {
	for r := range s.slow.Range {
		age = max(age, s.now()-r.(*listing).start)
	}
	return age
}

// longest returns a slow script or function, or nil if there is none.
func (s *Scripts) longest() (r *listing) {
	r = s.inLog.Load()
	if r != nil {
		return r
	}
	s.slow.Range(func(k, _ any) bool {
		r = k.(*listing)
		return r.eval // prefer a function
	})
	return r
}

// Stats returns the reply of FUNCTION STATS. The state has the counts of libraries and functions.
func (s *Scripts) Stats(libraries, functions int64) resp.Reply {
	running := resp.Nil
	if r := s.longest(); r != nil {
		if r.eval {
			return errBusyEval
		}
		call := make([]resp.Reply, len(r.args))
		for i := range r.args {
			call[i] = resp.NewBulk(r.args[i])
		}
		running = resp.NewMap([]resp.Reply{
			resp.NewBulkString("name"), resp.NewBulkString(r.name),
			resp.NewBulkString("command"), resp.NewArray(call),
			resp.NewBulkString("duration_ms"), resp.NewInt(s.now() - r.start),
		})
	}
	lua := resp.NewMap([]resp.Reply{
		resp.NewBulkString("libraries_count"), resp.NewInt(libraries),
		resp.NewBulkString("functions_count"), resp.NewInt(functions),
	})
	return resp.NewMap([]resp.Reply{
		resp.NewBulkString("running_script"), running,
		resp.NewBulkString("engines"), resp.NewMap([]resp.Reply{resp.NewBulkString("LUA"), lua}),
	})
}
