package fsm

import (
	"sync"

	"redoubt/internal/redis/resp"
)

// localReadMax bounds how much of a running read counts as work, in nanoseconds. A read within the cost limit ends
// sooner, unless it hangs.
const localReadMax = 20e9

// localReads times the slow reads that the applier executes for this node's clients. It is safe for concurrent use.
type localReads struct {
	mu           sync.Mutex
	running      bool
	begun, total int64
}

func (l *localReads) begin(now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = true
	l.begun = now
}

func (l *localReads) end(now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = false
	l.total += now - l.begun
}

// LocalReadTime returns the total time that Apply has spent on the reads of local requests, including a read that is
// running. Any goroutine may call it.
func (m *Machine) LocalReadTime() (nanos int64) {
	l := &m.applier.reads
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running {
		return l.total + min(m.env.now()-l.begun, localReadMax)
	}
	return l.total
}

// execute runs a call of a local request.
func (a *applier) execute(c *Call, reply *resp.Reply) {
	if c.Read && c.Slow {
		a.reads.begin(a.tx.env.now())
		defer func() { a.reads.end(a.tx.env.now()) }()
	}
	a.executor().execute(c.Args, reply)
}
