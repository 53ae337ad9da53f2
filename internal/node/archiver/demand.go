package archiver

import (
	"fmt"

	"redoubt/raftnode"
)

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
