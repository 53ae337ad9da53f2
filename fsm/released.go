package fsm

import (
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/datatype"
)

// Redoubt no longer uses the names in this file. They remain for API compatibility.

// Unfinished is the kind of the rows that the state machine keeps for itself, such as the pieces of a Draft.
//
// Deprecated: Commands never see such rows.
const Unfinished = datatype.System

// AppendTransaction is AppendRequest for calls that are one unit. All nodes must be at cluster version 2.
//
// Deprecated: Use SplitRequest with together set.
func AppendTransaction(dst []byte, req *Request) []byte {
	return payload.Append(dst, req.content(), true)
}

// Expires returns how many of the keys that Count counts have an expiry time.
//
// Deprecated: Use Stored, which includes expired keys that are not yet deleted.
func (tx *Txn) Expires(db int) int64 {
	defer tx.Use(tx.Use(db))
	dropped := tx.droppedForCounts()
	until := tx.ExpiredUntil()
	if dropped.Len() > 0 {
		until = layout.MaxExpiry
	}
	_, expires := tx.ks.Visible(db)
	return expires - tx.countExpiring(until, func(key []byte, at int64) bool {
		return tx.visibilityOfKey(key, at, dropped) != visible
	})
}

// EndTurn lets the next large read begin.
//
// Deprecated: The machine does that itself when a call ends.
func (tx *Txn) EndTurn() { tx.releaseLargeRead() }
