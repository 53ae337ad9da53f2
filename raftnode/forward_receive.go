package raftnode

import (
	"maps"
	"slices"
	"time"

	"redoubt/internal/system/failpoint"
)

// forwardedLately is how long a follower is assumed to have writers after it has forwarded a proposal.
const forwardedLately = 50 * time.Millisecond

// forwardReceiver lets a leader take each forwarded proposal once and in order. Its state is that of the current term.
// The loop owns it.
type forwardReceiver struct {
	state *raftState
	peers *peerSet
	time  *timing

	next    map[uint64]uint64        // by origin: the sequence number that is expected
	unacked map[uint64]uint64        // by follower: the origin of its frames since the last tick
	lastAt  map[uint64]time.Duration // by follower: when its last frame arrived
}

func newForwardReceiver(state *raftState, peers *peerSet, t *timing) *forwardReceiver {
	return &forwardReceiver{
		state:   state,
		peers:   peers,
		time:    t,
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
	// Frames of one class arrive in order or not at all, so a gap means a loss. The follower then repeats
	// everything from the number that the acknowledgement names.
	if f.first <= first && first-f.first < uint64(len(f.payloads)) {
		payloads = f.payloads[first-f.first:]
	}
	r.next[f.origin] = first + uint64(len(payloads))
	return first, payloads
}

// hasWriters reports whether clients of a follower have written lately.
func (r *forwardReceiver) hasWriters(follower uint64) bool {
	at, ever := r.lastAt[follower]
	return ever && r.time.now()-at < forwardedLately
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
