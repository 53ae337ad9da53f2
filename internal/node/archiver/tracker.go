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

// reportTTL is for how long the report of a node counts in the division of the work.
const reportTTL = 5 * reportInterval / 2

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
	First       uint64         `json:"first"` // of the entries in the node's log
	CanShip     bool           `json:"can_ship"`
	CanBase     bool           `json:"can_base"`
	WritingBase bool           `json:"basing"`
	Parent      datadir.Parent `json:"parent,omitzero"`

	// Release 0.8.0 reports none of the following.
	Key    string       `json:"key,omitempty"`    // identifies the node's recipients
	Urgent bool         `json:"urgent,omitempty"` // a base is due at once
	State  archive.Hash `json:"state,omitzero"`   // see witnesses
	spaceReport
}

// peer is the last report of another node.
type peer struct {
	report
	at      time.Duration
	foreign uint64 // a token that this node's store lacks
}

// problems are the reasons why this node does not do its work. They are empty if there is none.
type problemSet struct {
	refusal                  nodeinfo.ArchiveState // ArchiveRefused or ArchiveWaiting
	why                      string                // for the refusal
	ship, base, prune, audit string                // the last errors
	shipFull, baseFull       bool                  // the error is a lack of room
	// ship is the error of a write, so the store may still list and delete
	putFailed bool

	superseded string // see nodeinfo.Archive
}

// tracker holds what this node knows of the archive and of the other nodes, and divides the work among them. It is safe
// for concurrent use.
type tracker struct {
	self  uint64
	clock func() time.Duration

	mu       sync.Mutex
	own      report
	writer   *archive.Writer // nil unless this node may write
	problems problemSet
	tokens   []uint64 // in this node's store
	peers    map[uint64]*peer
	gaps     int
}

func (tr *tracker) report() report {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.own
}

// state returns this node's report, writer and troubles.
func (tr *tracker) state() (report, *archive.Writer, problemSet) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.own, tr.writer, tr.problems
}

// update calls change with the lock held.
func (tr *tracker) update(change func(own *report, t *problemSet)) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	change(&tr.own, &tr.problems)
}

// open records what the store holds. With a zero token, this node forgets the archive.
func (tr *tracker) open(token uint64, p progress) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Token = token
	tr.own.progress = p
	tr.writer = nil
	tr.mergeReports()
}

// permit lets this node write.
func (tr *tracker) permit(w *archive.Writer) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.writer = w
}

// advance records progress, and counts a gap in it.
func (tr *tracker) advance(p progress) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.merge(p)
}

func (tr *tracker) merge(p progress) {
	if tr.own.Index != 0 && p.Since > tr.own.Index {
		tr.gaps++
	}
	tr.own.merge(p)
	tr.refreshDemand()
}

func (tr *tracker) mergeReports() {
	for _, id := range slices.Sorted(maps.Keys(tr.peers)) {
		if p := tr.peers[id]; tr.own.Token != 0 && tr.trusts(p) {
			tr.merge(p.progress)
		}
	}
}

func (tr *tracker) trusts(p *peer) bool { return slices.Contains(tr.tokens, p.Token) }

func (tr *tracker) hear(from uint64, r report) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.peers[from] == nil {
		tr.peers[from] = &peer{}
	}
	tr.hearUsage(tr.peers[from], r)
	tr.peers[from].report, tr.peers[from].at = r, tr.clock()
	tr.own.Parent = cmp.Or(tr.own.Parent, r.Parent)
	tr.mergeReports()
}

// unchecked returns the reported tokens that this node has yet to look for in its store.
func (tr *tracker) unchecked() (tokens []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, p := range tr.peers {
		if p.Token != 0 && p.Token != p.foreign && !tr.trusts(p) {
			tokens = append(tokens, p.Token)
		}
	}
	return tokens
}

// setTokens records the tokens in the store. sought is what unchecked had returned before the store was read.
func (tr *tracker) setTokens(found, sought []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.tokens = found
	for _, p := range tr.peers {
		if slices.Contains(sought, p.Token) && !tr.trusts(p) {
			p.foreign = p.Token
		}
	}
	tr.mergeReports()
}

// observe completes this node's report from the state of its group, and returns it.
func (tr *tracker) observe(s raftnode.Status) report {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	maps.DeleteFunc(tr.peers, func(id uint64, _ *peer) bool { return !isMember(s, id) })
	tr.refresh(s)
	return tr.own
}

func (tr *tracker) refresh(s raftnode.Status) {
	able := tr.writer != nil && !tr.problems.storeDown() && s.Leader != 0
	tr.refreshDemand()
	tr.own.First = s.FirstIndex
	tr.own.Full = tr.problems.shipFull || tr.problems.base != "" && tr.problems.baseFull
	tr.own.CanShip = able && !tr.problems.shipFull && (tr.own.Index == 0 || s.FirstIndex <= tr.own.Index+1)
	tr.own.CanBase = able && tr.problems.base == "" && tr.own.gainsFrom(s)
}

// able returns the members that use this node's store and whose current report matches, in ascending order.
func (tr *tracker) able(s raftnode.Status, match func(report) bool) (ids []uint64) {
	tr.refresh(s)
	for _, m := range s.Members {
		p := tr.peers[m.ID]
		if m.ID == tr.self && match(tr.own) || p != nil && tr.isFresh(p) && tr.trusts(p) && match(p.report) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (tr *tracker) isFresh(p *peer) bool { return tr.clock()-p.at <= reportTTL }

// sharesStore reports whether another member is known to use this node's store.
func (tr *tracker) sharesStore() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(tr.peers)), tr.trusts)
}

// hearsWriter reports whether another member has opened an archive.
func (tr *tracker) hearsWriter() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, p := range tr.peers {
		if p.Token != 0 && tr.isFresh(p) {
			return true
		}
	}
	return false
}

// shipsFirst reports whether this node is the one that ships without delay: the leader if it can, or else the first
// node that can.
func (tr *tracker) shipsFirst(s raftnode.Status) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.shipper(s) == tr.self
}

func (tr *tracker) shipper(s raftnode.Status) uint64 {
	switch ids := tr.able(s, func(r report) bool { return r.CanShip }); {
	case len(ids) == 0:
		return tr.self
	case slices.Contains(ids, s.Leader):
		return s.Leader
	default:
		return ids[0]
	}
}

// makesBase reports whether the next base is up to this node. Followers come before the leader. Among them the maker of
// the last base comes first, because the archive has most of its tables.
func (tr *tracker) makesBase(s raftnode.Status) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if len(tr.able(s, func(r report) bool { return r.WritingBase })) > 0 {
		return false
	}
	ids := tr.able(s, func(r report) bool { return r.CanBase && (r.Urgent || !tr.own.Urgent) })
	if len(ids) > 1 {
		ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == s.Leader })
	}
	if slices.Contains(ids, tr.own.Base.Node) {
		return tr.own.Base.Node == tr.self
	}
	return len(ids) == 0 || ids[0] == tr.self
}

// someoneLacks reports whether the log of another node begins after the next entry to be archived.
func (tr *tracker) someoneLacks(s raftnode.Status) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.able(s, func(r report) bool { return r.First > tr.own.Index+1 })) > 0
}

// othersMayShip reports whether another member may be able to ship the next entry to this node's store. A silent member
// may be about to return.
func (tr *tracker) othersMayShip(s raftnode.Status) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.othersMayHave(s)
}

func (tr *tracker) othersMayHave(s raftnode.Status) bool {
	return slices.ContainsFunc(s.Members, func(m raftnode.Member) bool {
		p := tr.peers[m.ID]
		return m.ID != tr.self && (p == nil || p.First <= tr.own.Index+1 && (p.Token == 0 || p.Token != p.foreign))
	})
}

// status returns the part of the status that the tracker knows.
func (tr *tracker) status(s raftnode.Status) nodeinfo.Archive {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	own, t := tr.own, tr.problems
	a := nodeinfo.Archive{
		State:     nodeinfo.ArchiveStandby,
		Index:     own.Index,
		BaseIndex: own.Base.Index,
		Gaps:      tr.gaps,
		Error:     cmp.Or(t.why, t.ship, t.base, t.prune),
	}
	a.Internal.Superseded = t.superseded
	a.Bytes = own.Usage.Bytes
	a.Objects = own.Usage.Objects
	a.Shortened = own.Usage.Shortened
	if own.Usage.Oldest != 0 {
		a.OldestAt = time.UnixMilli(own.Usage.Oldest)
	}
	if id := tr.shipper(s); id != tr.self || tr.own.CanShip {
		a.Shipper = id
	}
	if own.Base.Index != 0 {
		a.BaseAt = time.UnixMilli(own.Base.Time)
	}
	if own.Index != 0 && s.FirstIndex > own.Index+1 && !tr.othersMayHave(s) {
		// It is declared when the store answers again.
		a.Gaps++
	}
	switch {
	case t.refusal != "":
		a.State = t.refusal
	case t.ship != "" || t.base != "":
		a.State = nodeinfo.ArchiveFailing
	case tr.writer == nil || tr.shipper(s) != tr.self:
	case own.Base.Index == 0 || own.obstacle(s) != "":
		a.State = nodeinfo.ArchiveIncomplete
		a.Error = cmp.Or(own.obstacle(s), a.Error)
	default:
		a.State = nodeinfo.ArchiveShipping
		a.Error = cmp.Or(a.Error, t.audit)
	}
	return a
}
