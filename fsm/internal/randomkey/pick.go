// Package randomkey picks a key from a database with nearly uniform probability.
//
// Keys are evenly distributed within a slot, but not across slots: all keys with the same {tag} share a slot, and a
// shard may own only some slots. A key is therefore picked in two steps: first a slot, weighted by its key count, and
// then a random hash position within that slot.
package randomkey

import (
	"bytes"
	"slices"
	"sync/atomic"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

const (
	// A census distributes censusKeysShared reads over the slots in proportion to their keys, but reads at least
	// censusKeysMin and at most censusKeysMax keys of a slot. It estimates the rest from the hash of the last key.
	censusKeysMin, censusKeysMax, censusKeysShared = 8, 1024, 1 << 16
	// censusBytesMax limits the bytes that a census reads. Any remaining slots are weighted equally.
	censusBytesMax = 256 << 20
	// A census is reused until 1/censusPart of the keys may have changed.
	censusPart = 8
	// randomSteps is the number of keys after a random position among which one is chosen. Always taking the first
	// would favour keys that follow a large gap.
	randomSteps = 32
	// randomDraws limits the attempts when draws hit expired keys or empty slots.
	randomDraws = 16
	// In a database with at least windowFrom keys, a window spans windowKeys keys. Its width may deviate by
	// 1/windowTolerance (about three standard deviations) from that expected of uniformly distributed keys.
	windowKeys, windowFrom, windowTolerance = 512, 1 << 14, 8
)

// census holds the estimated number of keys in each slot of a space.
type census struct {
	of      keyspace.Database // at the time of the census
	version uint64            // Picker.Version at that time
	owner   *keyspace.Ownership
	slots   []uint16 // that have keys
	sums    []uint64 // of the keys up to and including each of them
}

// isValidFor reports whether the census is still good for the database of a picker.
func (c *census) isValidFor(p *Picker) bool {
	d, version := &p.Database, p.Version
	if c == nil || c.of.Space != d.Space ||
		c.owner != p.Ownership && (c.owner == nil || p.Ownership == nil || c.owner.Served != p.Ownership.Served) {
		return false
	}
	changes := max(version, c.version) - min(version, c.version) + uint64(max(d.Keys-c.of.Keys, c.of.Keys-d.Keys))
	return c.of == *d || changes <= uint64(c.of.Keys)/censusPart
}

func (c *census) total() uint64 {
	if len(c.sums) == 0 {
		return 0
	}
	return c.sums[len(c.sums)-1]
}

func (c *census) add(slot, keys uint64) {
	c.slots = append(c.slots, uint16(slot))
	c.sums = append(c.sums, c.total()+keys)
}

// draw chooses a slot by a random number, and returns it with its number of keys.
func (c *census) draw(r uint64) (slot, keys uint64) {
	i, _ := slices.BinarySearch(c.sums, r%c.total()+1)
	keys = c.sums[i]
	if i > 0 {
		keys -= c.sums[i-1]
	}
	return uint64(c.slots[i]), keys
}

// takeCensus counts the keys in small slots, and estimates the count for larger ones.
func (p *Picker) takeCensus() *census {
	c := &census{of: p.Database, version: p.Version, owner: p.Ownership}
	all := uint64(c.of.Keys)
	// seen counts the keys of slot
	slot := uint64(0)
	seen := uint64(0)
	read := 0
	for ok := p.Iter.First(); ok && !p.Iter.Failed(); {
		position, size := p.Iter.Position()
		if position>>layout.HashBits != slot && seen > 0 {
			c.add(slot, seen)
			seen = 0
		}
		slot = position >> layout.HashBits
		seen++
		read += size
		estimate := max(min((seen-1)<<layout.HashBits/(position&layout.HashMask+1), all), seen)
		if seen < min(max(estimate*censusKeysShared/all, censusKeysMin), censusKeysMax) && read < censusBytesMax {
			ok = p.Iter.Next()
			continue
		}
		c.add(slot, estimate)
		slot, seen = slot+1, 0
		if read >= censusBytesMax {
			for left := all - min(c.total(), all); slot < layout.Slots; slot++ {
				keys := left / (layout.Slots - slot)
				c.add(slot, keys)
				left -= keys
			}
		}
		ok = p.Iter.SeekGE(layout.AppendRowKey(nil, c.of.Space, slot<<layout.HashBits, nil))
	}
	if seen > 0 {
		c.add(slot, seen)
	}
	return c
}

// drawKey returns a random key of a random slot, or nil if that key has expired or the slot is empty.
func (p *Picker) drawKey(c *census, r uint64) []byte {
	slot, keys := c.draw(r)
	isInSlot := func(valid bool) bool {
		if !valid {
			return false
		}
		position, _ := p.Iter.Position()
		return position>>layout.HashBits == slot && !p.Iter.Failed()
	}
	seek := func(hash uint64) bool {
		return isInSlot(p.Iter.SeekGE(layout.AppendRowKey(nil, c.of.Space, slot<<layout.HashBits|hash, nil)))
	}
	ok := seek(layout.Mix(r)&layout.HashMask) || seek(0)
	for steps := layout.Mix(r+1) % min(keys, randomSteps); ok && steps > 0; steps-- {
		ok = isInSlot(p.Iter.Next()) || seek(0)
	}
	if !ok {
		return nil
	}
	if _, key, _, live := p.Iter.Row(); live {
		return bytes.Clone(key)
	}
	return nil
}

const (
	// nearSteps is randomSteps for Near.
	nearSteps = 16
	// nearRows is the number of rows after which Near settles for any visible key. If nearly all rows are invisible,
	// each further step could read the whole database.
	nearRows = 1024
)

// Near returns a key near a random position, however many have expired. Keys in crowded slots are less likely than
// others.
func (p *Picker) Near(r uint64) []byte {
	space := p.Database.Space
	// First choose a slot, then a hash in that slot. Keys that share a {tag} share a slot, and a random position
	// among all slots would nearly always find the first of them.
	slot := r >> (64 - layout.SlotBits) << layout.HashBits
	ok := p.Iter.SeekGE(layout.AppendRowKey(nil, space, slot, nil)) || p.Iter.First()
	if ok {
		position, _, _, _ := p.Iter.Row()
		slot = position &^ layout.HashMask
		ok = p.Iter.SeekGE(layout.AppendRowKey(nil, space, slot|r&layout.HashMask, nil)) || p.Iter.First()
	}
	// Take a few steps, because the key after a large gap would be chosen too often.
	steps := layout.Mix(r) % nearSteps
	var last []byte
	rows := 0
	for wraps := uint64(0); !p.Iter.Failed(); ok = p.Iter.Next() {
		if !ok {
			if wraps > nearSteps || !p.Iter.First() {
				return nil
			}
			wraps++
		}
		if _, key, _, live := p.Iter.Row(); live {
			if steps == 0 {
				return bytes.Clone(key)
			}
			steps--
			last = bytes.Clone(key)
		}
		rows++
		if p.Settles && last != nil && rows >= nearRows {
			return last
		}
	}
	return nil
}

// Picker picks keys of one database.
type Picker struct {
	Iter     Iterator          // over the rows of the database
	Database keyspace.Database // a copy, because a long read releases the state's lock while it iterates
	Version  uint64            // the highest version of a row in the keyspace
	// Ownership identifies the slots that Iter and Database cover. nil means all slots.
	Ownership *keyspace.Ownership
	// Settles enables nearRows. That changes results and costs, so a logged call needs a gate for it.
	Settles bool
}

// Iterator iterates over rows in the engine's order.
type Iterator interface {
	First() bool
	Next() bool
	SeekGE(key []byte) bool
	// Position returns the position and the stored size of the current row, without decoding the row.
	Position() (position uint64, size int)
	// Row decodes the current row. live is false if clients cannot see the key.
	Row() (position uint64, key []byte, row datatype.Row, live bool)
	// Failed reports whether there was an error.
	Failed() bool
}

// Pick returns a key that depends on the random number r, or nil if there is none. It reuses the census in last if that
// is recent enough, and stores a new one there otherwise.
func (p *Picker) Pick(last *Cached, r uint64) []byte {
	c := last.census.Load()
	if !c.isValidFor(p) {
		c = p.takeCensus()
		if !p.Iter.Failed() {
			last.census.Store(c)
		}
	}
	for i := 0; i < randomDraws && c.total() > 0 && !p.Iter.Failed(); i++ {
		r = layout.Mix(r + layout.Golden)
		if key := p.drawKey(c, r); key != nil {
			return key
		}
	}
	return p.Near(r)
}

// PickInLog is Pick for a call that cannot use the census of an earlier call. In a large database it draws from windows
// until they have cost as much as a census, so that a few draws do not read the whole database.
func (p *Picker) PickInLog(last *Cached, r uint64) []byte {
	if p.Database.Keys >= windowFrom && last.windows < censusKeysShared/windowKeys && last.census.Load() == nil {
		last.windows++
		if key := p.drawFromWindow(r); key != nil {
			return key
		}
	}
	return p.Pick(last, r)
}

// drawFromWindow picks one of the keys that follow a random position. This is only unbiased if keys are distributed
// uniformly over the slots, so it returns nil if the window's width suggests otherwise, or if the key has expired.
func (p *Picker) drawFromWindow(r uint64) (key []byte) {
	from := r % layout.PositionEnd
	chosen := layout.Mix(r) % windowKeys
	last := uint64(0)
	ok := p.Iter.SeekGE(layout.AppendRowKey(nil, p.Database.Space, from, nil))
	for i := range uint64(windowKeys) {
		if !ok && !p.Iter.First() {
			return nil
		}
		last, _ = p.Iter.Position()
		if i == chosen {
			if _, name, _, live := p.Iter.Row(); live {
				key = bytes.Clone(name)
			}
		}
		ok = p.Iter.Next()
	}
	width := (last - from) % layout.PositionEnd
	even := layout.PositionEnd / uint64(p.Database.Keys) * windowKeys
	if max(width, even)-min(width, even) > even/windowTolerance {
		return nil
	}
	return key
}

// Cached holds the last census of one database.
type Cached struct {
	census  atomic.Pointer[census]
	windows int // that the call has read: see PickInLog
}

// Censuses holds the last censuses of all databases.
type Censuses struct {
	reads, writes [keyspace.AllDatabases]Cached
	call          [2]uint64 // identifies the call that has taken the censuses in writes
}

// ForRead returns the census that all reads of a database share.
func (c *Censuses) ForRead(db int) *Cached { return &c.reads[db] }

// ForWrite returns the census for a logged call, identified by its entry index and its number within the entry. The
// call must produce the same result on every node, so it cannot reuse a census taken by any other call.
func (c *Censuses) ForWrite(db int, index, number uint64) *Cached {
	if call := [2]uint64{index, number}; call != c.call {
		c.call = call
		for i := range c.writes {
			c.writes[i].census.Store(nil)
			c.writes[i].windows = 0
		}
	}
	return &c.writes[db]
}
