package fsm

import "redoubt/internal/cluster/gate"

// This file collects the special cases for cluster version 1. They are needed as long as a node may execute entries
// from that version, whether beside a node of the first release or from an old log or archive.

// isUnbounded reports whether units and entries have no limits on their cost and bytes.
func (tx *Txn) isUnbounded() bool { return tx.Version() < gate.Bounds }

// skipsWalksForFree reports whether a search for expired keys costs nothing if this node knows that there are none.
// That makes the cost differ between nodes.
func (tx *Txn) skipsWalksForFree() bool { return tx.Version() < gate.EqualExpiryCost }
