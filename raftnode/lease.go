package raftnode

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"redoubt/internal/storage/engine"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

const (
	// leaseSlackTicks is how many ticks a follower may count beyond the time that has passed: a heartbeat may
	// arrive just before a tick, and a goroutine that was suspended gets one tick immediately and the next on
	// schedule.
	leaseSlackTicks = 2
	// leaseDrift is the fraction of the lease given up to allow for clock drift.
	leaseDrift = 0.1
)

// lease tracks the period during which no other node can be elected leader.
//
// A leader may have been deposed without knowing it, so a linearizable read normally needs a heartbeat round trip to a
// majority. A lease avoids that round trip. It is built from promises: after answering a heartbeat, a node neither
// votes nor campaigns for a little less than its election timeout. Any election needs a vote from the majority that
// answered, so none can succeed until their promises expire.
//
// The invariant is that a lease never outlasts the promise of any voter whose response it counted. This assumes that
// monotonic clocks run at the same rate to within leaseDrift; wall clocks play no part. It does not assume that nodes
// share an election timeout, or keep theirs across a restart.
//
// A lease is acquired and renewed as follows:
//
//  1. Each process announces the length of its promise in its handshake.
//  2. The leader records the time and starts a ReadIndex round (reads.beginRound): every heartbeat interval if
//     Config.Lease is on, and otherwise only for reads.
//  3. A follower that answers the heartbeat renews its promise (ownPromise.renew). Until that expires, it drops
//     incoming and outgoing vote requests (elections.breaksPromise).
//  4. When a majority has answered, the leader takes the shortest promise among the responding voters
//     (peerPromises.shortest), deducts the drift allowance, and extends the lease by that much from the start of the
//     round. Every promise began after that start, so network delays can only shorten the lease. A round grants no
//     lease if a voter may have answered it under two different lengths.
//
// A leader that loses contact with its majority simply lets the lease expire. These cases need more care:
//
//   - Leadership transfer. The successor's election overrides all promises, and the message that triggers it may be
//     delayed indefinitely. The leader therefore first revokes its lease for the rest of the term. If the transfer
//     fails, it later tries another member, so that a new term restores the lease.
//   - Membership change. The majority that granted the lease need not intersect future majorities, so each change ends
//     the lease and invalidates the rounds in progress.
//   - Restart. A process may have answered a heartbeat just before it died, so its successor starts by waiting out that
//     promise, and at least one election timeout. The log stores the length. A longer one is stored before it is
//     announced, and a shorter one only after the old promise has expired.
//   - Lost data directory. The node forgets its promise, but only regains its vote through membership changes, which
//     end the lease.
//
// Only the loop extends or ends the lease. The expiry time is atomic, so readIndex and remaining may be called from
// any goroutine, and a lease read never involves the loop.
type lease struct {
	shared
	forReads bool   // reads may rely on the lease
	changed  func() // called when the lease ends early

	until atomic.Int64 // when the lease ends, on the monotonic clock, in ns; 0 means no lease

	revokedTerm uint64        // the term in which this node began to transfer leadership, and so takes no lease
	notBefore   time.Duration // rounds that began earlier grant no lease, because the members have changed since
}

func (l *lease) wire(g *Group) {
	*l = lease{
		shared:   g.shared(),
		forReads: g.cfg.Lease,
		changed:  g.cfg.Changed,
	}
}

// readIndex returns the commit index, and whether the lease permits a read at that index.
//
// The order matters: load the commit index, read the clock, and then check that the lease was not ended in between. If
// it still holds, no other leader existed when the index was loaded, however long this goroutine was suspended between
// the steps.
func (l *lease) readIndex() (uint64, bool) {
	until := l.until.Load()
	if until == 0 || !l.forReads {
		return 0, false
	}
	index := l.index.committed()
	return index, int64(l.time.now()) < until && l.until.Load() == until
}

// remaining returns how much longer the lease lasts. The result is not positive if there is no lease.
func (l *lease) remaining() time.Duration {
	if until := l.until.Load(); until != 0 {
		return time.Duration(until) - l.time.now()
	}
	return 0
}

// extend is called when a majority has answered a round of heartbeats that began at start, and withholds its votes for
// at least promise. It never shortens the lease, because earlier promises still hold.
func (l *lease) extend(term uint64, start, promise time.Duration) {
	if promise > 0 && !l.isRevoked(term) && start >= l.notBefore {
		until := int64(start) + int64(float64(promise)*(1-leaseDrift))
		l.until.Store(max(l.until.Load(), until))
	}
}

// end ends the lease early. Leader-only work is notified immediately, because a new leader may start the same work
// before this node's View changes.
func (l *lease) end() {
	if l.until.Swap(0) != 0 {
		l.changed()
	}
}

// revoke ends the lease for the rest of a term.
func (l *lease) revoke(term uint64) {
	l.revokedTerm = term
	l.end()
}

func (l *lease) isRevoked(term uint64) bool { return l.revokedTerm == term }

// needsRenewal reports whether the leader should confirm the lease with every heartbeat, even without reads.
func (l *lease) needsRenewal(term uint64) bool { return l.forReads && !l.isRevoked(term) }

// membersChanged ends the lease. The majority that granted it intersects every majority after one membership change,
// but not after two.
func (l *lease) membersChanged() {
	l.end()
	l.notBefore = l.time.now()
}

// ownPromise keeps this node's promise, also across restarts. The loop owns it.
type ownPromise struct {
	time   *timing
	logger *zap.Logger
	log    *raftlog.Log
	life   *lifecycle

	until     time.Duration // a leader's lease may depend on this node until then
	shortenAt time.Duration // when the longer promise of an earlier process runs out; 0 if there is none
}

func (p *ownPromise) wire(g *Group) {
	*p = ownPromise{
		time:   &g.time,
		logger: g.cfg.Logger,
		log:    g.cfg.Log,
		life:   &g.life,
	}
}

// recover takes over the promise of the previous process. It must return before this one sends a Hello.
func (p *ownPromise) recover() error {
	stored, err := p.log.Promise()
	if err != nil {
		return err
	}
	p.until = p.time.now() + max(stored, p.time.election())
	switch {
	case stored < p.time.promise():
		return p.log.SetPromise(p.time.promise())
	case stored > p.time.promise():
		p.shortenAt = p.until
	}
	if stored > p.time.election() {
		p.logger.Info("the election timeout was lowered: this node does not vote until the former one has passed",
			zap.Duration("wait", stored))
	}
	return nil
}

// renew is called when this node has answered a heartbeat. Raft ignores vote requests for an election timeout too, but
// only while it knows the leader, and a message of a later term makes it forget the leader.
func (p *ownPromise) renew(now time.Duration) { p.until = max(p.until, now+p.time.promise()) }

// sinceEnd returns how long ago the promise ran out. The result is negative while it holds.
func (p *ownPromise) sinceEnd(now time.Duration) time.Duration { return now - p.until }

func (p *ownPromise) tick() {
	if p.shortenAt == 0 || p.time.now() < p.shortenAt {
		return
	}
	p.shortenAt = 0
	p.life.spawn(func() {
		if err := p.shorten(); err != nil {
			p.life.fail(fmt.Errorf("log: %w", err))
		}
	})
}

func (p *ownPromise) shorten() (err error) {
	defer engine.Catch(&err)
	return p.log.SetPromise(p.time.promise())
}

// peerPromises records the promise length behind each peer's heartbeat responses. The transport's goroutines call
// noteAnswer; the loop calls the other methods.
type peerPromises struct {
	state *raftState
	time  *timing

	mu    sync.Mutex
	peers map[uint64]peerPromise
}

func (p *peerPromises) wire(g *Group) {
	*p = peerPromises{
		state: &g.loop.state,
		time:  &g.time,
		peers: map[uint64]peerPromise{},
	}
}

type peerPromise struct {
	length   time.Duration
	answered time.Duration // when the last answer arrived
	since    time.Duration // all answers from then on came with this length
}

// own returns the length of the promise that this node announces. Any goroutine may call it.
func (p *peerPromises) own() time.Duration { return p.time.promise() }

// noteAnswer must be called before raft sees an answer to a heartbeat.
func (p *peerPromises) noteAnswer(from transport.Hello) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer, known := p.peers[from.From]
	if known && peer.length != from.Promise {
		peer.since = peer.answered + 1
	}
	peer.length = from.Promise
	peer.answered = p.time.now()
	p.peers[from.From] = peer
}

// shortest returns the shortest promise behind the round that began at start, or 0 if it is unknown. The voters are
// taken from raft, whose configuration counted the responses; the applied membership may be ahead of it.
func (p *peerPromises) shortest(start time.Duration) (shortest time.Duration) {
	shortest = p.time.promise()
	p.state.rn.WithProgress(func(id uint64, role raft.ProgressType, _ tracker.Progress) {
		peer, known := p.get(id)
		switch {
		case !known || role == raft.ProgressTypeLearner || peer.answered < start-p.time.election():
		case peer.since > start: // the round may have counted the answer of an earlier process
			shortest = 0
		default:
			shortest = min(shortest, peer.length)
		}
	})
	return shortest
}

func (p *peerPromises) get(id uint64) (peerPromise, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer, known := p.peers[id]
	return peer, known
}
