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

// reportTTL is how long a peer's report is considered when work is assigned.
const reportTTL = 5 * reportInterval / 2

// progress describes what the archive contains.
type progress struct {
	// Index is the last archived entry. It is 0 if there is none, or if the archive has not been read yet.
	Index  uint64 `json:"index"`
	Since  uint64 `json:"since"`            // the log is contiguous after this entry, so Base must not be older
	Replay int64  `json:"replay"`           // the cost of replaying the log after Base, in bytes
	Base   base   `json:"base"`             // the newest base snapshot
	Wanted uint64 `json:"wanted,omitempty"` // a base snapshot covering this entry was requested
	Mixed  uint64 `json:"mixed,omitempty"`  // up to this entry, the nodes had different recipients
}

type base struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"` // in Unix milliseconds
	Node  uint64 `json:"node"` // the node that uploaded it
	Bytes int64  `json:"bytes"`

	Key      string `json:"key,omitempty"`      // identifies its recipients; empty if they are unknown
	Outdated bool   `json:"outdated,omitempty"` // a replacement was requested
	Flaw     string `json:"flaw,omitempty"`     // why it cannot be restored
}

func (b base) compare(other base) int {
	return cmp.Or(cmp.Compare(b.Index, other.Index), cmp.Compare(b.Time, other.Time))
}

// gainsFrom reports whether a base snapshot of a node with status s would improve the archive.
func (r *report) gainsFrom(s raftnode.Status) bool {
	if r.Urgent {
		return s.Corrupt == "" && s.Applied >= max(r.Since, r.Wanted, r.Base.Index)
	}
	return s.Corrupt == "" && s.Applied >= r.Since && s.Applied > r.Base.Index
}

// merge incorporates another node's view of the progress.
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

// report is the state that a node gossips to its peers.
type report struct {
	// Token identifies an object that the sender wrote to its object store. A receiver trusts the report only after
	// finding that object, which proves that both use the same store. It is 0 until the sender opens the archive.
	Token uint64 `json:"token"`
	progress
	First       uint64         `json:"first"` // the first index in the sender's log
	CanShip     bool           `json:"can_ship"`
	CanBase     bool           `json:"can_base"`
	WritingBase bool           `json:"basing"`
	Parent      datadir.Parent `json:"parent,omitzero"`

	Key    string       `json:"key,omitempty"`    // identifies the node's recipients
	Urgent bool         `json:"urgent,omitempty"` // a base snapshot is needed immediately
	State  archive.Hash `json:"state,omitzero"`   // see hashVerifier
	spaceReport
}

// peer is the last report of another node.
type peer struct {
	report
	at      time.Duration
	foreign uint64 // a token that was not found in this node's object store
}

// problemSet records what keeps this node from archiving. The zero value means healthy.
type problemSet struct {
	refusal                  refusal
	ship, base, prune, audit string // the last errors
	shipFull, baseFull       bool   // the error is objectstore.ErrFull
	// putFailed is set if the ship error came from an upload, in which case listing and deleting may still work.
	putFailed bool

	superseded string // see nodeinfo.Archive
}

// refusal is why a cluster must not write to the archive. It is zero if the cluster may.
type refusal struct {
	state nodeinfo.ArchiveState // ArchiveRefused or ArchiveWaiting
	why   string
	forks bool   // only a new timeline can continue the archive
	owner string // the other installation that writes the cluster's timeline, or ""
}

// tracker combines this node's view of the archive with its peers' reports, and assigns the work. All nodes apply the
// same rules to the reports, so they normally agree without further coordination. It is safe for concurrent use.
type tracker struct {
	self  uint64
	clock func() time.Duration

	mu       sync.Mutex
	own      report
	writer   *archive.Writer // nil unless this node may write
	problems problemSet
	tokens   []uint64 // the tokens found in this node's object store
	peers    map[uint64]*peer
	gaps     int
	writers  writerLog
}

func (tr *tracker) report() report {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.own
}

// state returns this node's report, writer and problems.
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

// open resets the progress to what was read from the object store. A zero token closes the archive.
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

// advance merges new progress, counting any gap that it introduces.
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
	tr.writers.account(r.Token)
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

// setTokens records the tokens found in the object store. sought is the result of unchecked from before the listing.
// Only those tokens can be declared foreign, because newer ones may have been written since.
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

// shipsFirst reports whether this node is the preferred shipper: the leader if it is able to ship, or else the first
// member that is.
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

// makesBase reports whether this node should take the next base snapshot. Followers are preferred to the leader, and
// among them the previous maker, because most of its sstables are already archived.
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

// someoneLacks reports whether any member's log no longer holds the next entry to archive.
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
		Error:     cmp.Or(t.refusal.why, t.ship, t.base, t.prune),
	}
	a.Superseded = t.superseded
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
		// Count the gap now, although it is only declared once the object store recovers.
		a.Gaps++
	}
	switch {
	case t.refusal.state != "":
		a.State = t.refusal.state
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

// A base snapshot normally becomes due through age or replay cost. The functions below request one immediately. The
// request travels in the reports, because the node that detects the need is rarely the one that takes the snapshot.

// RequestBase requests a base snapshot even if nothing has been written since the last one. done reports whether it has
// been uploaded. The request is dropped if this node has not opened the archive.
func (a *Archiver) RequestBase() (done func() bool) {
	asked := a.tracker.askForBase()
	return func() bool {
		newest := a.tracker.report().Base
		return newest.compare(asked.Base) > 0 && newest.Index >= asked.Wanted
	}
}

// askForBase requests a base snapshot covering all archived entries, and returns the current progress.
func (tr *tracker) askForBase() progress {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Base.Outdated = true
	tr.own.Wanted = tr.own.Index
	return tr.own.progress
}

// markFlawed records why a base snapshot cannot be restored. It is a no-op if a newer one exists.
func (tr *tracker) markFlawed(flawed base, why string) {
	flawed.Flaw = why
	tr.advance(progress{Base: flawed})
}

// distrustOwnBase requests a base snapshot from another node after this one has turned out to be corrupt. Matching
// state hashes do not prove that the rows in this node's earlier snapshot were intact.
func (tr *tracker) distrustOwnBase() {
	if p := tr.askForBase(); p.Base.Node == tr.self {
		tr.markFlawed(p.Base, fmt.Sprintf("node %d took the newest base snapshot, and is corrupt", tr.self))
	}
}

// refreshDemand recomputes report.Urgent. After a change of encryption recipients, the new base snapshot waits until
// all nodes use them, because any node may ship the log that follows it.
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

// needsOtherKey reports whether the newest base snapshot or the log after it may be encrypted to different recipients.
func (r *report) needsOtherKey() bool {
	return r.Base.Key != "" && r.Base.Key != r.Key || r.Base.Index < r.Mixed
}

// obstacle returns why the latest state cannot be restored from the newest base snapshot, or "".
func (r *report) obstacle(s raftnode.Status) string {
	switch {
	case r.Base.Flaw != "":
		return r.Base.Flaw
	case r.Base.Index == 0:
		return ""
	case r.Base.Index < r.Since:
		return fmt.Sprintf("the log after the newest base snapshot has a gap that ends with entry %d", r.Since)
	case r.Index != 0 && s.FirstIndex > r.Index+1:
		return fmt.Sprintf("entry %d has left the log before it was archived", r.Index+1)
	case r.needsOtherKey():
		return "a restore needs the key of other recipients, " +
			"until all nodes have the same --archive-recipient and a base snapshot has followed"
	}
	return ""
}

// usage holds the pruning node's measurements of the timeline. Other nodes copy it from that node's reports.
type usage struct {
	archive.Size
	Oldest    int64  `json:"oldest"`    // the time of the oldest base snapshot, in Unix milliseconds
	Shortened bool   `json:"shortened"` // history within Config.Keep was pruned for lack of space
	Merged    uint64 `json:"merged"`    // merging is complete up to this entry
	Outgrown  uint64 `json:"outgrown"`  // a base snapshot that must be replaced so that its log can be pruned
	Quota     int64  `json:"quota"`     // the object store's estimated quota in bytes, or 0
	// CatchingUp is set while a newly measured timeline is being pruned down to its limit. With a new limit and a
	// million segments that takes hours, so shipping continues meanwhile.
	CatchingUp bool `json:"catching_up"`
}

// spaceReport is the part of a report that concerns the size of the archive.
type spaceReport struct {
	Usage    usage        `json:"usage"`
	Written  archive.Size `json:"written"` // uploaded by the sender since startup
	Full     bool         `json:"full"`    // the sender's uploads are failing for lack of space
	CanPrune bool         `json:"can_prune"`
	Pruning  bool         `json:"pruning"`  // the node has measured Usage
	Commands int          `json:"commands"` // the number of PruneNow calls on the sender
}

func (r *report) isOutgrown() bool { return r.Base.Index != 0 && r.Usage.Outgrown == r.Base.Index }

// storeDown reports whether shipping is failing for a reason other than lack of space.
func (t problemSet) storeDown() bool { return t.ship != "" && !t.shipFull }

// wrote records an object that this node has written.
func (tr *tracker) wrote(size archive.Size) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Written = tr.own.Written.Plus(size)
	tr.own.Usage.Size = tr.own.Usage.Plus(size)
}

// hearUsage updates the archive's size from consecutive reports of a peer, which avoids listing the object store.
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
		tr.own.Pruning = false // the peer has pruned, so measure again
	}
}

// prunes reports whether this node is the pruner. The role does not follow leadership, because each new pruner must
// list the whole timeline.
func (tr *tracker) prunes(s raftnode.Status, deletes bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	ids := tr.able(s, func(r report) bool { return r.CanPrune })
	if len(ids) == 0 && !deletes { // one node still measures
		ids = tr.able(s, func(r report) bool { return r.CanShip })
	}
	return len(ids) == 0 || ids[0] == tr.self
}

// isIdleAt reports whether it is known that no member is writing a base snapshot or has written one after newest.
func (tr *tracker) isIdleAt(s raftnode.Status, newest base) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	isBusy := func(r report) bool { return r.WritingBase || r.Base.compare(newest) > 0 }
	return !isBusy(tr.own) && !slices.ContainsFunc(s.Members, func(m raftnode.Member) bool {
		p := tr.peers[m.ID]
		return m.ID != tr.self && (p == nil || !tr.isFresh(p) || isBusy(p.report))
	})
}

// isFull reports whether any node's uploads are failing for lack of space.
func (tr *tracker) isFull(s raftnode.Status) bool {
	return tr.anyone(s, func(r report) bool { return r.Full })
}

func (tr *tracker) anyone(s raftnode.Status, match func(report) bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.able(s, match)) > 0
}
