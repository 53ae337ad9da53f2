package archiver

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/node/datadir"
	"redoubt/internal/nodeinfo"
	"redoubt/raftnode"
)

// reportLife is for how long the report of a node counts in the division of the work.
const reportLife = 5 * reportInterval / 2

// progress is how far the archive has come.
type progress struct {
	Index  uint64 `json:"index"`  // of the last archived entry; 0 if there is none, or if the store was not read yet
	Since  uint64 `json:"since"`  // the log after this entry has no gap, so a base must not be older
	Replay int64  `json:"replay"` // the cost of replaying the log after Base, in bytes
	Base   base   `json:"base"`   // the newest
}

type base struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"` // of day, in ms
	Node  uint64 `json:"node"` // that made it
	Bytes int64  `json:"bytes"`
}

// gainsFrom reports whether the state of a node would make a useful base.
func (p *progress) gainsFrom(s raftnode.Status) bool {
	return s.Corrupt == "" && s.Applied >= p.Since && s.Applied > p.Base.Index
}

// merge adds what another node knows.
func (p *progress) merge(q progress) {
	newer := cmp.Or(cmp.Compare(q.Base.Index, p.Base.Index), cmp.Compare(q.Base.Time, p.Base.Time))
	if newer > 0 || newer == 0 && q.Index > p.Index {
		p.Base, p.Replay = q.Base, q.Replay
	}
	p.Index, p.Since = max(p.Index, q.Index), max(p.Since, q.Since)
}

// report is what a node tells the others.
type report struct {
	// Token names an object that the node has written to its store. A node that finds the object in its own store knows that
	// both stores are the same, and only then believes the rest. It is 0 until the node has opened the archive.
	Token uint64 `json:"token"`
	progress
	First   uint64         `json:"first"` // of the entries in the node's log
	CanShip bool           `json:"can_ship"`
	CanBase bool           `json:"can_base"`
	Basing  bool           `json:"basing"`
	Parent  datadir.Parent `json:"parent,omitzero"`
}

// peer is the last report of another node.
type peer struct {
	report
	at      time.Duration
	foreign uint64 // a token that this node's store lacks
}

// troubles are the reasons why this node does not do its work. They are empty if there is none.
type troubles struct {
	refusal           nodeinfo.ArchiveState // ArchiveRefused or ArchiveWaiting
	why               string                // for the refusal
	ship, base, prune string                // the last errors
}

// board holds what this node knows of the archive and of the other nodes, and divides the work among them. It is safe for
// concurrent use.
type board struct {
	self  uint64
	clock func() time.Duration

	mu      sync.Mutex
	own     report
	writer  *archive.Writer // nil unless this node may write
	trouble troubles
	tokens  []uint64 // in this node's store
	peers   map[uint64]*peer
	gaps    int
}

func (b *board) report() report {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own
}

// state returns this node's report, writer and troubles.
func (b *board) state() (report, *archive.Writer, troubles) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own, b.writer, b.trouble
}

// update calls change with the lock held.
func (b *board) update(change func(own *report, t *troubles)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.own, &b.trouble)
}

// open records what the store holds. With a zero token, this node forgets the archive.
func (b *board) open(token uint64, p progress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.own.Token, b.own.progress, b.writer = token, p, nil
	b.mergeReports()
}

// permit lets this node write.
func (b *board) permit(w *archive.Writer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writer = w
}

// advance records progress, and counts a gap in it.
func (b *board) advance(p progress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.merge(p)
}

func (b *board) merge(p progress) {
	if b.own.Index != 0 && p.Since > b.own.Index {
		b.gaps++
	}
	b.own.merge(p)
}

func (b *board) mergeReports() {
	for _, id := range slices.Sorted(maps.Keys(b.peers)) {
		if p := b.peers[id]; b.own.Token != 0 && b.trusts(p) {
			b.merge(p.progress)
		}
	}
}

func (b *board) trusts(p *peer) bool { return slices.Contains(b.tokens, p.Token) }

func (b *board) hear(from uint64, r report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.peers[from] == nil {
		b.peers[from] = &peer{}
	}
	b.peers[from].report, b.peers[from].at = r, b.clock()
	b.own.Parent = cmp.Or(b.own.Parent, r.Parent)
	b.mergeReports()
}

// unchecked returns the reported tokens that this node has yet to look for in its store.
func (b *board) unchecked() (tokens []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.Token != 0 && p.Token != p.foreign && !b.trusts(p) {
			tokens = append(tokens, p.Token)
		}
	}
	return tokens
}

// setTokens records the tokens in the store. sought is what unchecked had returned before the store was read.
func (b *board) setTokens(found, sought []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tokens = found
	for _, p := range b.peers {
		if slices.Contains(sought, p.Token) && !b.trusts(p) {
			p.foreign = p.Token
		}
	}
	b.mergeReports()
}

// observe completes this node's report from the state of its group, and returns it.
func (b *board) observe(s raftnode.Status) report {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.peers, func(id uint64, _ *peer) bool { return !isMember(s, id) })
	b.refresh(s)
	return b.own
}

func (b *board) refresh(s raftnode.Status) {
	able := b.writer != nil && b.trouble.ship == "" && s.Leader != 0
	b.own.First = s.FirstIndex
	b.own.CanShip = able && (b.own.Index == 0 || s.FirstIndex <= b.own.Index+1)
	b.own.CanBase = able && b.trouble.base == "" && b.own.gainsFrom(s)
}

// able returns the members that use this node's store and whose current report matches, in ascending order.
func (b *board) able(s raftnode.Status, match func(report) bool) (ids []uint64) {
	b.refresh(s)
	for _, m := range s.Members {
		p := b.peers[m.ID]
		if m.ID == b.self && match(b.own) || p != nil && b.isFresh(p) && b.trusts(p) && match(p.report) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (b *board) isFresh(p *peer) bool { return b.clock()-p.at <= reportLife }

// hasCompany reports whether another member is known to use this node's store.
func (b *board) hasCompany() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(b.peers)), b.trusts)
}

// shipsFirst reports whether this node is the one that ships without delay: the leader if it can, or else the first node
// that can.
func (b *board) shipsFirst(s raftnode.Status) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.shipper(s) == b.self
}

func (b *board) shipper(s raftnode.Status) uint64 {
	switch ids := b.able(s, func(r report) bool { return r.CanShip }); {
	case len(ids) == 0:
		return b.self
	case slices.Contains(ids, s.Leader):
		return s.Leader
	default:
		return ids[0]
	}
}

// makesBase reports whether the next base is up to this node. Followers come before the leader. Among them the maker of the
// last base comes first, because the archive has most of its tables.
func (b *board) makesBase(s raftnode.Status) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.able(s, func(r report) bool { return r.Basing })) > 0 {
		return false
	}
	ids := b.able(s, func(r report) bool { return r.CanBase })
	if len(ids) > 1 {
		ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == s.Leader })
	}
	if slices.Contains(ids, b.own.Base.Node) {
		return b.own.Base.Node == b.self
	}
	return len(ids) == 0 || ids[0] == b.self
}

// someoneLacks reports whether the log of another node begins after the next entry to be archived.
func (b *board) someoneLacks(s raftnode.Status) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.able(s, func(r report) bool { return r.First > b.own.Index+1 })) > 0
}

// othersMayShip reports whether another member may be able to ship the next entry to this node's store. A silent member may
// be about to return.
func (b *board) othersMayShip(s raftnode.Status) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.othersMayHave(s)
}

func (b *board) othersMayHave(s raftnode.Status) bool {
	return slices.ContainsFunc(s.Members, func(m raftnode.Member) bool {
		p := b.peers[m.ID]
		return m.ID != b.self && (p == nil || p.First <= b.own.Index+1 && (p.Token == 0 || p.Token != p.foreign))
	})
}

// status returns the part of the status that the board knows.
func (b *board) status(s raftnode.Status) nodeinfo.Archive {
	b.mu.Lock()
	defer b.mu.Unlock()
	own, t := b.own, b.trouble
	a := nodeinfo.Archive{State: nodeinfo.ArchiveStandby, Index: own.Index, BaseIndex: own.Base.Index, Gaps: b.gaps,
		Error: cmp.Or(t.why, t.ship, t.base, t.prune)}
	if own.Base.Index != 0 {
		a.BaseAt = time.UnixMilli(own.Base.Time)
	}
	if own.Index != 0 && s.FirstIndex > own.Index+1 && !b.othersMayHave(s) { // it is declared when the store answers again
		a.Gaps++
	}
	switch {
	case t.refusal != "":
		a.State = t.refusal
	case t.ship != "" || t.base != "":
		a.State = nodeinfo.ArchiveFailing
	case b.writer != nil && b.shipper(s) == b.self:
		a.State = nodeinfo.ArchiveShipping
	}
	return a
}
