package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"redoubt/fsm/internal/btree"
)

// The expiry times of a hash's fields. A hash with formTimes has them
//
//   - packed in its row: the number of times, and the times, 8 bytes each, come before the fields. Those that expire are
//     the first ones, in the order of their times, as in Redis.
//   - in pages: the second tree has two entries for each field that expires. One finds the time of a field, and the other
//     ones, which come after all of these, have the fields in the order of their times. The row has the first time.
//
// To find the hashes whose fields have expired, each has another row, which expires with its first field. Like that of a
// Draft it is Unfinished, so clients do not see it. swapRow keeps it up to date.

// timesPrefix begins the keys of these rows. The key of the hash follows.
const timesPrefix = "\x00redoubt: fields of "

func timesKey(key []byte) []byte { return append([]byte(timesPrefix), key...) }

// isTimes reports whether a key that a sweep has found has the row that says when the first field of a hash expires. If
// the sweep has deleted the hash as a whole, that row is gone, too.
func (tx *Txn) isTimes(key []byte) bool {
	if !bytes.HasPrefix(key, []byte(timesPrefix)) {
		return false
	}
	row := tx.find(tx.space(), keyHash(key), key)
	return row == nil || row.Kind == Unfinished
}

// isInternal reports whether clients do not see the row of a key.
func isInternal(key []byte) bool {
	return bytes.HasPrefix(key, []byte(draftPrefix)) || bytes.HasPrefix(key, []byte(timesPrefix))
}

const (
	timeBytes = 8
	// The first byte of an entry in the tree of times.
	timeByField = 'f' // then the treeField; the value is the time
	fieldByTime = 't' // then the time and the name
)

func appendTime(dst []byte, at int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(at)) }

func timeAt(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }

func timeByFieldKey(field []byte) []byte { return append([]byte{timeByField}, treeField(field)...) }

func fieldByTimeKey(at int64, field []byte) []byte {
	return append(appendTime([]byte{fieldByTime}, at), field...)
}

// hasTimes reports whether fields of a hash expire, or did so.
func (r *Row) hasTimes() bool { return r.Kind == Hash && len(r.Value) > 0 && r.Value[0]&formTimes != 0 }

// packedTimes returns the times before the fields of a packed hash, and the size of all that is there.
func packedTimes(value []byte) (times []byte, size int) {
	if len(value) == 0 || value[0]&formTimes == 0 {
		return nil, 0
	}
	n, head := binary.Uvarint(value[1:])
	if head <= 0 || n > uint64(len(value)-1-head)/timeBytes {
		return nil, len(value) - 1
	}
	size = head + int(n)*timeBytes
	return value[1+head : 1+size], size
}

// fieldsDue returns when the first field of a hash expires, or 0.
func (r *Row) fieldsDue() int64 {
	if !r.hasTimes() {
		return 0
	}
	times, _ := packedTimes(r.Value)
	if r.collectionID() != 0 {
		times = r.Value[collectionHead:]
	}
	if len(times) < timeBytes {
		return 0
	}
	return timeAt(times)
}

// listTimes notes when the first field of a hash expires. Both times may be 0.
func (tx *Txn) listTimes(key []byte, before, after int64) {
	if before == after || tx.draft != nil {
		return
	}
	row := Row{}
	if after != 0 {
		row = Row{Kind: Unfinished, ExpireAt: after}
	}
	tx.storeTimes(timesKey(key), row)
}

// storeTimes is swapRow for a row that no client sees.
func (tx *Txn) storeTimes(key []byte, row Row) {
	if present := tx.find(tx.space(), keyHash(key), key); present != nil && present.Kind != Unfinished {
		return // a client has chosen this name: the fields that have expired stay until the hash changes
	}
	before, after := tx.storeRow(tx.space(), keyHash(key), key, row)
	tx.costStore(0, after.bytes-before.bytes)
	tx.ks.dbs[tx.db].count(before, -1)
	tx.ks.dbs[tx.db].count(after, +1)
}

func (h *HashValue) openTimes(row *Row) {
	h.timed = true
	if h.trees != nil {
		h.next = row.fieldsDue()
		return
	}
	times, _ := packedTimes(row.Value)
	for ; len(times) > 0; times = times[timeBytes:] {
		h.times = append(h.times, timeAt(times))
	}
}

// timesTree is the tree of times of a hash in pages.
func (h *HashValue) timesTree() *btree.Tree { return &h.trees.tree[1] }

// expired returns how many fields have expired. They are still there, but nobody sees them.
func (h *HashValue) expired() int64 {
	if !h.timed {
		return 0
	}
	now := h.tx.ExpiredUntil()
	if h.trees == nil {
		n := sort.Search(len(h.times), func(i int) bool { return h.times[i] > now })
		if n > 0 {
			h.tx.isPast(h.times[n-1])
		}
		return int64(n)
	}
	if h.next == 0 || h.next > now {
		return 0
	}
	var c btree.Cursor
	h.timesTree().Seek(&c, fieldByTimeKey(now+1, nil))
	n := int64(c.Rank() - h.timesTree().Count/2)
	if n > 0 && c.Back() {
		h.tx.isPast(timeAt(c.Key()[1:]))
	}
	return n
}

// isExpired reports whether a field that is still there has expired.
func (h *HashValue) isExpired(field []byte) bool {
	if !h.timed || h.trees != nil && (h.next == 0 || h.next > h.tx.now) {
		return false
	}
	at := h.timeOf(field)
	return at != 0 && h.tx.isPast(at)
}

// timeOf returns the time of a field that may have expired, or 0.
func (h *HashValue) timeOf(field []byte) int64 {
	switch {
	case !h.timed:
		return 0
	case h.trees == nil:
		if i := h.timedIndex(field); i >= 0 {
			return h.times[i]
		}
		return 0
	}
	var c btree.Cursor
	if !h.timesTree().Seek(&c, timeByFieldKey(field)) {
		return 0
	}
	return h.treeTime(&c)
}

func (h *HashValue) treeTime(c *btree.Cursor) int64 {
	value := c.Value()
	if len(value) != timeBytes {
		h.tx.Fail(errCollection)
		return 0
	}
	return timeAt(value)
}

// timedIndex returns the place of a packed field among those that expire, or -1.
func (h *HashValue) timedIndex(field []byte) int {
	i := 0
	for _, kv := range packedEntries(h.packed) {
		if i == len(h.times) {
			break
		}
		if bytes.Equal(kv[0], field) {
			return i
		}
		i++
	}
	return -1
}

// seeksPerPass: to go through all fields costs about as much as to look for one in so many.
const seeksPerPass = 16

// expiredRanks returns the ranks that the expired fields have among all, ascending.
func (h *HashValue) expiredRanks() []int64 {
	n := h.expired()
	if n == 0 {
		return nil
	}
	ranks := make([]int64, 0, n)
	if h.trees == nil {
		for i := range n {
			ranks = append(ranks, i)
		}
		return ranks
	}
	if n > int64(h.count)/seeksPerPass {
		rank, isExpired := int64(0), h.expiredInOrder()
		h.dict.From(0, func(field, _ []byte) bool {
			if isExpired(field) {
				ranks = append(ranks, rank)
			}
			rank++
			return true
		})
		return ranks
	}
	h.byTime(n, func(field []byte, _ int64) {
		var c btree.Cursor
		h.tree().Seek(&c, treeField(field))
		ranks = append(ranks, int64(c.Rank()))
	})
	slices.Sort(ranks)
	return ranks
}

// expiredInOrder returns isExpired for fields of a hash in pages that come in the order of All.
func (h *HashValue) expiredInOrder() func(field []byte) bool {
	var c btree.Cursor
	begun := false
	return func(field []byte) bool {
		key, found := timeByFieldKey(field), false
		if begun {
			found = c.Advance(key)
		} else {
			found, begun = h.timesTree().Seek(&c, key), true
		}
		return found && h.tx.isPast(h.treeTime(&c))
	}
}

// byTime calls fn with the first n fields that expire of a hash in pages.
func (h *HashValue) byTime(n int64, fn func(field []byte, at int64)) {
	var c btree.Cursor
	for h.timesTree().SeekRank(&c, h.timesTree().Count/2); n > 0 && c.Valid(); n-- {
		key := c.Key()
		fn(key[1+timeBytes:], timeAt(key[1:]))
		c.Forward()
	}
}

// Expires reports whether some field expires. If Redis would keep the hash in a listpack, it stays so afterwards.
func (h *HashValue) Expires() bool { return h.timed }

// FirstExpiry returns when the first field expires that has not, or 0.
func (h *HashValue) FirstExpiry() (at int64) {
	expired := h.expired()
	switch {
	case !h.timed:
	case h.trees != nil:
		h.byTime(expired+1, func(_ []byte, t int64) {
			if expired--; expired < 0 {
				at = t
			}
		})
	case expired < int64(len(h.times)):
		at = h.times[expired]
	}
	return at
}

// Expiry returns when a field expires, or 0, and whether the field exists.
func (h *HashValue) Expiry(field []byte) (at int64, found bool) {
	if _, found = h.Get(field); !found {
		return 0, false
	}
	return h.timeOf(field), true
}

// SetExpiry changes when a field expires. 0 stands for never. It does nothing without such a field.
func (h *HashValue) SetExpiry(field []byte, at int64) {
	if at == 0 && !h.timed {
		return
	}
	if h.trees != nil {
		h.setTreeTime(field, at)
	} else {
		h.setPackedTime(field, at)
	}
}

// setPackedTime moves a packed field to where it belongs in the order of times.
func (h *HashValue) setPackedTime(field []byte, at int64) {
	place, _, found := h.find(field)
	old := h.timedIndex(field)
	if !found || at == 0 && old < 0 {
		return
	}
	h.tx.AddByteCost(2 * int64(len(h.packed))) // both copies below
	if old >= 0 {
		h.times = slices.Delete(h.times, old, old+1)
	}
	entry := h.packed[place[0]:place[1]]
	others := slices.Concat(h.packed[:place[0]], h.packed[place[1]:])
	to := len(others)
	if at != 0 {
		i, _ := slices.BinarySearch(h.times, at)
		h.times = slices.Insert(h.times, i, at)
		for place := range packedEntries(others) {
			if i == 0 {
				to = place[0]
				break
			}
			i--
		}
	}
	h.packed = slices.Concat(others[:to], entry, others[to:])
	h.timed, h.dirty = true, true
}

func (h *HashValue) setTreeTime(field []byte, at int64) {
	var c btree.Cursor
	if !h.tree().Seek(&c, treeField(field)) {
		return
	}
	t, key, old := h.timesTree(), timeByFieldKey(field), int64(0)
	if t.Seek(&c, key) {
		old = h.treeTime(&c)
	}
	switch {
	case old == at:
		return
	case old == 0:
		c.Insert(key, appendTime(nil, at))
	case at == 0:
		c.Remove()
	default:
		c.Set(appendTime(nil, at))
	}
	if old != 0 {
		if !t.Seek(&c, fieldByTimeKey(old, field)) {
			h.tx.Fail(errCollection)
			return
		}
		c.Remove()
	}
	if at != 0 {
		key = fieldByTimeKey(at, field)
		t.Seek(&c, key)
		c.Insert(key, nil)
		if h.next == 0 || at < h.next {
			h.next = at
		}
	}
	h.timed, h.dirty = true, true
}

// HashField is a field with its value and expiry time, which is 0 if it does not expire.
type HashField struct {
	Name, Value []byte
	ExpireAt    int64
}

// hashFieldBytes is the size of a HashField.
const hashFieldBytes = 56

// FillExpiring is Fill with fields that may expire. Their names must be different.
func (h *HashValue) FillExpiring(fields iter.Seq[HashField]) {
	var all []HashField
	for f := range fields {
		all = append(all, f)
		h.tx.boundTaken(int64(len(all)) * hashFieldBytes)
	}
	slices.SortStableFunc(all, func(a, b HashField) int {
		return cmp.Compare(uint64(a.ExpireAt-1), uint64(b.ExpireAt-1)) // 0 is the latest time
	})
	timed := 0
	h.Fill(func(yield func(field, value []byte) bool) {
		for _, f := range all {
			if f.ExpireAt != 0 {
				timed++
			}
			if !yield(f.Name, f.Value) {
				return
			}
		}
	})
	h.timed = true
	if h.trees != nil {
		h.buildTimes(all[:timed])
		return
	}
	for _, f := range all[:timed] {
		h.times = append(h.times, f.ExpireAt)
	}
}

// timesToTree takes over the times of what were the packed fields.
func (h *HashValue) timesToTree(packed []byte) {
	fields := make([]HashField, 0, len(h.times))
	for _, kv := range packedEntries(packed) {
		if len(fields) == len(h.times) {
			break
		}
		fields = append(fields, HashField{Name: kv[0], ExpireAt: h.times[len(fields)]})
	}
	h.times = nil
	h.buildTimes(fields)
}

// buildTimes stores the tree of times. It changes the order of the fields, all of which expire.
func (h *HashValue) buildTimes(fields []HashField) {
	if len(fields) == 0 {
		return
	}
	all := make([]hashedName, len(fields))
	for i := range fields {
		all[i] = hashedName{keyHash(fields[i].Name), i}
	}
	all = sortByHash(all, func(at int) []byte { return fields[at].Name })
	b, key := h.timesTree().Build(), []byte{timeByField}
	for _, f := range all {
		key = f.field(key[:1], fields[f.at].Name)
		b.Add(key, appendTime(nil, fields[f.at].ExpireAt))
	}
	slices.SortFunc(fields, func(a, b HashField) int {
		return cmp.Or(cmp.Compare(a.ExpireAt, b.ExpireAt), bytes.Compare(a.Name, b.Name))
	})
	for _, f := range fields {
		b.Add(fieldByTimeKey(f.ExpireAt, f.Name), nil)
	}
	b.End()
	h.next = fields[0].ExpireAt
}

// Expiring iterates over all fields with their times. It reads each page once.
func (h *HashValue) Expiring() iter.Seq[HashField] {
	return func(yield func(HashField) bool) {
		var c btree.Cursor
		if h.trees != nil && h.timed {
			h.timesTree().SeekRank(&c, 0)
		}
		i := h.expired()
		h.All(func(field, value []byte) bool {
			f := HashField{Name: field, Value: value}
			switch {
			case h.trees == nil:
				if i < int64(len(h.times)) {
					f.ExpireAt = h.times[i]
				}
				i++
			case h.timed && c.Advance(timeByFieldKey(field)):
				f.ExpireAt = h.treeTime(&c)
			}
			return yield(f)
		})
	}
}

// keepTimes prepares Save: it gives the row what it needs to know of the times.
func (h *HashValue) keepTimes() {
	if h.trees == nil {
		if h.timed = len(h.times) > 0 || !h.large; h.timed {
			h.head = binary.AppendUvarint(nil, uint64(len(h.times)))
			for _, at := range h.times {
				h.head = appendTime(h.head, at)
			}
		}
	} else {
		h.next, h.trees.extra = 0, nil
		h.byTime(1, func(_ []byte, at int64) { h.next = at })
		if h.timed = h.next != 0 || !h.large; h.timed {
			h.trees.extra = appendTime(nil, h.next)
		}
	}
	if h.form = 0; h.timed {
		h.form = formTimes
	}
}

// deleteExpired deletes the key of a hash that has expired fields only.
func (h *HashValue) deleteExpired() {
	if h.trees != nil && h.trees.id != h.row.collectionID() {
		h.trees.drop()
	}
	h.tx.Delete(h.key)
	h.noteExpired(int(h.count))
}

// noteExpired counts and publishes that expired fields were deleted.
func (h *HashValue) noteExpired(fields int) {
	if h.tx.draft == nil {
		h.tx.m.expiredFields.Add(uint64(fields))
	}
	h.tx.Notify(EventHash, "hexpired", h.key)
}

// sweepFields deletes up to limit expired fields of the hash whose times a row of the expiry table stands for, and returns
// how many.
func (tx *Txn) sweepFields(d *expiringKey, limit int) int {
	key := d.key[len(timesPrefix):]
	row := tx.find(tx.space(), keyHash(key), key)
	if row == nil || row.fieldsDue() != d.at || row.ExpireAt != 0 && row.ExpireAt <= tx.now {
		tx.storeTimes(d.key, Row{}) // the key expires as a whole
		return 1
	}
	tx.passesHold = true // or no key would expire until the hash is released
	defer func() { tx.passesHold = false }()
	h := tx.Hash(key, row)
	n := int(h.expired())
	if h.Len() == 0 {
		h.deleteExpired()
		tx.Notify(EventGeneric, "del", key)
		return min(n, limit)
	}
	n = min(n, limit)
	if h.trees == nil {
		h.dropFirst(n)
	} else {
		fields := make([][]byte, 0, n)
		h.byTime(int64(n), func(field []byte, _ int64) { fields = append(fields, field) })
		for _, field := range fields {
			h.SetExpiry(field, 0)
		}
		h.DeleteAll(fields)
	}
	h.Save()
	h.noteExpired(n)
	return n
}

// dropFirst deletes the first n fields of a packed hash.
func (h *HashValue) dropFirst(n int) {
	left := n
	for place := range packedEntries(h.packed) {
		if left--; left == 0 {
			h.packed = h.packed[place[1]:]
			break
		}
	}
	h.times = h.times[n:]
	h.count -= uint64(n)
	h.dirty = true
}
