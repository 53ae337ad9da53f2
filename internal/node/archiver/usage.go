package archiver

import (
	"slices"

	"redoubt/internal/archive"
	"redoubt/raftnode"
)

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
