// Package replicas streams writes to the Redis replicas attached to this node. Package replication describes the
// protocol.
//
// The applier appends to a shared backlog and never waits for a replica. Each Link keeps a cursor into the backlog, and
// sends from its connection's goroutine. The backlog retains repl-backlog-size bytes, plus anything that a link has not
// sent yet. A link that lags by more than client-output-buffer-limit is closed.
package replicas

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/await"
	"redoubt/server/internal/socket/connection"
)

const (
	// pingSecondsMax caps repl-ping-replica-period, because heartbeats also tell all nodes that a replica is online.
	pingSecondsMax = 10
	missingAfter   = 3 * pingSecondsMax * time.Second
	// staleChecksMax is the number of consecutive checks, a second apart, for which a node keeps its replicas while it
	// is not up to date. They outlast an election. Elapsed time would not do: a node that has stalled is briefly out of
	// date when it resumes, and would drop its replicas just as it can serve them again.
	staleChecksMax = 5
)

// The reasons why the node closes a link.
var (
	errSlow     = errors.New("the replica exceeds client-output-buffer-limit")
	errBreak    = errors.New("the replication ID has changed, or this node has installed a snapshot")
	errIsolated = errors.New("this node is not up to date")
	errStopping = errors.New("the node is stopping")
)

// Engine is the part of the node that a Feed uses.
type Engine interface {
	Settings() fsm.Settings
	TimeOfDay() time.Time
	Current() bool
	ForNode(req *fsm.Request) error
}

// Feed owns the backlog and the links of a node. It is safe for concurrent use.
type Feed struct {
	Context  context.Context // done when the server closes
	Engine   Engine
	Settings dynamic.Values
	// Durable returns the index of the last applied entry that a majority has synced.
	Durable func() uint64
	// Limit is the class replica of client-output-buffer-limit. A hard limit of 0 stands for DefaultLimit.
	Limit        connection.PushLimit
	DefaultLimit int64
	BlockBytes   int64 // of the backlog; 0 selects the default

	fullSyncs, partialSyncs atomic.Int64
	finishing               atomic.Bool

	mu      sync.Mutex
	backlog backlog
	durable replication.Position // the stream up to here survives a power failure
	links   []*Link
	refusal string // the latest rejection since a replica was last accepted
}

// State returns the replication state as this node has applied it.
func (f *Feed) State() replication.State { return f.Engine.Settings().Replication }

// Append adds a segment from the state machine to the backlog, and wakes the links. It does not block.
func (f *Feed) Append(s *replication.Segment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	continues := f.backlog.continues(s)
	f.backlog.append(s, cmp.Or(f.BlockBytes, defaultBlockBytes))
	keep := s.End.Offset - dynamic.ReplBacklogSize.Get(f.Settings)
	for _, l := range f.links {
		switch {
		case !continues:
			l.cancel(errBreak)
		case f.isTooSlow(l):
			l.cancel(errSlow)
		default:
			keep = min(keep, l.sent.Offset)
			await.Notify(l.wake)
		}
	}
	f.backlog.trim(keep)
}

func (f *Feed) isTooSlow(l *Link) bool {
	unsent := f.backlog.end.Offset - l.sent.Offset
	exceeded := f.Limit.Exceeded(int(unsent), &l.slowSince) || unsent > cmp.Or(f.Limit.Hard.Load(), f.DefaultLimit)
	// The backlog keeps this much anyway.
	return exceeded && unsent > dynamic.ReplBacklogSize.Get(f.Settings)+f.backlog.blockBytes
}

// awaitDurable waits until a majority has synced the backlog's current end, and returns that offset.
func (f *Feed) awaitDurable(ctx context.Context) (offset int64, _ error) {
	f.mu.Lock()
	end, index := f.backlog.end, f.backlog.index
	f.mu.Unlock()
	for f.Durable() < index {
		if !await.Sleep(ctx, sendInterval) {
			return 0, context.Cause(ctx)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if end.ID != f.durable.ID || end.Offset > f.durable.Offset {
		f.durable = end
	}
	return end.Offset, context.Cause(ctx)
}

// Read returns up to about a megabyte of backlog after a position, for another node. It only returns durable bytes:
// unsynced ones could be lost in a power failure, after which the same offsets would hold different data.
func (f *Feed) Read(ctx context.Context, at replication.Position) []byte {
	part, pending := f.readDurable(at)
	if pending {
		_, _ = f.awaitDurable(ctx) // after an error there is still nothing to read
		part, _ = f.readDurable(at)
	}
	return part
}

// readDurable reports pending if the backlog has bytes after a position, but none is known to be durable.
func (f *Feed) readDurable(at replication.Position) (_ []byte, pending bool) {
	var parts [8][]byte
	f.mu.Lock()
	durable, next := f.durable, at
	for i := range parts {
		parts[i] = f.backlog.read(next)
		next.Offset += int64(len(parts[i]))
	}
	f.mu.Unlock()
	if at.ID != durable.ID || at.Offset >= durable.Offset {
		return nil, next != at
	}
	return slices.Concat(parts[:]...)[:min(next.Offset, durable.Offset)-at.Offset], false
}

// Run logs heartbeats while a replica is online at this node, and watches the links, until the server closes.
func (f *Feed) Run() {
	staleChecks := 0
	for range await.Every(f.Context, time.Second) {
		staleChecks++
		if f.Engine.Current() {
			staleChecks = 0
		}
		online := f.checkLinks(staleChecks > staleChecksMax)
		// Ticks are not exact, and a heartbeat should be early rather than late.
		period := time.Duration(min(dynamic.ReplPingPeriod.Get(f.Settings), pingSecondsMax))*time.Second - time.Second/2
		// A stale node logs no heartbeat, which would block and delay the next check.
		if online && staleChecks == 0 && f.silence().Abs() >= period {
			_ = f.Log(command.PingReplicasCall()) // the next tick tries again
		}
	}
}

// checkLinks reports whether a replica is online.
func (f *Feed) checkLinks(isolated bool) (online bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.links {
		if isolated { // the replica may reach a better node through a load balancer
			l.cancel(errIsolated)
		} else if l.conn.Ending() {
			l.cancel(errKilled)
		}
		l.noteEnd(f.backlog.end.Offset)
		online = online || l.acked > 0
	}
	return online
}

// silence returns the time since the last heartbeat.
func (f *Feed) silence() time.Duration {
	return f.Engine.TimeOfDay().Sub(time.UnixMilli(f.State().Heartbeat))
}

// Log executes a write of the node. An error reply becomes a nodeinfo.Refusal.
func (f *Feed) Log(call fsm.Call) error {
	req := &fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}
	if err := f.Engine.ForNode(req); err != nil || !req.Replies[0].IsError() {
		return err
	}
	return nodeinfo.Refusal{Reply: req.Replies[0]}
}

// Finish is called repeatedly while the server drains, with the number of its clients. Once only replicas are left,
// each link ends when its replica has acknowledged the whole stream.
func (f *Feed) Finish(clients int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.finishing.Store(clients <= len(f.links))
	for _, l := range f.links {
		await.Notify(l.wake)
	}
}

// NoteRefusal records why a replica was rejected, and reports whether the reason is a new one.
func (f *Feed) NoteRefusal(why string) (isNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isNew = why != f.refusal
	f.refusal = why
	return isNew
}

// Status describes replication as this node sees it. It does not block.
func (f *Feed) Status() *nodeinfo.Replication {
	settings := f.Engine.Settings()
	s := &nodeinfo.Replication{
		State:        settings.Replication,
		FullSyncs:    f.fullSyncs.Load(),
		PartialSyncs: f.partialSyncs.Load(),
	}
	if silence := f.silence(); s.Target != replication.None && !settings.Following.Active && silence > missingAfter {
		s.Missing = silence
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s.BacklogBytes = f.backlog.end.Offset - f.backlog.start
	s.Refusal = f.refusal
	for _, l := range f.links {
		s.Replicas = append(s.Replicas, l.describe())
	}
	return s
}
