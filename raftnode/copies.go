package raftnode

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"redoubt/internal/system/await"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// Two processes must not be the same member: each would acknowledge entries that the other one lacks. This can happen
// if a data directory was copied, or replaced by an older copy. Both processes then have the right id and incarnation.
// Four things tell them apart:
//
//   - The run id, a random number that each process draws when it starts.
//   - The start count, which the data directory increments on each start. The log records the run id and the start
//     count of each member, so all nodes know them. A new run whose start count is not higher than the recorded one
//     must have been started from an older copy.
//   - The address of the earlier run. If that run still answers there, the later one uses a copy.
//   - The end of the log. The leader knows how far the member's log reached.
//
// Any one of these proofs is enough for a peer to refuse the later run, which then stops permanently. An ordinary
// restart gives no such proof, because the earlier run has ended, on whatever machine.
//
// A virtual machine that returns to a snapshot with its memory keeps its run, so peers admit it. The end of its log
// proves nothing to them, because a known run may acknowledge more while its hello is on the way. Such a process stops
// by itself: if the leader expects entries that it lacks (validator.plausibleHeartbeat), or with errRolledBack. It uses
// sequence numbers a second time, and would otherwise mistake its forgotten proposals for the new ones.

var errRolledBack = errors.New("this process has forgotten that it proposed the entry, " +
	"as after its virtual machine has returned to a snapshot")

const (
	// askMax is how long a peer waits for an earlier run of a node to answer. An address that is no longer in
	// use may not even refuse the connection.
	askMax = 500 * time.Millisecond
	// silentMax is how long a new run has to wait while a program at the node's address accepts connections and
	// does not answer, since an earlier run may be very slow or suspended, or while the address is being looked up.
	silentMax = 10 * time.Second
)

// asker is a Transport that can ask which node is at an address.
type asker interface {
	Ask(id uint64, addr string, limit time.Duration) (transport.Hello, error)
}

// runs has the processes of other nodes that this node has admitted. It is safe for concurrent use.
type runs struct {
	mu    sync.Mutex
	peers map[uint64]*admitted
	// last has the process of each node that was admitted last. Only its frames are accepted, because an earlier
	// process may have been frozen and resume with its streams open. switching is held for reading while a frame is
	// handled, so that no frame of an earlier process follows the first frame of its successor.
	last      map[uint64]processID
	switching sync.RWMutex
}

// processID distinguishes the processes that have been one node. Those of the first release have only the incarnation.
type processID struct{ incarnation, run, starts uint64 }

func processOf(h transport.Hello) processID { return processID{h.Incarnation, h.Run, h.Starts} }

// follows reports whether a process is the next one on the data directory of another.
func (p processID) follows(last processID) bool {
	return p.incarnation == last.incarnation && p.starts == last.starts+1
}

// setCurrent makes the sender of a hello the only process of its node whose frames are accepted.
func (r *runs) setCurrent(h transport.Hello) {
	r.switching.RLock()
	known := r.last[h.From] == processOf(h)
	r.switching.RUnlock()
	if known {
		return
	}
	r.switching.Lock()
	defer r.switching.Unlock()
	r.last[h.From] = processOf(h)
}

// ifCurrent calls handle, unless another process of the same node has been admitted since the hello.
func (r *runs) ifCurrent(from transport.Hello, handle func()) bool {
	r.switching.RLock()
	defer r.switching.RUnlock()
	if last, ok := r.last[from.From]; ok && last != processOf(from) {
		return false
	}
	handle()
	return true
}

// current returns the process of a node that was admitted last. It may be called only from within ifCurrent.
func (r *runs) current(id uint64) processID { return r.last[id] }

// admitted is the last run of one peer. Its lock is held while a new one is checked.
type admitted struct {
	mu     await.Mutex
	run    uint64
	doubt  uint64 // a new run that is not admitted yet, because an earlier run may be alive
	waited time.Duration
}

func (r *runs) of(id uint64) *admitted {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers[id] == nil {
		r.peers[id] = &admitted{}
	}
	return r.peers[id]
}

// outdates reports whether the run that the log has for the member supersedes the given run.
func (m Member) outdates(run, starts uint64) bool {
	return run != m.Run && starts <= m.Starts && m.Starts > 0
}

// admitRun refuses a process that runs on a copy of the member's data directory.
func (a *admission) admitRun(h transport.Hello) error {
	m, _ := a.peers.members().find(h.From)
	if m.Incarnation != h.Incarnation { // the runs of another data directory prove nothing
		m.Run = 0
		m.Starts = 0
	}
	if h.Run == 0 || h.Run == m.Run { // the first release sends no run
		return nil
	}
	if m.outdates(h.Run, h.Starts) {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d comes with a copy of its data directory, and has run on "+
				"another one since (start %d there, %d here)", h.From, m.Starts, h.Starts)
	}
	last := a.runs.of(h.From)
	last.mu.Lock()
	defer last.mu.Unlock()
	if h.Run == last.run {
		return nil
	}
	if match := a.matchOf(h.From, h.Term); match > h.Last {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d has acknowledged log entries up to %d, and comes with an "+
				"older copy of its data directory, which ends at %d", h.From, match, h.Last)
	}
	addr, silent := a.otherRun(h, m)
	if addr != "" {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d runs at %s, and comes a second time, with a copy of its "+
				"data directory", h.From, addr)
	}
	now := a.time.now()
	if last.doubt != h.Run {
		last.doubt = h.Run
		last.waited = now
	}
	if silent && now-last.waited < silentMax {
		return fmt.Errorf("node %d has to wait: an earlier run of it may be alive, as the program at its "+
			"address, or the name server, does not answer", h.From)
	}
	last.run = h.Run
	return nil
}

// otherRun looks at the known addresses of a node for another process than the sender of h. It returns the address of
// that process, or "" if there is none. silent means that a process may be there but does not answer.
func (a *admission) otherRun(h transport.Hello, m Member) (at string, silent bool) {
	ask, can := a.peers.asker()
	if !can {
		return "", false
	}
	var asked sync.WaitGroup
	var mu sync.Mutex
	for _, addr := range []string{m.RaftAddr, a.addresses.movedTo(h.From)} {
		if addr == "" {
			continue
		}
		asked.Go(func() {
			other, err := ask.Ask(h.From, addr, askMax)
			mu.Lock()
			defer mu.Unlock()
			silent = silent || errors.Is(err, transport.ErrSilent)
			if err == nil && other.From == h.From && other.Incarnation == h.Incarnation && other.Run != h.Run {
				at = addr
			}
		})
	}
	asked.Wait()
	return at, silent
}

// markCopy records durably that this data directory must not be used again, and returns the error to stop with.
func markCopy(log *raftlog.Log, id uint64, why string) error {
	if err := log.MarkCopy(why); err != nil {
		return err
	}
	return &CopyError{NodeID: id, Detail: why}
}

// CopyError reports that a node has a copy of a data directory whose original is in use, or was used since.
type CopyError struct {
	NodeID uint64
	Detail string
}

func (e *CopyError) Error() string {
	return fmt.Sprintf("this is a copy of the data directory of node %d, which must not be used: %s. Two nodes "+
		"with one id, or one that has forgotten what it acknowledged, would lose writes. If the other one runs, "+
		"remove this directory. To move a node, stop it before its directory is copied. If the newest directory is "+
		"gone for good, start the node on an empty one once the others have a leader: it says how to replace its "+
		"old self", e.NodeID, e.Detail)
}
