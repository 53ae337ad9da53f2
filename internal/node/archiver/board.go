package archiver

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// reportLife is for how long the report of a node counts in the division of the work.
const reportLife = 5 * reportInterval / 2

// progress is how far the archive has come.
type progress struct {
	// Of the last archived entry; 0 if there is none, or if the store was not read yet.
	Index  uint64 `json:"index"`
	Since  uint64 `json:"since"`            // the log after this entry has no gap, so a base must not be older
	Replay int64  `json:"replay"`           // the cost of replaying the log after Base, in bytes
	Base   base   `json:"base"`             // the newest
	Wanted uint64 `json:"wanted,omitempty"` // a base with this entry was asked for
	Mixed  uint64 `json:"mixed,omitempty"`  // up to this entry, the nodes had different recipients
}

type base struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"` // of day, in ms
	Node  uint64 `json:"node"` // that made it
	Bytes int64  `json:"bytes"`

	Key      string `json:"key,omitempty"`      // identifies its recipients; empty if they are unknown
	Outdated bool   `json:"outdated,omitempty"` // a successor was asked for
	Flaw     string `json:"flaw,omitempty"`     // why it cannot be restored
}

func (b base) compare(other base) int {
	return cmp.Or(cmp.Compare(b.Index, other.Index), cmp.Compare(b.Time, other.Time))
}

// gainsFrom reports whether the state of a node would make a useful base.
func (r *report) gainsFrom(s raftnode.Status) bool {
	if r.Urgent {
		return s.Corrupt == "" && s.Applied >= max(r.Since, r.Wanted, r.Base.Index)
	}
	return s.Corrupt == "" && s.Applied >= r.Since && s.Applied > r.Base.Index
}

// merge adds what another node knows.
func (p *progress) merge(q progress) {
	switch q.Base.compare(p.Base) {
	case 1:
		p.Base = q.Base
		p.Replay = q.Replay
	case 0:
		p.Base.Key = cmp.Or(p.Base.Key, q.Base.Key)
		p.Base.Flaw = cmp.Or(p.Base.Flaw, q.Base.Flaw)
		p.Base.Outdated = p.Base.Outdated || q.Base.Outdated
		if q.Index > p.Index {
			p.Replay = q.Replay
		}
	}
	p.Wanted = max(p.Wanted, q.Wanted)
	p.Mixed = max(p.Mixed, q.Mixed)
	p.Index = max(p.Index, q.Index)
	p.Since = max(p.Since, q.Since)
}

// report is what a node tells the others.
type report struct {
	// Token names an object that the node has written to its store. A node that finds the object in its own store knows
	// that both stores are the same, and only then believes the rest. It is 0 until the node has opened the archive.
	Token uint64 `json:"token"`
	progress
	First   uint64         `json:"first"` // of the entries in the node's log
	CanShip bool           `json:"can_ship"`
	CanBase bool           `json:"can_base"`
	Basing  bool           `json:"basing"`
	Parent  datadir.Parent `json:"parent,omitzero"`

	// Release 0.8.0 reports none of the following.
	Key    string       `json:"key,omitempty"`    // identifies the node's recipients
	Urgent bool         `json:"urgent,omitempty"` // a base is due at once
	State  archive.Hash `json:"state,omitzero"`   // see witnesses
	upkeep
}

// peer is the last report of another node.
type peer struct {
	report
	at      time.Duration
	foreign uint64 // a token that this node's store lacks
}

// troubles are the reasons why this node does not do its work. They are empty if there is none.
type troubles struct {
	refusal                  nodeinfo.ArchiveState // ArchiveRefused or ArchiveWaiting
	why                      string                // for the refusal
	ship, base, prune, audit string                // the last errors
	shipFull, baseFull       bool                  // the error is a lack of room
	// ship is the error of a write, so the store may still list and delete
	putFailed bool

	superseded string // see nodeinfo.Archive
}

// board holds what this node knows of the archive and of the other nodes, and divides the work among them. It is safe
// for concurrent use.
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
	b.own.Token = token
	b.own.progress = p
	b.writer = nil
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
	b.refreshDemand()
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
	b.hearUsage(b.peers[from], r)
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
	able := b.writer != nil && !b.trouble.storeDown() && s.Leader != 0
	b.refreshDemand()
	b.own.First = s.FirstIndex
	b.own.Full = b.trouble.shipFull || b.trouble.base != "" && b.trouble.baseFull
	b.own.CanShip = able && !b.trouble.shipFull && (b.own.Index == 0 || s.FirstIndex <= b.own.Index+1)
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

// hearsWriter reports whether another member has opened an archive.
func (b *board) hearsWriter() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.Token != 0 && b.isFresh(p) {
			return true
		}
	}
	return false
}

// shipsFirst reports whether this node is the one that ships without delay: the leader if it can, or else the first
// node that can.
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

// makesBase reports whether the next base is up to this node. Followers come before the leader. Among them the maker of
// the last base comes first, because the archive has most of its tables.
func (b *board) makesBase(s raftnode.Status) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.able(s, func(r report) bool { return r.Basing })) > 0 {
		return false
	}
	ids := b.able(s, func(r report) bool { return r.CanBase && (r.Urgent || !b.own.Urgent) })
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

// othersMayShip reports whether another member may be able to ship the next entry to this node's store. A silent member
// may be about to return.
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
	a := nodeinfo.Archive{
		State:     nodeinfo.ArchiveStandby,
		Index:     own.Index,
		BaseIndex: own.Base.Index,
		Gaps:      b.gaps,
		Error:     cmp.Or(t.why, t.ship, t.base, t.prune),
	}
	a.Internal.Superseded = t.superseded
	a.Bytes = own.Usage.Bytes
	a.Objects = own.Usage.Objects
	a.Shortened = own.Usage.Shortened
	if own.Usage.Oldest != 0 {
		a.OldestAt = time.UnixMilli(own.Usage.Oldest)
	}
	if id := b.shipper(s); id != b.self || b.own.CanShip {
		a.Shipper = id
	}
	if own.Base.Index != 0 {
		a.BaseAt = time.UnixMilli(own.Base.Time)
	}
	if own.Index != 0 && s.FirstIndex > own.Index+1 && !b.othersMayHave(s) {
		// It is declared when the store answers again.
		a.Gaps++
	}
	switch {
	case t.refusal != "":
		a.State = t.refusal
	case t.ship != "" || t.base != "":
		a.State = nodeinfo.ArchiveFailing
	case b.writer == nil || b.shipper(s) != b.self:
	case own.Base.Index == 0 || own.obstacle(s) != "":
		a.State = nodeinfo.ArchiveIncomplete
		a.Error = cmp.Or(own.obstacle(s), a.Error)
	default:
		a.State = nodeinfo.ArchiveShipping
		a.Error = cmp.Or(a.Error, t.audit)
	}
	return a
}
