package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
)

// A Draft cannot be committed once another client has written to a key that it has read. If that keeps happening, the
// node locks these keys while it computes the next draft: the log postpones writes to them, and the proposing
// nodes wait. Reads continue. A locked key may still expire or be evicted. That invalidates the draft only once, and so
// cannot starve it.
//
// Only one node at a time can lock keys. The lock is a row of keyspace.SystemDB, and the only system row there, so
// that the counter of such rows tells whether keys are locked. The row expires if the node dies.
//
//	'h' -> name of the owner, ownerBytes bytes | hashes of the spaces and keys, 8 bytes each, in order
var lockKey = []byte{'h'}

const (
	// ownerBytes is the length of an owner's name. An owner is identified by the name of its Draft.
	ownerBytes = 26
	// lockLease is how long keys are locked after the last Hold, in milliseconds.
	lockLease = 15_000
)

// DraftName returns the name for a Draft, under which it may also lock keys. random has at least 25 bytes. The name
// becomes the start of the value of the lock's row, and the first byte of a value is read as its form (see package
// datatype). That byte therefore lacks the bit datatype.FormTree, so that the row is not mistaken for a collection.
func DraftName(random string) []byte {
	return append([]byte{'@' &^ datatype.FormTree}, random[:ownerBytes-1]...)
}

// errLocked is the failure of a unit that has written to a locked key. No client sees it.
var errLocked = resp.NewFailure(resp.CauseKeyLocked, "ERR this key is held")

// Hold replaces the locked keys with these keys, or releases the lock if there are none. It returns false if another
// name has the lock.
func (tx *Txn) Hold(name []byte, keys []Watched) bool {
	row := tx.lockRow()
	if row != nil && !ownsLock(row, name) {
		return false
	}
	hashes := make([]uint64, len(keys))
	for i := range keys {
		hashes[i] = lockHash(tx.ks.DBs[keys[i].DB].Space, keys[i].Key)
	}
	slices.Sort(hashes)
	value := slices.Grow(slices.Clone(name), 8*len(hashes))
	for _, h := range hashes {
		value = binary.BigEndian.AppendUint64(value, h)
	}
	defer tx.Use(tx.Use(keyspace.SystemDB))
	if len(keys) > 0 {
		tx.PutShared(lockKey, Row{Kind: datatype.System, ExpireAt: tx.clock.now + lockLease, Value: value})
	} else if row != nil {
		tx.Delete(lockKey)
	}
	return true
}

// lockRow returns the row with the keys that are locked, or nil.
func (tx *Txn) lockRow() *Row {
	if !hasLock(tx.ks) {
		return nil
	}
	row := tx.find(tx.ks.DBs[keyspace.SystemDB].Space, layout.KeyHash(lockKey), lockKey)
	if row == nil || len(row.Value) < ownerBytes || tx.clock.isPast(row.ExpireAt) {
		return nil
	}
	return row
}

// ownsLock reports whether this is the name of the owner.
func ownsLock(lock *Row, name []byte) bool { return bytes.Equal(name, lock.Value[:ownerBytes]) }

func lockHash(space uint32, key []byte) uint64 {
	return layout.Mix(layout.KeyHash(key) + uint64(space)*layout.Golden)
}

// respectLock aborts the unit if it has changed a locked key. Deleting a missing or expired key is no change. The lock
// has only hashes, so a collision makes an unrelated write wait, on all nodes alike.
func (tx *Txn) respectLock(key []byte, before, after *layout.RowInfo) {
	if !hasLock(tx.ks) || tx.mode != modeApply || tx.db >= Databases {
		return
	}
	if !after.Exists && (!before.Exists || tx.clock.hasExpired(before.ExpireAt)) {
		return
	}
	row := tx.lockRow()
	if row == nil {
		return
	}
	hashes, wanted := row.Value[ownerBytes:], lockHash(tx.space(), key)
	hash := func(i int) uint64 { return binary.BigEndian.Uint64(hashes[8*i:]) }
	count := len(hashes) / 8
	if at := sort.Search(count, func(i int) bool { return hash(i) >= wanted }); at < count && hash(at) == wanted {
		tx.CutOff(errLocked)
	}
}

// hasLock reports whether the row of a lock exists. It may have expired.
func hasLock(ks *keyspace.State) bool { return ks.DBs[keyspace.SystemDB].System != 0 }

// Released returns a channel that is closed when no keys are locked.
func (m *Machine) Released() <-chan struct{} {
	m.store.RLock()
	defer m.store.RUnlock()
	return m.lock.wait()
}

// lockSignal tells waiters when locked keys are released. The lock of the store guards it.
type lockSignal struct {
	released chan struct{} // nil while no keys are locked
}

func (s *lockSignal) wait() <-chan struct{} {
	if s.released != nil {
		return s.released
	}
	closed := make(chan struct{})
	close(closed)
	return closed
}

func (s *lockSignal) update(locked bool) {
	if locked && s.released == nil {
		s.released = make(chan struct{})
	} else if !locked && s.released != nil {
		close(s.released)
		s.released = nil
	}
}
