package keyspace

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/slots"
)

// Ownership records which slots a shard serves. Spread keys in other slots are hidden from commands, counts, sweeps,
// eviction and events. A stored Ownership is immutable, so changes can be detected by comparing pointers.
type Ownership struct {
	Served  slots.Set
	Fenced  slots.Set // among Served: reads continue; writes, sweeps and evictions wait
	Awaited slots.Set // not among Served, but may be soon: all calls wait
	// Suspended means that the claims may be outdated, because the cluster was restored or recovered. No slot is
	// served, and no row changes.
	Suspended bool
	Flushed   int64  // the log time of the last FLUSHALL or FLUSHDB
	Note      []byte // the record of package shard, which the state machine only stores
	Rule
}

// Rule determines which keys are sharded by slot. It is zero until SHARD SPREAD.
type Rule struct {
	Placement *slots.Placement
	IsHome    bool `json:",omitempty"` // the shard serves slots.Home
	// Proposed is a wider placement that has been verified, up to position Searched, not to spread any existing home
	// key. Writing a home key that it would spread withdraws the proposal.
	Proposed *slots.Placement `json:",omitempty"`
	Searched uint64           `json:",omitempty"`
}

// Place is slots.Placement.Place.
func (r *Rule) Place(db int, key []byte) uint16 { return r.Placement.Place(db, key) }

// Hides reports whether the keys of a slot, or of slots.Home, are hidden. A nil Ownership hides nothing.
func (o *Ownership) Hides(slot uint16) bool {
	return o != nil && !o.Served.Has(slot) && (slot != slots.Home || !o.IsHome)
}

// Freezes reports whether the keys of a slot, or of slots.Home, must stay as they are, even if they have expired.
func (o *Ownership) Freezes(slot uint16) bool {
	return o != nil && (o.Suspended || o.Hides(slot) || o.Fenced.Has(slot))
}

// InHandover reports whether some calls must wait for the outcome of a slot move.
func (o *Ownership) InHandover() bool { return o != nil && (!o.Fenced.Empty() || !o.Awaited.Empty()) }

// Size is the size of the rows of some slots.
type Size struct {
	Rows    int64 // of keys, including expired ones that are not deleted yet
	Expires int64 // rows with an expiry time
	Bytes   int64 // their share of the data set, with their pages
}

// With adds (sign +1) or subtracts (-1) a size.
func (s Size) With(other Size, sign int64) Size {
	return Size{
		Rows:    s.Rows + sign*other.Rows,
		Expires: s.Expires + sign*other.Expires,
		Bytes:   s.Bytes + sign*other.Bytes,
	}
}

// Ownership returns the slots of this shard, or nil if sharding is off.
func (ks *State) Ownership() *Ownership { return ks.ownership }

// Placement returns the rule of SHARD SPREAD, or nil.
func (ks *State) Placement() *slots.Placement {
	if ks.ownership == nil {
		return nil
	}
	return ks.ownership.Placement
}

// Prefixes returns the placement if spread keys share their database with home keys at this shard, and otherwise nil.
func (ks *State) Prefixes() *slots.Placement {
	if p := ks.Placement(); p.HasHomeKeys(p.Database()) && ks.ownership.IsHome {
		return p
	}
	return nil
}

// SpreadDB returns the number of the database that holds the spread keys, and therefore all hidden rows.
func (ks *State) SpreadDB() int { return ks.Placement().Database() }

// Freezes reports whether a key of a client must stay as it is, even if it has expired.
func (ks *State) Freezes(db int, key []byte) bool {
	return ks.ownership != nil && ks.ownership.Freezes(ks.ownership.Place(db, key))
}

// SetOwnership stores the slots of this shard, or nil.
func (ks *State) SetOwnership(o *Ownership) {
	ks.ownership = o
	ks.ownershipSum = 0
	if o != nil {
		ks.ownershipSum = xxhash.Sum64(o.encode())
	}
}

// Visible returns how many rows of a database clients see, and how many of these have an expiry time.
func (ks *State) Visible(db int) (keys, expires int64) {
	keys, expires = ks.DBs[db].Visible()
	if db == ks.SpreadDB() {
		return keys - ks.Hidden.Rows, expires - ks.Hidden.Expires
	}
	return keys, expires
}

// shardSum returns the contribution of ownership and hidden rows to the state hash. It is 0 while sharding is off.
func (ks *State) shardSum() uint64 {
	if ks.ownership == nil {
		return 0
	}
	return layout.Mix(layout.Mix(layout.Mix(ks.ownershipSum+uint64(ks.Hidden.Rows))+uint64(ks.Hidden.Expires)) +
		uint64(ks.Hidden.Bytes))
}

// The flags of a stored ownership.
const (
	flagSuspended = 1 << iota
	flagRule
)

// encode returns the row of an ownership, which is empty for nil:
//
//	flags 1 | flushed 8 | served, fenced and awaited as text, each followed by ';' | optional rule as JSON, ';' | note
func (o *Ownership) encode() []byte {
	if o == nil {
		return nil
	}
	b := []byte{0}
	if o.Suspended {
		b[0] = flagSuspended
	}
	b = binary.BigEndian.AppendUint64(b, uint64(o.Flushed))
	b = fmt.Appendf(b, "%s;%s;%s;", o.Served, o.Fenced, o.Awaited)
	if o.Rule != (Rule{}) {
		rule, _ := json.Marshal(o.Rule) // cannot fail, and has no ';': prefixes are in base64
		b[0] |= flagRule
		b = fmt.Appendf(b, "%s;", rule)
	}
	return append(b, o.Note...)
}

// encode returns the row of a size: its three fields, 8 bytes each.
func (s Size) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, s) // cannot fail: the fields have fixed sizes
	return b
}

var errOwnership = errors.New("a meta row of the shard is damaged")

// readShard reads the ownership and the size of the hidden rows.
func (ks *State) readShard(r pebble.Reader) error {
	b, err := readMeta(r, metaHidden)
	if err != nil {
		return err
	}
	if _, err := binary.Decode(b, binary.BigEndian, &ks.Hidden); b != nil && err != nil {
		return errOwnership
	}
	if b, err = readMeta(r, metaOwnership); err != nil || len(b) == 0 {
		return err
	}
	const head = 1 + 8
	parts := bytes.SplitN(b[min(head, len(b)):], []byte{';'}, 4)
	if len(parts) != 4 {
		return errOwnership
	}
	o := &Ownership{Suspended: b[0]&flagSuspended != 0, Flushed: int64(binary.BigEndian.Uint64(b[1:])), Note: parts[3]}
	if errors.Join(o.Served.UnmarshalText(parts[0]), o.Fenced.UnmarshalText(parts[1]),
		o.Awaited.UnmarshalText(parts[2])) != nil {
		return errOwnership
	}
	if b[0]&flagRule != 0 {
		rule, note, found := bytes.Cut(o.Note, []byte{';'})
		if !found || json.Unmarshal(rule, &o.Rule) != nil {
			return errOwnership
		}
		o.Note = note
	}
	ks.SetOwnership(o)
	return nil
}
