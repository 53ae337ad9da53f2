package hashtype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// A hash with datatype.FormTimes stores its field expiry times in one of two layouts.
//
// In a packed hash, the times precede the fields (see datatype.PackedTimes). As in Redis, fields with a TTL come first,
// ordered by expiry time.
//
// In a paged hash, the second tree holds two entries for each field with a TTL: the first half of the tree maps fields
// to times, and the second half orders fields by time. The row stores the earliest time. Times in the tree are relative
// to datatype.Trees.Offset.

const (
	// The first byte of an entry in the expiry tree.
	timeByField = 'f' // then the datatype.NameKey; the value is the time
	fieldByTime = 't' // then the time and the name
)

func appendTime(dst []byte, at int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(at)) }

func timeAt(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }

func timeByFieldKey(field []byte) []byte {
	return append([]byte{timeByField}, datatype.NameKey(field)...)
}

// appendPageTime appends a log time as the expiry tree stores it. pageTimeAt is the reverse.
func (h *Value) appendPageTime(dst []byte, at int64) []byte {
	return appendTime(dst, at-h.dict.Trees.Offset)
}

func (h *Value) pageTimeAt(b []byte) int64 { return timeAt(b) + h.dict.Trees.Offset }

func (h *Value) fieldByTimeKey(at int64, field []byte) []byte {
	return append(h.appendPageTime([]byte{fieldByTime}, at), field...)
}

// shift implements Type.Shift.
func shift(store datatype.Store, row *datatype.Row, by int64) []byte {
	if !row.HasTimes() {
		return row.Value
	}
	if row.InPages() {
		trees := datatype.OpenTrees(store, row.Value)
		trees.Offset += by
		trees.Extra = appendTime(nil, datatype.ShiftTime(row.FieldsDue(), by))
		return trees.Value(row.Value[0])
	}
	value := bytes.Clone(row.Value)
	for times, _ := datatype.PackedTimes(value); len(times) > 0; times = times[datatype.TimeBytes:] {
		binary.BigEndian.PutUint64(times, uint64(datatype.ShiftTime(timeAt(times), by)))
	}
	return value
}

func (h *Value) openTimes(row *datatype.Row) {
	h.timed = true
	if h.dict.Trees != nil {
		h.next = row.FieldsDue()
		return
	}
	times, _ := datatype.PackedTimes(row.Value)
	h.times = make([]int64, 0, len(times)/datatype.TimeBytes)
	for ; len(times) > 0; times = times[datatype.TimeBytes:] {
		h.times = append(h.times, timeAt(times))
	}
}

// timesTree returns a paged hash's expiry tree.
func (h *Value) timesTree() *btree.Tree { return &h.dict.Trees.Tree[1] }

// expired returns the number of fields that have expired but are still stored.
func (h *Value) expired() int64 {
	if !h.timed {
		return 0
	}
	now := h.dict.Store.ExpiredUntil()
	if h.dict.Trees == nil {
		n := sort.Search(len(h.times), func(i int) bool { return h.times[i] > now })
		if n > 0 {
			h.dict.Store.IsPast(h.times[n-1])
		}
		return int64(n)
	}
	if h.next == 0 || h.next > now {
		return 0
	}
	var c btree.Cursor
	h.timesTree().Seek(&c, h.fieldByTimeKey(now+1, nil))
	n := int64(c.Rank() - h.timesTree().Count/2)
	if n > 0 && c.Back() {
		h.dict.Store.IsPast(h.pageTimeAt(c.Key()[1:]))
	}
	return n
}

// isExpired reports whether a stored field has expired.
func (h *Value) isExpired(field []byte) bool {
	if !h.timed || h.dict.Trees != nil && (h.next == 0 || h.next > h.dict.Store.Now()) {
		return false
	}
	at := h.timeOf(field)
	return at != 0 && h.dict.Store.IsPast(at)
}

// timeOf returns the expiry time of a stored field, which may be in the past, or 0.
func (h *Value) timeOf(field []byte) int64 {
	switch {
	case !h.timed:
		return 0
	case h.dict.Trees == nil:
		if _, rank, found := h.dict.Find(field); found && rank < len(h.times) {
			return h.times[rank]
		}
		return 0
	}
	var c btree.Cursor
	if !h.timesTree().Seek(&c, timeByFieldKey(field)) {
		return 0
	}
	return h.treeTime(&c)
}

func (h *Value) treeTime(c *btree.Cursor) int64 {
	value := c.Value()
	if len(value) != datatype.TimeBytes {
		h.dict.Store.Fail(datatype.ErrCollection)
		return 0
	}
	return h.pageTimeAt(value)
}

// seeksPerPass is the number of fields that an iteration visits for the cost of one lookup.
const seeksPerPass = 16

// expiredRanks returns the places of the expired fields in ascending order.
func (h *Value) expiredRanks() []int64 {
	n := h.expired()
	if n == 0 {
		return nil
	}
	ranks := make([]int64, 0, n)
	if h.dict.Trees == nil {
		for i := range n {
			ranks = append(ranks, i)
		}
		return ranks
	}
	if n > int64(h.dict.Count)/seeksPerPass {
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
		h.dict.Tree().Seek(&c, datatype.NameKey(field))
		ranks = append(ranks, int64(c.Rank()))
	})
	slices.Sort(ranks)
	return ranks
}

// expiredInOrder returns a faster isExpired for a hash in pages. The fields must be passed in the order of All.
func (h *Value) expiredInOrder() func(field []byte) bool {
	var c btree.Cursor
	begun := false
	return func(field []byte) bool {
		key, found := timeByFieldKey(field), false
		if begun {
			found = c.Advance(key)
		} else {
			found, begun = h.timesTree().Seek(&c, key), true
		}
		return found && h.dict.Store.IsPast(h.treeTime(&c))
	}
}

// byTime calls fn with the n fields that expire first. The hash must be in pages.
func (h *Value) byTime(n int64, fn func(field []byte, at int64)) {
	var c btree.Cursor
	for h.timesTree().SeekRank(&c, h.timesTree().Count/2); n > 0 && c.Valid(); n-- {
		key := c.Key()
		fn(key[1+datatype.TimeBytes:], h.pageTimeAt(key[1:]))
		c.Forward()
	}
}

// Expires reports whether a field has an expiry time. Like Redis's encoding listpackex, it stays true for a small hash
// after the last expiry time is removed.
func (h *Value) Expires() bool { return h.timed }

// FirstExpiry returns the earliest expiry time that has not passed, or 0.
func (h *Value) FirstExpiry() (at int64) {
	expired := h.expired()
	switch {
	case !h.timed:
	case h.dict.Trees != nil:
		h.byTime(expired+1, func(_ []byte, t int64) {
			expired--
			if expired < 0 {
				at = t
			}
		})
	case expired < int64(len(h.times)):
		at = h.times[expired]
	}
	return at
}

// Expiry returns when a field expires, or 0, and whether the field exists.
func (h *Value) Expiry(field []byte) (at int64, found bool) {
	if !Has(h, field) {
		return 0, false
	}
	return h.timeOf(field), true
}

// SetExpiry changes when a field expires, where 0 stands for never. It does nothing if the field does not exist.
func (h *Value) SetExpiry(field []byte, at int64) {
	h.setExpiry(field, at)
	h.replicateExpiry(field, at)
}

func (h *Value) replicateExpiry(field []byte, at int64) {
	switch to := h.dict.Store.Replicas().For(h.dict.Key); {
	case to == nil:
	case at == 0: // a Redis replica ignores HPERSIST for a field that has expired by its own clock
		defer h.dict.Store.WaiveCost()()
		if value, found := h.dict.Get(field); found {
			to.Add("HSET", h.dict.Key, field, value)
		}
	default:
		to.Add("HPEXPIREAT", h.dict.Key, resp.Decimal(h.dict.Store.ToClock(at)),
			[]byte("FIELDS"), []byte("1"), field)
	}
}

func (h *Value) setExpiry(field []byte, at int64) {
	if at == 0 && !h.timed {
		return
	}
	if h.dict.Trees != nil {
		h.setTreeTime(field, at)
	} else {
		h.setPackedTime(field, at)
	}
}

// setPackedTime sets the expiry time of a packed field, and moves the field to its position in the order of times.
func (h *Value) setPackedTime(field []byte, at int64) {
	place, rank, found := h.dict.Find(field)
	if !found || at == 0 && rank >= len(h.times) {
		return
	}
	h.dict.Store.AddByteCost(2 * int64(len(h.dict.Packed))) // Move may copy the entries twice
	if rank < len(h.times) {
		h.times = slices.Delete(h.times, rank, rank+1)
	}
	rank = int(h.dict.Count) - 1
	if at != 0 {
		rank, _ = slices.BinarySearch(h.times, at)
		h.times = slices.Insert(h.times, rank, at)
	}
	h.dict.Move(place, rank)
	h.timed = true
}

func (h *Value) setTreeTime(field []byte, at int64) {
	var c btree.Cursor
	if !h.dict.Tree().Seek(&c, datatype.NameKey(field)) {
		return
	}
	t := h.timesTree()
	key := timeByFieldKey(field)
	old := int64(0)
	if t.Seek(&c, key) {
		old = h.treeTime(&c)
	}
	switch {
	case old == at:
		return
	case old == 0:
		c.Insert(key, h.appendPageTime(nil, at))
	case at == 0:
		c.Remove()
	default:
		c.Set(h.appendPageTime(nil, at))
	}
	if old != 0 {
		if !t.Seek(&c, h.fieldByTimeKey(old, field)) {
			h.dict.Store.Fail(datatype.ErrCollection)
			return
		}
		c.Remove()
	}
	if at != 0 {
		key = h.fieldByTimeKey(at, field)
		t.Seek(&c, key)
		c.Insert(key, nil)
		if h.next == 0 || at < h.next {
			h.next = at
		}
	}
	h.timed = true
	h.dict.Dirty = true
}

// Field is a field with its value and expiry time, which is 0 if it does not expire.
type Field struct {
	Name, Value []byte
	ExpireAt    int64
}

// hashFieldBytes is the size of a Field.
const hashFieldBytes = 56

// FillExpiring is Fill with fields that may expire. Their names must be different.
func (h *Value) FillExpiring(fields iter.Seq[Field]) {
	var all []Field
	gathered := h.dict.Store.Gather()
	for f := range fields {
		gathered.Add(hashFieldBytes + int64(len(f.Name)+len(f.Value)))
		all = append(all, f)
		h.dict.Store.CheckSize(int64(len(all)) * hashFieldBytes)
	}
	slices.SortStableFunc(all, func(a, b Field) int {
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
	if h.dict.Trees != nil {
		h.buildTimes(all[:timed])
		return
	}
	for _, f := range all[:timed] {
		h.times = append(h.times, f.ExpireAt)
	}
}

// timesToTree builds the expiry tree after the hash has moved to pages. packed holds its former entries.
func (h *Value) timesToTree(packed []byte) {
	fields := make([]Field, 0, len(h.times))
	for _, kv := range datatype.PackedEntries(packed) {
		if len(fields) == len(h.times) {
			break
		}
		fields = append(fields, Field{Name: kv[0], ExpireAt: h.times[len(fields)]})
	}
	h.times = nil
	h.buildTimes(fields)
}

// buildTimes stores the expiry tree for fields that all expire. It reorders the slice.
func (h *Value) buildTimes(fields []Field) {
	if len(fields) == 0 {
		return
	}
	all := make([]datatype.HashedName, len(fields))
	for i := range fields {
		all[i] = datatype.Hashed(fields[i].Name, i)
	}
	all = datatype.SortByHash(all, func(h datatype.HashedName) []byte { return fields[h.At].Name })
	b := h.timesTree().Build()
	key := []byte{timeByField}
	for _, f := range all {
		key = f.AppendKey(key[:1], fields[f.At].Name)
		b.Add(key, h.appendPageTime(nil, fields[f.At].ExpireAt))
	}
	slices.SortFunc(fields, func(a, b Field) int {
		return cmp.Or(cmp.Compare(a.ExpireAt, b.ExpireAt), bytes.Compare(a.Name, b.Name))
	})
	for _, f := range fields {
		b.Add(h.fieldByTimeKey(f.ExpireAt, f.Name), nil)
	}
	b.End()
	h.next = fields[0].ExpireAt
}

// Expiring iterates over all fields with their times. It reads each page once.
func (h *Value) Expiring() iter.Seq[Field] {
	return func(yield func(Field) bool) {
		var c btree.Cursor
		if h.dict.Trees != nil && h.timed {
			h.timesTree().SeekRank(&c, 0)
		}
		i := h.expired()
		h.All(func(field, value []byte) bool {
			f := Field{Name: field, Value: value}
			switch {
			case h.dict.Trees == nil:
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

// keepTimes encodes the part of the row that holds expiry times, in preparation for Save.
func (h *Value) keepTimes() {
	if h.dict.Trees == nil {
		h.timed = len(h.times) > 0 || !h.dict.Large
		if h.timed {
			head := make([]byte, 0, binary.MaxVarintLen32+len(h.times)*datatype.TimeBytes)
			h.dict.Head = binary.AppendUvarint(head, uint64(len(h.times)))
			for _, at := range h.times {
				h.dict.Head = appendTime(h.dict.Head, at)
			}
		}
	} else {
		h.next = 0
		h.dict.Trees.Extra = nil
		h.byTime(1, func(_ []byte, at int64) { h.next = at })
		h.timed = h.next != 0 || !h.dict.Large
		if h.timed {
			h.dict.Trees.Extra = appendTime(nil, h.next)
		}
	}
	h.dict.Form = 0
	if h.timed {
		h.dict.Form = datatype.FormTimes
	}
}

// deleteExpired deletes the key of a hash whose fields have all expired.
func (h *Value) deleteExpired() {
	h.dict.Trees.DropUnsaved(&h.dict.Row)
	h.dict.Store.Delete(h.dict.Key)
	h.dict.Store.NoteExpiredFields(h.dict.Key, int(h.dict.Count))
}

// sweepFields implements Type.SweepFields.
func sweepFields(
	store datatype.Store, key []byte, row *datatype.Row, limit int, enough func(bytes int) bool,
) (swept int, deleted bool) {
	h := Open(store, key, row)
	n := min(int(h.expired()), limit)
	if h.Len() == 0 {
		h.deleteExpired()
		return n, true
	}
	if h.dict.Trees == nil {
		if to := store.Replicas().For(key); to != nil && n > 0 {
			fields := [][]byte{key}
			for _, kv := range datatype.PackedEntries(h.dict.Packed) {
				fields = append(fields, kv[0])
			}
			to.Add("HDEL", fields[:1+n]...)
		}
		h.dict.DeleteFirst(n)
		h.times = h.times[n:]
	} else {
		n = h.sweepPages(n, enough)
	}
	h.Save()
	store.NoteExpiredFields(key, n)
	return n, false
}

// sweepPages deletes up to n expired fields of a hash in pages, oldest first, and returns their number.
func (h *Value) sweepPages(n int, enough func(bytes int) bool) (deleted int) {
	step := n
	if h.dict.Store.Version() >= gate.BoundedChores {
		step = 1
	}
	var fields [][]byte
	for names := 0; deleted < n && (deleted == 0 || !enough(names)); deleted += step {
		fields = fields[:0]
		h.byTime(int64(step), func(field []byte, _ int64) { fields = append(fields, field) })
		for _, field := range fields {
			h.setExpiry(field, 0)
			h.dict.Store.Replicas().For(h.dict.Key).Add("HDEL", h.dict.Key, field)
			names += len(field)
		}
		h.dict.DeleteAll(fields)
	}
	return deleted
}
