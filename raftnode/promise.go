package raftnode

import (
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"redoubt/internal/storage/engine"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// A lease rests on promises: a node that answers a heartbeat helps to elect nobody, not even itself, for some time
// afterwards. That time follows from the node's own settings, which may differ from the leader's and may change with
// every restart. The invariant is that no lease outlasts the promise of a voter whose answer it counts.
//
//   - Each process announces the length of its promise in its Hello, which comes with every frame that it sends.
//   - The leader bases a lease on the shortest promise among the voters that answer it. Releases up to 0.9.0 announce
//     none, so beside such a voter reads are confirmed by rounds. Leader-only work has no such fallback. It assumes,
//     as those releases do, that the voter has the settings of the leader.
//   - A process may have answered a heartbeat just before it ended, so its successor begins by keeping that promise.
//     The log stores the length: a longer one before it is announced, a shorter one after the former has run out.
//   - A log without a stored length has never announced one. It is new, or was written by an older release, whose
//     leaders assume that all nodes have the same settings. For them, every start waits for an election timeout.
//
// A node that loses its directory forgets its promise. But its vote counts again only after changes of members, and
// those end the lease.

// ownPromise keeps this node's promise, also across restarts. The loop owns it.
type ownPromise struct {
	time   *timing
	logger *zap.Logger
	log    *raftlog.Internal
	life   *lifecycle

	until     time.Duration // a leader's lease may depend on this node until then
	shortenAt time.Duration // when the longer promise of an earlier process runs out; 0 if there is none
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

// peerPromises has the promises that came with answers to this node's heartbeats. The transport's goroutines call
// noteAnswer, and the loop calls the other methods.
type peerPromises struct {
	state  *raftState
	time   *timing
	logger *zap.Logger

	warnedTerm uint64 // the last term in which a missing promise was logged

	mu    sync.Mutex
	peers map[uint64]peerPromise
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
	if known && peer.length != from.Internal.Promise {
		peer.since = peer.answered + 1
	}
	peer.length = from.Internal.Promise
	peer.answered = p.time.now()
	p.peers[from.From] = peer
}

// shortest returns how long all answers to the round that began at start are binding, or 0 if that is unknown. It asks
// raft for the voters, because the applied members may be ahead of those by which raft has counted the answers.
// assumed reports that a voter has announced no promise.
func (p *peerPromises) shortest(start time.Duration) (shortest time.Duration, assumed bool) {
	shortest = p.time.promise()
	p.state.rn.WithProgress(func(id uint64, role raft.ProgressType, _ tracker.Progress) {
		peer, known := p.get(id)
		switch {
		case !known || role == raft.ProgressTypeLearner || peer.answered < start-p.time.election():
		case peer.since > start: // the round may have counted the answer of an earlier process
			shortest = 0
		case peer.length <= 0:
			assumed = true
			p.warnOfMissing(id)
		default:
			shortest = min(shortest, peer.length)
		}
	})
	return shortest, assumed
}

func (p *peerPromises) get(id uint64) (peerPromise, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer, known := p.peers[id]
	return peer, known
}

func (p *peerPromises) warnOfMissing(id uint64) {
	if p.warnedTerm != p.state.term {
		p.warnedTerm = p.state.term
		p.logger.Warn("reads take a round trip while a voter runs an older release", zap.Uint64("voter", id))
	}
}
