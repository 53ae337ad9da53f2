package archiver

import (
	"cmp"
	"fmt"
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

// A base is normally due by its age, or by the cost of the log after it. This file has the reasons for which a base is
// due at once. They are part of the reports, because the node that finds a reason is rarely the node that makes the
// base.

// RequestBase has one of the nodes make a base, even if nothing was written since the last one. done reports whether
// that base exists. The request is lost if this node has not opened the archive.
func (a *Archiver) RequestBase() (done func() bool) {
	asked := a.tracker.askForBase()
	return func() bool {
		newest := a.tracker.report().Base
		return newest.compare(asked.Base) > 0 && newest.Index >= asked.Wanted
	}
}

// askForBase makes a base due that has all archived entries, and returns the progress at that time.
func (tr *tracker) askForBase() progress {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Base.Outdated = true
	tr.own.Wanted = tr.own.Index
	return tr.own.progress
}

// markFlawed records why a base cannot be restored. It has no effect once that base has a successor.
func (tr *tracker) markFlawed(flawed base, why string) {
	flawed.Flaw = why
	tr.advance(progress{Base: flawed})
}

// distrustOwnBase has another node make a base, because this node is corrupt. Equal hashes do not prove that the rows in a base
// of this node were intact.
func (tr *tracker) distrustOwnBase() {
	if p := tr.askForBase(); p.Base.Node == tr.self {
		tr.markFlawed(p.Base, fmt.Sprintf("node %d has made the newest base, and is corrupt", tr.self))
	}
}

// refreshDemand decides whether a base is due at once. A base for new recipients waits until all nodes have them,
// because any node may ship the log after that base.
func (tr *tracker) refreshDemand() {
	own := &tr.own
	sameKey := true
	for _, p := range tr.peers {
		if !tr.isFresh(p) || !tr.trusts(p) || p.Key == own.Key {
			continue
		}
		sameKey = false
		if p.Key != "" {
			own.Mixed = own.Index
		}
	}
	own.Urgent = own.Base.Outdated || own.Base.Flaw != "" || own.Base.Index < own.Wanted ||
		sameKey && own.needsOtherKey()
}

// needsOtherKey reports whether the newest base or the log after it may have other recipients than the node.
func (r *report) needsOtherKey() bool {
	return r.Base.Key != "" && r.Base.Key != r.Key || r.Base.Index < r.Mixed
}

// obstacle returns why the newest moment cannot be restored from the newest base, or "" if no reason is known.
func (r *report) obstacle(s raftnode.Status) string {
	switch {
	case r.Base.Flaw != "":
		return r.Base.Flaw
	case r.Base.Index == 0:
		return ""
	case r.Base.Index < r.Since:
		return fmt.Sprintf("the log after the newest base has a gap that ends with entry %d", r.Since)
	case r.Index != 0 && s.FirstIndex > r.Index+1:
		return fmt.Sprintf("entry %d has left the log before it was archived", r.Index+1)
	case r.needsOtherKey():
		return "a restore needs the key of other recipients, " +
			"until all nodes have the same --archive-recipient and a base has followed"
	}
	return ""
}

// usage is what the pruning node has found out about the line. The other nodes repeat it.
type usage struct {
	archive.Size
	Oldest    int64  `json:"oldest"`    // the time of day of the oldest base, in ms
	Shortened bool   `json:"shortened"` // moments within Config.Keep were given up for lack of room
	Merged    uint64 `json:"merged"`    // no segment up to this entry is still to be merged
	Outgrown  uint64 `json:"outgrown"`  // the index of a base that needs a successor, so that its log can be given up
	Quota     int64  `json:"quota"`     // the estimated bytes that the store grants, or 0
	// CatchingUp is set while a line that was just counted is cut to its limit. That takes hours if the limit is new,
	// and the line has a million segments, so the log is shipped meanwhile.
	CatchingUp bool `json:"catching_up"`
}

// spaceReport is the part of a report that concerns the size of the archive.
type spaceReport struct {
	Usage    usage        `json:"usage"`
	Written  archive.Size `json:"written"` // by the node since its start
	Full     bool         `json:"full"`    // a write of the node fails for lack of room
	CanPrune bool         `json:"can_prune"`
	Pruning  bool         `json:"pruning"`  // the node has measured Usage
	Commands int          `json:"commands"` // how often the node has pruned on a command
}

func (r *report) isOutgrown() bool { return r.Base.Index != 0 && r.Usage.Outgrown == r.Base.Index }

// storeDown reports whether shipping fails for another reason than a lack of room.
func (t problemSet) storeDown() bool { return t.ship != "" && !t.shipFull }

// wrote records an object that this node has written.
func (tr *tracker) wrote(size archive.Size) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Written = tr.own.Written.Plus(size)
	tr.own.Usage.Size = tr.own.Usage.Plus(size)
}

// hearUsage follows the size of the archive from one report of a node to the next, which needs no request.
func (tr *tracker) hearUsage(p *peer, r report) {
	if !tr.trusts(p) || r.Token != p.Token {
		return
	}
	switch {
	case r.Pruning && !tr.own.Pruning:
		tr.own.Usage = r.Usage
	case tr.own.Pruning:
		tr.own.Usage.Size = tr.own.Usage.Plus(r.Written.Minus(p.Written))
	}
	if r.Commands != p.Commands {
		tr.own.Pruning = false // the line has to be measured again
	}
}

// prunes reports whether pruning is up to this node. The choice ignores the leader, because a new pruner lists the
// whole line.
func (tr *tracker) prunes(s raftnode.Status, deletes bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	ids := tr.able(s, func(r report) bool { return r.CanPrune })
	if len(ids) == 0 && !deletes { // one node measures for all; a node of release 0.8.0, which reports no key, cannot
		ids = tr.able(s, func(r report) bool { return r.CanShip && r.Key != "" })
	}
	return len(ids) == 0 || ids[0] == tr.self
}

// isIdleAt reports whether all members are known to write no base, and to have written none after the given one.
func (tr *tracker) isIdleAt(s raftnode.Status, newest base) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	isBusy := func(r report) bool { return r.WritingBase || r.Base.compare(newest) > 0 }
	return !isBusy(tr.own) && !slices.ContainsFunc(s.Members, func(m raftnode.Member) bool {
		p := tr.peers[m.ID]
		return m.ID != tr.self && (p == nil || !tr.isFresh(p) || isBusy(p.report))
	})
}

// isFull reports whether any node fails to write for lack of room.
func (tr *tracker) isFull(s raftnode.Status) bool {
	return tr.anyone(s, func(r report) bool { return r.Full })
}

func (tr *tracker) anyone(s raftnode.Status, match func(report) bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.able(s, match)) > 0
}
