package fsm

import (
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/slotcopy"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/search/index"
)

// This file tells spread keys from home keys, and finds out whether the rule may change: see ADR 38.

// Placement returns the rule of SHARD SPREAD, or nil.
func (in Internal) Placement() *slots.Placement { return in.tx.ks.Placement() }

// Place returns the slot of a key that is spread, and otherwise slots.Home. Sharding must be on.
func (in Internal) Place(db int, key []byte) uint16 { return in.tx.Ownership().Internal.Place(db, key) }

// SpeaksCluster reports whether the client knows that it talks to one shard of several.
func (in Internal) SpeaksCluster() bool { return in.tx.request.clustered }

// Refuse ends the call with an error that no script can catch. A write is undone with its unit.
func (in Internal) Refuse(reply resp.Reply) { in.tx.refuse(reply) }

// OverlappingIndexes returns the search indexes that cover keys which a placement spreads. An index counts until the
// documents that were dropped with it are deleted.
func (in Internal) OverlappingIndexes(p *slots.Placement) []*index.Definition {
	tx := in.tx
	defer tx.Use(tx.Use(p.Database()))
	if !tx.HasIndexes() {
		return nil
	}
	overlaps := func(prefix string) bool { return p.Overlaps(tx.db, []byte(prefix)) }
	return slices.DeleteFunc(index.Stored(IndexesOf(tx)), func(d *index.Definition) bool {
		return !slices.ContainsFunc(d.Prefixes, overlaps)
	})
}

// Propose searches for a home key that a wider placement would spread, as far as fits into a log entry. The next call
// with the same placement continues. If done is set and found is not, there is no such key now.
func (in Internal) Propose(p *slots.Placement) (found, done bool) {
	tx := in.tx
	rule := tx.Ownership().Internal
	if rule.Placement.Covers(p) {
		return false, true
	}
	if !p.Equal(rule.Proposed) {
		rule.Proposed = p
		rule.Searched = 0
	}
	defer tx.Use(tx.Use(p.DB))
	tx.beginChore()
	found, rule.Searched = slotcopy.FindHomeKey(slotTarget{typeStore{tx}}, p, rule.Searched)
	done = found || rule.Searched == layout.PositionEnd
	if done {
		tx.changeOwnership(withdrawProposal)
	} else {
		tx.changeOwnership(func(o *Ownership) { o.Internal = rule })
	}
	return found, done
}

func withdrawProposal(o *Ownership) {
	o.Internal.Proposed = nil
	o.Internal.Searched = 0
}

// checkProposal makes the search of Propose begin anew if it could miss a row that is being stored.
func (tx *Txn) checkProposal(key []byte, row *Row) {
	rule := &tx.Ownership().Internal
	if rule.Proposed != nil && tx.mode.isReplicated() && row.Kind != 0 && row.Kind != datatype.System &&
		rule.Proposed.Spreads(tx.db, key) && !rule.Placement.Spreads(tx.db, key) {
		tx.changeOwnership(withdrawProposal)
	}
}
