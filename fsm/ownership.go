package fsm

import "redoubt/internal/slots"

// Ownership says which slots a shard serves. Rows of the other slots are hidden from commands, counts, sweeps, eviction
// and events. An Ownership is immutable once it has been stored, so a change of it is a change of the pointer.
type Ownership struct {
	Served  slots.Set
	Fenced  slots.Set // among Served: reads continue; writes, sweeps and evictions wait
	Awaited slots.Set // not among Served, but may be soon: all calls wait
	// Suspended means that the claims may be outdated, because the cluster was restored or recovered (Entry.Succeeds). No
	// slot is served, and no row changes.
	Suspended bool
	Flushed   int64  // the log time of the last FLUSHALL or FLUSHDB; set by Txn.FlushDB
	Note      []byte // the record of package shard, which the state machine only stores
}

// Size is the size of the rows of some slots.
type Size struct {
	Rows    int64 // of keys, including expired ones that are not deleted yet
	Expires int64 // rows with an expiry time
	Bytes   int64 // their share of the data set, with their pages
}

// Ownership returns the slots of this shard, or nil if sharding is off.
func (tx *Txn) Ownership() *Ownership { panic("OWN") }

// SetOwnership stores the slots of this shard; nil turns sharding off. If that hides or reveals rows, the caller must
// also call SetHidden.
func (tx *Txn) SetOwnership(*Ownership) { panic("OWN") }

// Hidden returns the size of the hidden rows. Storing and deleting such rows keeps it current.
func (tx *Txn) Hidden() Size { panic("OWN") }

// SetHidden sets the size of the hidden rows after a change of the served slots.
func (tx *Txn) SetHidden(Size) { panic("OWN") }

// UsesOtherDatabases reports whether there are keys in a database other than 0.
func (tx *Txn) UsesOtherDatabases() bool { panic("OWN") }

// HasKeys reports whether any database of clients has keys.
func (tx *Txn) HasKeys() bool { panic("OWN") }

// HasRoomFor reports whether the data set may grow by so many bytes: it stays within maxmemory, or keys can be evicted.
func (tx *Txn) HasRoomFor(int64) bool { panic("OWN") }

// Ownership returns the published slots of this shard, or nil if sharding is off. It takes no lock.
func (m *Machine) Ownership() *Ownership { return nil }

// Hidden returns the published size of the hidden rows.
func (m *Machine) Hidden() Size { return Size{} }

// OwnershipChanged returns a channel that is closed when Ownership returns another pointer, or the machine is closed.
func (m *Machine) OwnershipChanged() <-chan struct{} { return nil }
