package streamtype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// The first byte of a key in the second tree of a stream is the kind of the entry:
//
//	'g' name           a group: number, last id, entries read and, if it has an index, how far that goes
//	'c' group 8 name   a consumer: number, when it was seen, when it last got an entry
//	'n' consumer 8     the name of a consumer, or of a producer
//	'o' consumer 8 id  an entry that is pending with the consumer, or with none: see released.go
//	'p' group 8 id     an entry that is pending in the group: consumer, time, deliveries
//	'i' group 8 time 8 id  the same, in the order of its last delivery: see idle.go
//	's', 'd', 'e', 'f', 'h'  what producers have added: see producer.go
//	't'                the id from which TrimReferences continues
//
// A stream never reuses a number, so a deleted consumer's entries cannot be mistaken for another consumer's. Entries of
// one kind are counted by subtracting two ranks. Stored times are relative to datatype.Trees.Offset.
const (
	groupKey    = 'g'
	consumerKey = 'c'
	nameKey     = 'n'
	ownKey      = 'o'
	pendingKey  = 'p'
	idleKey     = 'i'
	trimmedKey  = 't'
)

// Group is a consumer group. After a change of its fields, both the group and the stream must be saved.
type Group struct {
	Name   []byte
	LastID ID    // the last delivered entry
	Read   int64 // number of entries up to LastID, or -1 if unknown

	s       *Value
	number  uint64
	indexed ID // see idle.go
}

// Consumer is a consumer of a group. After a change of its fields, both the consumer and the stream must be saved.
type Consumer struct {
	Name   []byte
	Seen   int64 // time of its last call, in milliseconds
	Active int64 // time when it last got an entry, or -1

	g      *Group
	number uint64
}

// Pending is an entry that was delivered to a consumer and not acknowledged.
type Pending struct {
	ID    ID
	Time  int64  // of the last delivery, in milliseconds
	Count uint64 // of deliveries

	consumer uint64
	turn     uint64 // see released.go
}

func numberedKey(kind byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 1+8+idBytes), kind), number)
}

// put stores an entry of the second tree.
func (s *Value) put(key, value []byte) {
	var c btree.Cursor
	if s.groups().Seek(&c, key) {
		c.Set(value)
	} else {
		s.insert(&c, key, value)
	}
}

// insert inserts an entry of the second tree at a cursor, or collects it for FillGroups. The caller must keep
// nothing from the cursor.
func (s *Value) insert(c *btree.Cursor, key, value []byte) {
	if s.filling {
		s.filled = append(s.filled, [2][]byte{key, value})
		return
	}
	c.Push(key, value)
}

// FillGroups stores all groups of a stream that had none, with their pending entries. fill creates them.
// Each page is written once. Until FillGroups returns, lookups do not find the new groups.
func (s *Value) FillGroups(fill func()) {
	s.filling = true
	fill()
	slices.SortStableFunc(s.filled, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
	b := s.groups().Build()
	for i, kv := range s.filled {
		if i+1 == len(s.filled) || !bytes.Equal(kv[0], s.filled[i+1][0]) { // of equal keys, the last one counts
			b.Add(kv[0], kv[1])
		}
	}
	b.End()
	s.filling = false
	s.filled = nil
}

// drop deletes an entry of the second tree.
func (s *Value) drop(key []byte) {
	var c btree.Cursor
	if s.groups().Seek(&c, key) {
		c.Discard()
	}
}

func (s *Value) groups() *btree.Tree { return &s.trees.Tree[groupTree] }

// rank returns the number of entries before a key in the second tree.
func (s *Value) rank(key []byte) uint64 {
	var c btree.Cursor
	s.groups().Seek(&c, key)
	return c.Rank()
}

// count returns how many entries are stored under the given kind and number.
func (s *Value) count(kind byte, number uint64) int64 {
	return int64(s.rank(numberedKey(kind, number+1)) - s.rank(numberedKey(kind, number)))
}

// clear deletes the entries stored under the given kind and number.
func (s *Value) clear(kind byte, number uint64) {
	s.trees.Trim(s.groups(), s.rank(numberedKey(kind, number)), s.rank(numberedKey(kind, number+1)), 0, nil)
}

// withPrefix iterates over the entries of the second tree whose keys have a prefix, from a key on. The tree
// must not change meanwhile.
func (s *Value) withPrefix(prefix, from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(rest, value []byte) bool) {
		var c btree.Cursor
		for s.groups().Seek(&c, from); c.Valid(); c.Forward() {
			if rest, found := bytes.CutPrefix(c.Key(), prefix); !found || !yield(rest, c.Value()) {
				return
			}
		}
	}
}

// Groups iterates over the groups in the order of their names. They must not be saved meanwhile.
func (s *Value) Groups() iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		for name, value := range s.withPrefix([]byte{groupKey}, []byte{groupKey}) {
			if !yield(s.openGroup(name, value)) {
				return
			}
		}
	}
}

// GroupCount returns the number of groups.
func (s *Value) GroupCount() int64 {
	return int64(s.rank([]byte{groupKey + 1}) - s.rank([]byte{groupKey}))
}

// Group returns the group with a name, or nil.
func (s *Value) Group(name []byte) *Group {
	var c btree.Cursor
	if !s.groups().Seek(&c, groupName(name)) {
		return nil
	}
	return s.openGroup(name, c.Value())
}

func groupName(name []byte) []byte {
	return append(append(make([]byte, 0, 1+len(name)), groupKey), name...)
}

func (s *Value) openGroup(name, value []byte) *Group {
	g := &Group{Name: name, s: s}
	var read uint64
	if rest := s.uvarints(value, &g.number, &g.LastID.MS, &g.LastID.Seq, &read); len(rest) > 0 {
		s.uvarints(rest, &g.indexed.MS, &g.indexed.Seq)
	}
	g.Read = int64(read) - 1
	return g
}

// CreateGroup creates and stores a group. The name must not be in use.
func (s *Value) CreateGroup(name []byte, last ID, read int64) *Group {
	s.named++
	g := &Group{Name: name, LastID: last, Read: read, s: s, number: s.named}
	g.replicate("CREATE", []byte("0"), []byte("MKSTREAM"))
	g.Save()
	return g
}

// Save stores the group.
func (g *Group) Save() {
	value := appendUvarints(g.number, g.LastID.MS, g.LastID.Seq, uint64(g.Read+1))
	if g.indexed != (ID{}) {
		value = append(value, appendUvarints(g.indexed.MS, g.indexed.Seq)...)
	}
	g.s.put(groupName(g.Name), value)
	g.replicatePosition()
}

// Destroy deletes the group with its consumers and pending entries.
func (g *Group) Destroy() {
	for _, number := range g.consumerNumbers() {
		g.s.clear(ownKey, number)
		g.s.drop(numberedKey(nameKey, number))
	}
	if g.ReleasedCount() > 0 {
		g.s.clear(ownKey, g.number)
	}
	g.s.clear(consumerKey, g.number)
	g.clearPending()
	g.s.drop(groupName(g.Name))
	g.replicate("DESTROY")
}

func (g *Group) consumerNumbers() (numbers []uint64) {
	for c := range g.Consumers() {
		numbers = append(numbers, c.number)
	}
	return numbers
}

// Consumers iterates over the consumers in the order of their names. They must not be saved meanwhile.
func (g *Group) Consumers() iter.Seq[*Consumer] {
	return func(yield func(*Consumer) bool) {
		prefix := numberedKey(consumerKey, g.number)
		for name, value := range g.s.withPrefix(prefix, prefix) {
			if !yield(new(g.openConsumer(name, value))) {
				return
			}
		}
	}
}

// ConsumerCount returns the number of consumers.
func (g *Group) ConsumerCount() int64 { return g.s.count(consumerKey, g.number) }

func (g *Group) consumerName(name []byte) []byte {
	return append(numberedKey(consumerKey, g.number), name...)
}

// Consumer returns the consumer with a name, or nil.
func (g *Group) Consumer(name []byte) *Consumer {
	var c btree.Cursor
	if !g.s.groups().Seek(&c, g.consumerName(name)) {
		return nil
	}
	return new(g.openConsumer(name, c.Value()))
}

func (g *Group) openConsumer(name, value []byte) Consumer {
	c := Consumer{Name: name, g: g}
	var seen, active uint64
	g.s.uvarints(value, &c.number, &seen, &active)
	c.Seen = int64(seen) + g.s.trees.Offset
	c.Active = -1
	if active != 0 {
		c.Active = int64(active) - 1 + g.s.trees.Offset
	}
	return c
}

// CreateConsumer creates and stores a consumer. The name must not be in use.
func (g *Group) CreateConsumer(name []byte, seen int64) *Consumer {
	g.s.named++
	c := &Consumer{Name: name, Seen: seen, Active: -1, g: g, number: g.s.named}
	g.s.put(numberedKey(nameKey, c.number), name)
	g.replicate("CREATECONSUMER", name)
	c.Save()
	return c
}

// Save stores the consumer.
func (c *Consumer) Save() {
	s, active := c.g.s, uint64(0)
	if c.Active != -1 {
		active = s.pageTime(c.Active) + 1
	}
	s.put(c.g.consumerName(c.Name), appendUvarints(c.number, s.pageTime(c.Seen), active))
	s.replicateNothing()
}

// pageTime returns a log time as the second tree stores it.
func (s *Value) pageTime(at int64) uint64 { return uint64(at - s.trees.Offset) }

// shift implements Type.Shift. Entry IDs are times of day, and are not shifted.
func shift(store datatype.Store, row *datatype.Row, by int64) []byte {
	trees := datatype.OpenTrees(store, row.Value)
	if trees.Tree[groupTree].Count == 0 {
		return row.Value
	}
	trees.Offset += by
	return trees.Value(row.Value[0])
}

// Delete deletes the consumer and its pending entries.
func (c *Consumer) Delete() {
	s := c.g.s
	switch cuts := s.store.Version() >= gate.BoundedCalls; {
	case cuts && c.PendingCount() == c.g.PendingCount():
		c.g.clearPending()
	case cuts && c.PendingCount() > s.store.Scaled(forgottenMax):
		s.store.CutOff(errManyPending)
	default:
		c.forgetPending()
	}
	s.clear(ownKey, c.number)
	s.drop(numberedKey(nameKey, c.number))
	s.drop(c.g.consumerName(c.Name))
	c.g.replicate("DELCONSUMER", c.Name)
}

// forgottenMax limits the pending entries of a consumer that is deleted while other consumers have pending entries,
// too. Each of these entries has to be deleted separately.
const forgottenMax = 250_000

var errManyPending = resp.NewError(fmt.Sprintf("ERR the consumer has more than %d pending entries, and was "+
	"not deleted: acknowledge or claim them in several steps first (XACK, XAUTOCLAIM)", forgottenMax))

// clearPending deletes all pending entries from the group and from its idle index.
func (g *Group) clearPending() {
	g.s.clear(pendingKey, g.number)
	if g.indexed != (ID{}) {
		g.s.clear(idleKey, g.number)
	}
}

// forgetPending deletes the consumer's pending entries from the group and from its idle index.
func (c *Consumer) forgetPending() {
	if c.g.indexed != (ID{}) {
		for _, p := range slices.Collect(c.Pending(ID{})) {
			c.g.HideIdle(p)
		}
	}
	s := c.g.s
	prefix := numberedKey(ownKey, c.number)
	var keys [][]byte
	for id := range s.withPrefix(prefix, prefix) {
		keys = append(keys, append(numberedKey(pendingKey, c.g.number), id...))
	}
	for _, key := range keys {
		s.drop(key)
	}
}

// PendingCount returns the number of entries that are pending in the group.
func (g *Group) PendingCount() int64 { return g.s.count(pendingKey, g.number) }

// PendingCount returns the number of entries that are pending with the consumer.
func (c *Consumer) PendingCount() int64 { return c.g.s.count(ownKey, c.number) }

// Pending iterates over the pending entries of the group from an id on. The group must not change meanwhile.
func (g *Group) Pending(from ID) iter.Seq[Pending] {
	return func(yield func(Pending) bool) {
		prefix := numberedKey(pendingKey, g.number)
		for id, value := range g.s.withPrefix(prefix, from.appendTo(numberedKey(pendingKey, g.number))) {
			if !yield(g.openPending(id, value)) {
				return
			}
		}
	}
}

// Pending iterates over the pending entries of the consumer from an id on. The group must not change
// meanwhile.
func (c *Consumer) Pending(from ID) iter.Seq[Pending] {
	return c.g.listedPending(numberedKey(ownKey, c.number), from.appendTo(numberedKey(ownKey, c.number)))
}

// listedPending scans the keys with the given prefix, starting at from. Each key ends in an ID, whose pending entry is
// yielded.
func (g *Group) listedPending(prefix, from []byte) iter.Seq[Pending] {
	return func(yield func(Pending) bool) {
		for key := range g.s.withPrefix(prefix, from) {
			p, found := g.FindPending(idAtEnd(key))
			if !found {
				g.s.store.Fail(datatype.ErrCollection)
				return
			}
			if !yield(p) {
				return
			}
		}
	}
}

// LastPending returns the highest id that is pending in the group, or 0-0.
func (g *Group) LastPending() ID {
	var c btree.Cursor
	g.s.groups().Seek(&c, numberedKey(pendingKey, g.number+1))
	if !c.Back() || c.Key()[0] != pendingKey {
		return ID{}
	}
	return idAtEnd(c.Key())
}

// FindPending returns a pending entry, and whether the entry is pending.
func (g *Group) FindPending(id ID) (Pending, bool) {
	var c btree.Cursor
	if !g.s.groups().Seek(&c, id.appendTo(numberedKey(pendingKey, g.number))) {
		return Pending{}, false
	}
	return g.openPending(c.Key(), c.Value()), true
}

func (g *Group) openPending(key, value []byte) Pending {
	p := Pending{ID: idAtEnd(key)}
	var time uint64
	g.s.uvarints(value, &p.consumer, &time, &p.Count)
	if p.consumer == g.number {
		p.turn, p.Time = time, g.s.store.FromClock(0)
	} else {
		p.Time = int64(time) + g.s.trees.Offset
	}
	return p
}

// Owner returns the name of the consumer of a pending entry, which is empty if the entry was released.
func (g *Group) Owner(p Pending) []byte {
	if p.IsReleased() {
		return nil
	}
	var c btree.Cursor
	if !g.s.groups().Seek(&c, numberedKey(nameKey, p.consumer)) {
		g.s.store.Fail(datatype.ErrCollection)
		return nil
	}
	return c.Value()
}

// Give assigns a pending entry to the consumer, removing it from its previous owner.
func (c *Consumer) Give(p Pending) {
	p.consumer = c.number
	p.turn = 0
	c.g.assign(p)
	c.replicateDelivery(p)
}

// assign stores a pending entry and lists it under its consumer, removing it from any previous consumer's list.
func (g *Group) assign(p Pending) {
	key := p.ID.appendTo(numberedKey(pendingKey, g.number))
	value := appendUvarints(p.consumer, cmp.Or(p.turn, g.s.pageTime(p.Time)), p.Count)
	old := Pending{}
	var at btree.Cursor
	if g.s.groups().Seek(&at, key) {
		old = g.openPending(key, at.Value())
		at.Set(value)
	} else {
		g.s.insert(&at, key, value)
	}
	g.indexDelivery(old, p)
	if old.consumer == p.consumer {
		return
	}
	if old.consumer != 0 {
		g.s.drop(p.ID.appendTo(numberedKey(ownKey, old.consumer)))
	}
	g.s.put(p.ID.appendTo(numberedKey(ownKey, p.consumer)), nil)
}

// Forget removes an entry from the pending entries, and reports whether it was pending.
func (g *Group) Forget(id ID) bool {
	key := id.appendTo(numberedKey(pendingKey, g.number))
	var c btree.Cursor
	if !g.s.groups().Seek(&c, key) {
		return false
	}
	p := g.openPending(key, c.Value())
	c.Discard()
	g.replicateAck(id)
	g.s.drop(id.appendTo(numberedKey(ownKey, p.consumer)))
	if g.indexes(id) {
		g.HideIdle(p)
	}
	return true
}

// uvarints reads numbers and returns the bytes after them.
func (s *Value) uvarints(b []byte, numbers ...*uint64) []byte {
	for _, n := range numbers {
		size := 0
		*n, size = binary.Uvarint(b)
		if size <= 0 {
			s.store.Fail(datatype.ErrCollection)
			return nil
		}
		b = b[size:]
	}
	return b
}

func appendUvarints(numbers ...uint64) []byte {
	b := make([]byte, 0, 32)
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}
