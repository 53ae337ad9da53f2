package archiver

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"redoubt/internal/archive"
	"redoubt/raftnode"
)

// hashVerifier compares the state hashes in the reports of the other nodes with the hashes of this node. The leader's
// comparison finds a corrupt node only after seconds, and by then a wrong hash or base would be in the archive. It is
// safe for concurrent use.
type hashVerifier struct {
	self  uint64
	state State

	mu    sync.Mutex
	peers map[uint64]peerHashes
}

// peerHashes is what the reports of one node have shown.
type peerHashes struct {
	// latest is the hash in the last report. awaited is an earlier one, which stays until this node has applied its
	// entry. A node that lags would otherwise never find a hash to compare.
	latest, awaited archive.Hash
	agreed          archive.Hash // the last hash that both nodes had
	differs         bool         // the last comparison has failed
}

func (w *hashVerifier) hear(from uint64, h archive.Hash) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.peers[from]
	p.latest = h
	w.peers[from] = p
}

// own returns the hash of this node's state, or the zero Hash if the node cannot vouch for one.
func (w *hashVerifier) own(s raftnode.Status) archive.Hash {
	sum, ok := w.state.Hash(s.Applied)
	if !ok || s.Corrupt != "" {
		return archive.Hash{}
	}
	return archive.Hash{Index: s.Applied, Sum: sum}
}

// confirmed returns the last hash of this node at or after which a majority of the voters had the same state, or the
// zero Hash. disputed reports that the state of some voter differs.
func (w *hashVerifier) confirmed(s raftnode.Status) (last archive.Hash, disputed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.peers, func(id uint64, _ peerHashes) bool { return !isMember(s, id) })
	var agreed []archive.Hash
	for _, m := range s.Members {
		switch {
		case m.Learner:
		case m.ID == w.self:
			agreed = append(agreed, w.own(s))
		default:
			p := w.compare(w.peers[m.ID], s.Applied)
			w.peers[m.ID] = p
			agreed = append(agreed, p.agreed)
			disputed = disputed || p.differs
		}
	}
	if len(agreed) == 0 {
		return archive.Hash{}, false
	}
	slices.SortFunc(agreed, func(a, b archive.Hash) int { return cmp.Compare(b.Index, a.Index) })
	return agreed[len(agreed)/2], disputed
}

func (w *hashVerifier) compare(p peerHashes, applied uint64) peerHashes {
	for _, h := range []archive.Hash{p.awaited, p.latest} {
		sum, ok := w.state.Hash(h.Index)
		if !ok {
			continue
		}
		p.differs = sum != h.Sum
		if !p.differs {
			p.agreed = h
		}
	}
	if p.awaited.Index <= applied {
		p.awaited = p.latest
	}
	return p
}
