package store

import (
	"encoding/binary"
	"errors"
	"sync/atomic"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
)

// ErrConflict is the error of a Reader that needs something that has changed since its read began.
var ErrConflict = errors.New("the state changed while a read waited for the disk")

const (
	stampSlots = 1 << 16
	// absentMax bounds the missing rows that a Reader remembers.
	absentMax = 1 << 12
)

// parking lets an attached Reader release the read lock while it waits for the engine.
//
// A reader that held the lock across a disk read would block the writer, and with it every later read. Detaching avoids
// that, but has to drain the write buffers first, which is too expensive for each cold key. A Reader therefore parks:
// it releases the lock for one engine access and then continues, optimistically, in the state in which it began. If the
// writer has published in the meantime, the Reader is behind. The invariants are:
//
//   - A Reader only returns rows as of the state in which it began, so reads remain atomic and linearizable. A row that
//     has not changed since is the same in the caches, the buffers and the engine of any later state.
//   - A row only enters the cache under the lock, and only if it has not changed since it was read.
//
// The steps are:
//
//  1. A Reader registers before it first releases the lock, and stays registered until it ends or detaches.
//  2. While any Reader is registered, Store.publish replaces the State instead of overwriting it. It also stamps each
//     changed row, dropped collection and dropped space with the log index.
//  3. A Reader that is behind checks a row's stamps before each lookup, and again after each engine access. A later
//     stamp makes it fail with ErrConflict. So does the need for an iterator or a snapshot, which would see the later
//     state. Commands treat that like any other read error, and their replies are discarded.
//  4. The caller restarts the read in the current state. The rows that it has loaded are cached by then, so it rarely
//     parks again. After a few conflicts the caller reads a snapshot instead, which cannot conflict.
//
// Stamps share the slots of a hash table, so a collision can cause a needless conflict, but never hide a real one.
type parking struct {
	readers atomic.Int32 // registered; only incremented under Store.mu
	stamps  []uint64     // log indexes; guarded by Store.mu
}

// stamp records the changes that are about to be published at a log index.
func (p *parking) stamp(changes *changeset.Set, index uint64) {
	if p.stamps == nil {
		p.stamps = make([]uint64, stampSlots)
	}
	for c := range changes.Dirty {
		p.stamps[c.ID()%stampSlots] = index
	}
	for space, collection := range changes.Dropped {
		p.stamps[rangeID(space, collection)%stampSlots] = index
	}
}

// changedAfter reports whether a row may have changed after a log index, at which the caller was already registered.
func (p *parking) changedAfter(index uint64, n *cache.Name) bool {
	if p.stamps == nil {
		return false
	}
	space := n.Space &^ layout.PageBit
	last := max(p.stamps[n.ID()%stampSlots], p.stamps[rangeID(space, 0)%stampSlots])
	if space != n.Space {
		last = max(last, p.stamps[rangeID(space, binary.BigEndian.Uint64(n.Key))%stampSlots])
	}
	return last > index
}

// rangeID identifies a collection, or a whole space if collection is 0.
func rangeID(space uint32, collection uint64) uint64 { return layout.Mix(cache.ID(space, collection)) }

// isAttached reports whether the Reader holds the read lock.
func (r *Reader) isAttached() bool { return !r.isWriter && r.snapshot == nil }

// Park calls wait without holding the read lock. The Reader may be behind afterwards.
func (r *Reader) Park(wait func()) {
	if !r.isAttached() {
		wait()
		return
	}
	s := r.store
	if !r.registered {
		r.registered = true
		s.parking.readers.Add(1)
		s.entered.Add(1)
	}
	s.mu.RUnlock()
	defer func() {
		s.mu.RLock()
		if s.closed {
			r.Fail(ErrClosed)
		}
	}()
	wait()
}

// unregister undoes the registration of the first Park, if any.
func (r *Reader) unregister() {
	if r.registered {
		r.registered = false
		r.absent = nil
		r.store.parking.readers.Add(-1)
		r.store.Leave()
	}
}

// Behind reports whether the published state may be later than the one that the Reader sees.
func (r *Reader) Behind() bool { return r.snapshot != nil || r.isOvertaken() }

// isOvertaken reports whether the writer has published while an attached Reader was parked.
func (r *Reader) isOvertaken() bool { return r.registered && r.state != r.store.state }

// hasChanged reports whether a row may have changed while an attached Reader was parked.
func (r *Reader) hasChanged(n *cache.Name) bool {
	return r.isOvertaken() && r.store.parking.changedAfter(r.state.Applied.Index, n)
}

// Validate reports whether the store still has a row as the Reader sees it. If not, the Reader fails with ErrConflict.
func (r *Reader) Validate(space uint32, hash uint64, key []byte) bool {
	if r.registered && r.hasChanged(&cache.Name{Space: space, Hash: hash, Key: key}) {
		r.Fail(ErrConflict)
		return false
	}
	return true
}

// Restart lets a Reader that has failed with ErrConflict begin again, and returns the current state.
func (r *Reader) Restart() *State {
	r.reset()
	if r.store.closed {
		r.Fail(ErrClosed)
	}
	if r.absent == nil {
		r.absent = map[absentRow]uint64{}
	}
	r.state = r.store.state
	return r.state
}

// The cache does not hold missing rows, so a read of some missing keys and a busy one would park and conflict on every
// try. After its first conflict, a Reader therefore remembers each missing row with the log index at which it was
// missing.
type absentRow struct {
	space uint32
	key   string
}

func (r *Reader) noteAbsent(n *cache.Name) {
	if r.absent != nil && len(r.absent) < absentMax && len(n.Key) <= layout.KeyBytesMax {
		r.absent[absentRow{n.Space, string(n.Key)}] = r.state.Applied.Index
	}
}

func (r *Reader) isAbsent(n *cache.Name) bool {
	index, found := r.absent[absentRow{n.Space, string(n.Key)}]
	return found && !r.store.parking.changedAfter(index, n)
}
