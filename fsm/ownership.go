package fsm

import (
	"slices"
	"strconv"
	"sync/atomic"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/slotcopy"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/search/index"
)

// A shard only serves its own slots, plus slots.Home on the home shard. Every key lookup and change goes through
// CheckSlot, so no command can reach any other rows.

type (
	// Ownership indicates which slots a shard serves.
	Ownership = keyspace.Ownership
	// Size is the size of the rows of some slots.
	Size = keyspace.Size
)

var (
	// ErrMoving is the reply to a call that has waited too long for the decision about a move. As the failure of a
	// unit, it makes the request wait: see Request.Moving.
	ErrMoving = resp.NewFailure(resp.CauseSlotMigrating,
		"TRYAGAIN The slot is moving between shards; nothing was executed")
	// ErrSuspended is the reply of a shard whose ownership is suspended.
	ErrSuspended = resp.NewFailure(resp.CauseClusterDown,
		"CLUSTERDOWN This shard was restored or replaced, and serves nothing until SHARD REPAIR, "+
			"which is automatic if all shards restore themselves")

	errNonLocalKey   = resp.NewError("ERR Script attempted to access a non local key in a cluster node")
	errOtherDatabase = resp.NewFailure(resp.CauseOneDatabase, "ERR SELECT is not allowed in cluster mode")
)

// Moved returns the reply to a call that was not executed because this shard does not serve its slot. The state machine
// knows no addresses, so the reply has none. The server adds the address, or routes the call.
func Moved(slot uint16) resp.Reply {
	reply := resp.NewFailure(resp.CauseMoved, "MOVED "+strconv.Itoa(int(slot)))
	reply.Int = int64(slot)
	return reply
}

// IsMoved reports whether a reply is a redirect.
func IsMoved(reply *resp.Reply) bool { return reply.Cause == resp.CauseMoved }

// FirstMoved returns the index of the first redirect among replies, or -1.
func FirstMoved(replies []resp.Reply) int {
	for i := range replies {
		if IsMoved(&replies[i]) {
			return i
		}
	}
	return -1
}

// MovedSlot returns the slot of a reply that Moved has made.
func MovedSlot(reply *resp.Reply) (slot uint16, ok bool) {
	if !IsMoved(reply) {
		return 0, false
	}
	return uint16(reply.Int), true
}

// Ownership returns the slots of this shard, or nil if sharding is off.
func (tx *Txn) Ownership() *Ownership { return tx.ks.Ownership() }

// SetOwnership stores the slots of this shard; nil turns sharding off. If that hides or reveals rows, the caller must
// also call SetHidden.
func (tx *Txn) SetOwnership(o *Ownership) {
	if tx.mayChange() {
		tx.ks.SetOwnership(o)
		tx.noteAllRemoved() // a key may come and go while its slot is away
		tx.ks.Traps = nil
	}
}

// changeOwnership stores a changed copy of the ownership, if there is one.
func (tx *Txn) changeOwnership(change func(o *Ownership)) {
	if old := tx.Ownership(); old != nil {
		o := *old
		change(&o)
		tx.ks.SetOwnership(&o)
	}
}

// Hidden returns the size of the hidden rows.
func (tx *Txn) Hidden() Size { return tx.ks.Hidden }

// SetHidden sets the size of the hidden rows.
func (tx *Txn) SetHidden(size Size) {
	if tx.mayChange() {
		tx.ks.Hidden = size
	}
}

// UsesOtherDatabases reports whether there are keys in a database other than 0.
func (tx *Txn) UsesOtherDatabases() bool {
	return slices.ContainsFunc(tx.ks.DBs[1:Databases], func(d keyspace.Database) bool { return d.Keys != 0 })
}

// HasKeys reports whether any database of clients has keys.
func (tx *Txn) HasKeys() bool { return tx.ks.DBs[0].Keys != 0 || tx.UsesOtherDatabases() }

// CheckSlot aborts the call unless the shard currently serves slot, which may be slots.Home. A write is undone with its
// unit. Sharding must be on.
func (tx *Txn) CheckSlot(slot uint16, changes bool) {
	switch o := tx.Ownership(); {
	case o.Suspended:
		tx.refuse(ErrSuspended)
	case tx.db != 0 && o.Placement == nil: // the client has selected it before sharding was turned on
		tx.refuse(errOtherDatabase)
	case !o.Hides(slot):
		if changes && tx.mode.isReplicated() && o.Fenced.Has(slot) { // the commit of a draft waits instead
			tx.awaitMigration()
		}
	case o.Awaited.Has(slot) && tx.mode != modeBetween && tx.mode != modeDraft:
		// Only this node executes a read between writes, so that read must not postpone the writes behind it.
		tx.awaitMigration()
	case tx.InScript():
		tx.refuse(errNonLocalKey)
	default:
		tx.refuse(Moved(slot))
	}
}

// awaitMigration aborts a call, and makes its request wait for the outcome of a slot move.
func (tx *Txn) awaitMigration() {
	tx.result.awaits = true
	tx.refuse(ErrMoving)
}

// checkKey is CheckSlot for a key of the current database, whether or not sharding is on. System rows belong to no
// slot. Outside scripts, a client can only name one by declaring it as a key.
func (tx *Txn) checkKey(key []byte, changes bool) {
	if tx.Ownership() != nil && tx.mode.isCall() && tx.db < Databases && (tx.InScript() || !layout.IsSystemKey(key)) {
		tx.CheckSlot(tx.Place(tx.db, key), changes)
	}
}

// isFrozen reports whether sweeps and evictions must leave a row alone. The companion row of a hash shares the fate of
// the hash.
func (tx *Txn) isFrozen(db int, key []byte) bool {
	if tx.Ownership() == nil || db >= Databases || db != 0 && tx.ks.Placement() == nil {
		return false
	}
	if layout.IsSystemKey(key) {
		if row := tx.find(tx.ks.DBs[db].Space, layout.KeyHash(key), key); row == nil || row.Kind == datatype.System {
			return layout.IsTimesKey(key) && tx.ks.Freezes(db, layout.TimedKey(key))
		}
	}
	return tx.ks.Freezes(db, key)
}

// noteFlush prepares for the flush of the spread database, which deletes the hidden rows too, and so ends a move.
func (tx *Txn) noteFlush() {
	if tx.Ownership().InHandover() {
		tx.awaitMigration()
	}
	tx.changeOwnership(func(o *Ownership) { o.Flushed = tx.clock.now })
	tx.ks.Hidden = Size{}
}

// slotsLeft returns the slots that are served before a change of the ownership but not after it, or nil.
func slotsLeft(before, after *Ownership) (*slots.Set, slots.Departure) {
	if before == after || before == nil || after == nil {
		return nil, slots.Departure{}
	}
	left := before.Served
	if before.IsHome && !before.Placement.Covers(after.Placement) {
		left = slots.All.Set() // clients may wait for home keys that now belong to other shards
	}
	if !after.Suspended || before.Suspended {
		left = left.Without(after.Served)
	}
	d := slots.Departure{
		Placement: after.Placement,
		Home:      before.IsHome && after.Suspended && !before.Suspended,
	}
	if left.Empty() && !d.Home {
		return nil, slots.Departure{}
	}
	return &left, d
}

// ownershipGauge caches the published state's slot ownership for lock-free reads.
type ownershipGauge struct {
	current atomic.Pointer[publishedOwnership]
}

type publishedOwnership struct {
	ownership *Ownership
	replaced  chan struct{}
}

// update is called by the one goroutine that publishes.
func (g *ownershipGauge) update(o *Ownership) {
	old := g.current.Load()
	if old != nil && old.ownership == o {
		return
	}
	g.current.Store(&publishedOwnership{o, make(chan struct{})})
	if old != nil {
		close(old.replaced)
	}
}

// close wakes all waiters, now and later.
func (g *ownershipGauge) close() {
	select {
	case <-g.current.Load().replaced:
	default:
		close(g.current.Load().replaced)
	}
}

// Ownership returns the published slots of this shard, or nil if sharding is off. It takes no lock.
func (m *Machine) Ownership() *Ownership { return m.ownership.current.Load().ownership }

// OwnershipChanged returns a channel that is closed when Ownership returns another pointer, or the machine is closed.
func (m *Machine) OwnershipChanged() <-chan struct{} { return m.ownership.current.Load().replaced }

// Hidden returns the published size of the hidden rows.
func (m *Machine) Hidden() Size {
	state := m.store.RLock()
	defer m.store.RUnlock()
	return state.Keyspace.Hidden
}

// The methods below distinguish spread keys from home keys, and check whether the placement rule can be changed: see
// docs/internals/design/sharding.md#key-placement.

// Placement returns the rule of SHARD SPREAD, or nil.
func (tx *Txn) Placement() *slots.Placement { return tx.ks.Placement() }

// Place returns the slot of a key that is spread, and otherwise slots.Home. Sharding must be on.
func (tx *Txn) Place(db int, key []byte) uint16 { return tx.Ownership().Place(db, key) }

// SpeaksCluster reports whether the client knows that it talks to one shard of several.
func (tx *Txn) SpeaksCluster() bool { return tx.request.clustered }

// Refuse ends the call with an error that no script can catch. A write is undone with its unit.
func (tx *Txn) Refuse(reply resp.Reply) { tx.refuse(reply) }

// OverlappingIndexes returns the search indexes that cover keys which a placement spreads. An index counts until the
// documents that were dropped with it are deleted.
func (tx *Txn) OverlappingIndexes(p *slots.Placement) []*index.Definition {
	defer tx.Use(tx.Use(p.Database()))
	if !tx.HasIndexes() {
		return nil
	}
	overlaps := func(prefix string) bool { return p.Overlaps(tx.db, []byte(prefix)) }
	return slices.DeleteFunc(index.Stored(IndexesOf(tx)), func(d *index.Definition) bool {
		return !slices.ContainsFunc(d.Prefixes, overlaps)
	})
}

// Propose scans for an existing home key that the wider placement p would turn into a spread key. It does one log
// entry's worth of work, and a later call with the same placement resumes the scan. If done is set and found is not, no
// such key exists.
func (tx *Txn) Propose(p *slots.Placement) (found, done bool) {
	rule := tx.Ownership().Rule
	if rule.Placement.Covers(p) {
		return false, true
	}
	if !p.Equal(rule.Proposed) {
		rule.Proposed = p
		rule.Searched = 0
	}
	defer tx.Use(tx.Use(p.DB))
	tx.beginMaintenance()
	found, rule.Searched = slotcopy.FindHomeKey(slotTarget{typeStore{tx}}, p, rule.Searched)
	done = found || rule.Searched == layout.PositionEnd
	if done {
		tx.changeOwnership(withdrawProposal)
	} else {
		tx.changeOwnership(func(o *Ownership) { o.Rule = rule })
	}
	return found, done
}

func withdrawProposal(o *Ownership) {
	o.Proposed = nil
	o.Searched = 0
}

// checkProposal forces Propose to restart its scan if the scan could miss a row that is being stored.
func (tx *Txn) checkProposal(key []byte, row *Row) {
	rule := &tx.Ownership().Rule
	if rule.Proposed != nil && tx.mode.isReplicated() && row.Kind != 0 && row.Kind != datatype.System &&
		rule.Proposed.Spreads(tx.db, key) && !rule.Placement.Spreads(tx.db, key) {
		tx.changeOwnership(withdrawProposal)
	}
}
