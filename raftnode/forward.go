package raftnode

import (
	"maps"
	"slices"
	"time"

	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
)

// The retransmission timeout is resendTicks, plus one tick for every resendBytes outstanding so that large proposals
// are not resent while still in transit.
const (
	resendTicks = 6
	resendBytes = 1 << 20
)

// forwarder sends a follower's proposals to the leader. forwardReceiver is its counterpart on the leader.
//
// Clients may write through any node. Raft's built-in forwarding is disabled because it is fire-and-forget: a lost
// proposal is never reported, and a retransmitted one may be logged twice. Proxying the whole command would not help
// either, since the reply would be lost with the leader. So a follower only forwards the payload, and computes the
// reply itself when it applies the entry. The log tells it the outcome even if the leader crashes.
//
// The transport drops frames when a queue fills up or a connection breaks. On top of it, forwarding is a go-back-N
// protocol with these invariants:
//
//   - The leader accepts each (origin, sequence number) at most once, and in increasing order per origin. The origin
//     identifies a process, so a restarted follower cannot collide with its earlier sequence numbers.
//   - A frame is only valid in the term that it names. Both sides reset their state when the term changes, and neither
//     persists anything.
//   - An acknowledgement only stops retransmission. It does not mean that the proposal was logged or committed.
//
// The steps are:
//
//  1. proposer.forwardQueued numbers the queued proposals, tags them with the current term and adds them to the
//     pendingSet. The forwarder sends them in frameForward frames on the bulk stream.
//  2. The leader validates the payloads (Config.Check), since one that cannot be applied would stop every node.
//  3. forwardReceiver.receive skips duplicates and discards a frame that follows a gap. New payloads join the leader's
//     queue and are committed in ordinary rounds: see proposer.
//  4. On its next tick, the leader acknowledges with the next sequence number that it expects.
//  5. The follower applies the entry, finds the proposal in its pendingSet and answers the client. This often happens
//     before the acknowledgement arrives.
//
// Failures are handled as follows:
//
//   - If acknowledgements stop advancing for resendTicks, the follower resends all unacknowledged proposals that are
//     still pending.
//   - A proposal that has timed out is no longer resent, which would leave a permanent gap. Each frame therefore
//     carries a base, below which the leader stops waiting for missing sequence numbers. The base only passes a gap
//     once everything before it is acknowledged, since an awaited proposal that the leader skipped would wait forever.
//   - A leader that has queued forwardedMax bytes ignores further frames. They are resent later, which provides
//     backpressure.
//   - A deposed leader drops the forwarded proposals in its queue. The follower resubmits them once it has applied an
//     entry from a later term (proposer.resolve).
//
// The loop owns both types. The applier may finish a proposal at any time, after which the caller reuses its buffer, so
// retransmission runs under the pendingSet's mutex.
type forwarder struct {
	state   *raftState
	peers   *peerSet
	pending *pendingSet

	base  uint64 // the leader need not wait for proposals before this one; 0 if none was sent
	acked uint64 // the leader has all proposals before this one
	next  uint64 // follows the last proposal that was sent
	quiet int    // ticks spent waiting for an acknowledgement since the last retransmission
	gap   uint64 // follows the last retransmission if that ended at a gap, and is 0 otherwise
}

func (f *forwarder) wire(g *Group) {
	*f = forwarder{
		state:   &g.loop.state,
		peers:   &g.peers,
		pending: &g.pending,
	}
}

func (f *forwarder) newTerm() {
	f.base = 0
	f.acked = 0
	f.next = 0
	f.quiet = 0
	f.gap = 0
}

// forward sends new proposals, which have consecutive sequence numbers.
func (f *forwarder) forward(batch []*Proposal) {
	if f.base == 0 {
		f.base, f.acked = batch[0].seq, batch[0].seq
	}
	f.next = batch[len(batch)-1].seq + 1
	f.send(batch)
}

// send sends proposals with consecutive sequence numbers, in frames of limited size.
func (f *forwarder) send(batch []*Proposal) {
	for len(batch) > 0 {
		header := forward{term: f.state.term, origin: f.peers.process.run, base: f.base, first: batch[0].seq}
		size, n := 0, 0
		for n < len(batch) && (n == 0 || size+batch[n].Size() <= entryMax) {
			size += batch[n].Size()
			n++
		}
		frame := header.head(size + 8*n)
		for _, p := range batch[:n] {
			frame = appendBytes(frame, p.Payload, p.Rest...)
		}
		batch = batch[n:]
		if failpoint.ForwardBefore.Err() == nil {
			f.peers.sendOn(f.state.lead, transport.Bulk, frame)
		}
	}
}

// tick retransmits unacknowledged proposals once the timeout has passed.
func (f *forwarder) tick() {
	if !f.state.followsLeader() || f.base == 0 || f.acked == f.next {
		return
	}
	f.quiet++
	if f.quiet >= resendTicks {
		f.pending.inspect(func(pending []*Proposal) {
			if runs, bytes := f.unacked(pending); f.quiet >= resendTicks+bytes/resendBytes {
				f.resend(runs)
			}
		})
	}
}

// resend sends the first run of unacknowledged proposals again. The next one follows its acknowledgement.
func (f *forwarder) resend(runs [][]*Proposal) {
	f.quiet = 0
	f.gap = 0
	if len(runs) == 0 { // the missing proposals have timed out
		f.base = 0
		f.acked = 0
		return
	}
	f.base = runs[0][0].seq
	if len(runs) > 1 {
		f.gap = f.base + uint64(len(runs[0]))
	}
	f.send(runs[0])
}

// unacked returns this term's pending proposals that the leader may lack, as runs of consecutive sequence numbers, and
// their size.
func (f *forwarder) unacked(pending []*Proposal) (runs [][]*Proposal, bytes int) {
	last := uint64(0)
	for _, p := range pending {
		if p == nil || p.term != f.state.term || p.seq < f.acked {
			continue
		}
		if len(runs) == 0 || p.seq != last+1 {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], p)
		last = p.seq
		bytes += p.Size()
	}
	return runs, bytes
}

func (f *forwarder) handleAck(_, term, origin, next uint64) {
	if term == f.state.term && origin == f.peers.process.run && next > f.acked && next <= f.next {
		f.acked = next
		f.quiet = 0
	}
	if f.gap != 0 && f.acked >= f.gap && f.state.followsLeader() {
		f.pending.inspect(func(pending []*Proposal) {
			runs, _ := f.unacked(pending)
			f.resend(runs)
		})
	}
}

// recentForwardWindow is how long a follower is assumed to have writers after it has forwarded a proposal.
const recentForwardWindow = 50 * time.Millisecond

// forwardReceiver deduplicates and orders forwarded proposals on the leader: see forwarder. The loop owns it.
type forwardReceiver struct {
	shared
	state *raftState

	next    map[uint64]uint64        // by origin: the sequence number that is expected
	unacked map[uint64]uint64        // by follower: the origin of its frames since the last tick
	lastAt  map[uint64]time.Duration // by follower: when its last frame arrived
}

func newForwardReceiver(s shared, state *raftState) *forwardReceiver {
	return &forwardReceiver{
		shared:  s,
		state:   state,
		next:    map[uint64]uint64{},
		unacked: map[uint64]uint64{},
		lastAt:  map[uint64]time.Duration{},
	}
}

// receive returns the payloads of a frame that are new, and the sequence number of the first of them.
func (r *forwardReceiver) receive(from uint64, f forward) (first uint64, payloads [][]byte) {
	r.unacked[from] = f.origin
	r.lastAt[from] = r.time.now()
	first = max(r.next[f.origin], f.base)
	// Frames in one class are never reordered, so a gap means that one was lost. Ignore this frame; the follower will
	// resend everything from the acknowledged sequence number.
	if f.first <= first && first-f.first < uint64(len(f.payloads)) {
		payloads = f.payloads[first-f.first:]
	}
	r.next[f.origin] = first + uint64(len(payloads))
	return first, payloads
}

// hasWriters reports whether a follower has recently forwarded writes.
func (r *forwardReceiver) hasWriters(follower uint64) bool {
	at, ever := r.lastAt[follower]
	return ever && r.time.now()-at < recentForwardWindow
}

// tick acknowledges the frames since the last tick. No client waits for an acknowledgement, which only has to arrive
// within resendTicks.
func (r *forwardReceiver) tick() {
	for _, follower := range slices.Sorted(maps.Keys(r.unacked)) {
		if origin := r.unacked[follower]; failpoint.ForwardAck.Err() == nil {
			r.peers.send(follower, encodeNumbers(frameForwardAck, r.state.term, origin, r.next[origin]))
		}
	}
	clear(r.unacked)
}

func (r *forwardReceiver) newTerm() {
	clear(r.next)
	clear(r.unacked)
	clear(r.lastAt)
}
