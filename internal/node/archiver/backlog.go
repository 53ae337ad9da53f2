package archiver

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// hashesMax limits the number of sampled hashes. The samples of a longer backlog are thinned out.
const hashesMax = 8192

// write is an applied entry that contains proposals. Other entries, such as a new leader's, change no data and are
// shipped with the next write, so that an idle cluster uploads nothing.
type write struct {
	index   uint64        // 0: there is none
	at      time.Duration // when it was logged, on the monotonic clock
	noticed time.Duration // when it became the oldest unarchived write
}

// backlog tracks unarchived writes. It is safe for concurrent use.
type backlog struct {
	cfg      *Config
	verifier *hashVerifier
	started  uint64 // the applied index when the node started
	first    atomic.Pointer[write]
	clean    atomic.Uint64 // all writes up to this entry are archived

	mu       await.Mutex
	archived uint64 // as of the last update
	hashes   []archive.Hash
}

// oldest returns the result of the last update. It does not block.
func (b *backlog) oldest() write { return *cmp.Or(b.first.Load(), &write{}) }

// size returns the age of the oldest unarchived write and the log size from there on. Entries that update has not yet
// examined count as writes, so zero guarantees a complete archive. It does not block.
func (b *backlog) size(applied, archived uint64) (age time.Duration, bytes int64) {
	clean := max(b.clean.Load(), archived)
	if applied <= clean {
		return 0, 0
	}
	if w := b.oldest(); w.index != 0 {
		age = b.cfg.Clock() - w.at
	}
	return max(age, time.Millisecond), b.cfg.Log.BytesAfter(clean)
}

// update finds the oldest unarchived write. Until the archive has been read, it considers the entries applied since
// startup. A truncated entry is assumed to have been a write.
func (b *backlog) update(s raftnode.Status, archived uint64) write {
	b.mu.Lock()
	defer b.mu.Unlock()
	w, now := b.oldest(), b.cfg.Clock()
	archived = cmp.Or(archived, b.started)
	if archived != b.archived {
		b.archived = archived
		w = write{}
		b.clean.Store(archived)
	}
	for w.index == 0 && b.clean.Load() < s.Applied {
		next := b.clean.Load() + 1
		entries, err := b.cfg.Log.Entries(next, next+1, 0)
		if err != nil {
			w = write{next, now, now}
		} else if ms := raftnode.TimeOfDay(entries[0]); ms != 0 {
			w = write{next, now - max(b.cfg.Group.TimeOfDay().Sub(time.UnixMilli(ms)), 0), now}
		} else {
			b.clean.Store(next)
		}
	}
	b.first.Store(&w)
	return w
}

// sampleHash saves the latest confirmed state hash and returns its index. The state machine keeps only recent hashes,
// which would not outlast an object store outage.
func (b *backlog) sampleHash(s raftnode.Status, archived uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case len(b.hashes) < hashesMax:
	case b.hashes[hashesMax/2].Index <= archived: // keep the newer half for the merger
		b.hashes = slices.Delete(b.hashes, 0, hashesMax/2)
	default:
		for i := range hashesMax / 2 {
			b.hashes[i] = b.hashes[2*i]
		}
		b.hashes = b.hashes[:hashesMax/2]
	}
	h, _ := b.verifier.confirmed(s)
	if n := len(b.hashes); h.Index != 0 && (n == 0 || b.hashes[n-1].Index < h.Index) {
		b.hashes = append(b.hashes, h)
	}
	return h.Index
}

// hashesOf returns the confirmed hashes for the entries from first to last.
func (b *backlog) hashesOf(first, last uint64) (hashes []archive.Hash) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, h := range b.hashes {
		if first <= h.Index && h.Index <= last {
			hashes = append(hashes, h)
		}
	}
	return hashes
}

// hashVerifier compares this node's state hashes with those that its peers report. The leader also detects corrupt
// nodes, but takes seconds, by which time a bad hash or base snapshot would already be archived. It is safe for
// concurrent use.
type hashVerifier struct {
	self  uint64
	state State

	mu    sync.Mutex
	peers map[uint64]peerHashes
}

// peerHashes is the comparison state for one peer.
type peerHashes struct {
	// latest is the most recently reported hash. awaited is an older one, kept until this node has applied its entry.
	// Without it, a lagging node would never have a hash to compare.
	latest, awaited archive.Hash
	agreed          archive.Hash // the last hash that matched
	differs         bool         // the last comparison found a mismatch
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

// confirmed returns this node's latest hash that a majority of voters have matched, at that index or a later one. It
// returns the zero Hash if there is none. disputed reports whether any voter's state differs.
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
