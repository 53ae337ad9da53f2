package streamtype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// ListedGroup is a group with the numbers of its consumers and of its pending entries.
type ListedGroup struct {
	*Group
	Consumers, Pending int64
}

// ListedConsumer is a consumer with the number of its pending entries.
type ListedConsumer struct {
	Consumer
	Pending int64
}

// ListGroups returns the groups in the order of their names.
func (s *Value) ListGroups() (all []ListedGroup) {
	var owners []owner
	for g := range s.Groups() {
		owners = append(owners, owner{g.number, len(all)})
		all = append(all, ListedGroup{Group: g})
	}
	s.countEach(consumerKey, owners, func(i int, count int64) { all[i].Consumers = count })
	s.countEach(pendingKey, owners, func(i int, count int64) { all[i].Pending = count })
	return all
}

// ListConsumers returns the consumers in the order of their names.
func (g *Group) ListConsumers() (all []ListedConsumer) {
	var owners []owner
	if g.s.store.Version() >= gate.ProportionalCost {
		count := g.ConsumerCount()
		all, owners = make([]ListedConsumer, 0, count), make([]owner, 0, count)
	}
	prefix := numberedKey(consumerKey, g.number)
	for name, value := range g.s.withPrefix(prefix, prefix) {
		c := g.openConsumer(name, value)
		owners = append(owners, owner{c.number, len(all)})
		all = append(all, ListedConsumer{Consumer: c})
	}
	g.s.countEach(ownKey, owners, func(i int, count int64) { all[i].Pending = count })
	return all
}

// owner is the number of a group or a consumer, and its index in a list.
type owner struct {
	number uint64
	index  int
}

// countEach reports each owner's number of entries of a kind, possibly omitting owners with none. It sorts the owners
// and makes a single cursor pass, whereas count would descend the tree twice per owner.
func (s *Value) countEach(kind byte, owners []owner, report func(index int, count int64)) {
	if s.store.Version() < gate.ProportionalCost {
		for _, o := range owners {
			report(o.index, s.count(kind, o.number))
		}
		return
	}
	slices.SortFunc(owners, func(a, b owner) int { return cmp.Compare(a.number, b.number) })
	var c btree.Cursor
	key := numberedKey(kind, 0)
	s.groups().Seek(&c, key)
	for _, o := range owners {
		binary.BigEndian.PutUint64(key[1:], o.number)
		if c.Valid() && bytes.Compare(c.Key(), key) < 0 {
			c.Advance(key)
		}
		if c.Valid() && bytes.HasPrefix(c.Key(), key) {
			report(o.index, passPrefix(&c, key, o.number))
		}
	}
}

// passPrefix advances c past the entries prefixed by key, a numberedKey, and returns their count. c must be at the
// first such entry. key may be modified.
func passPrefix(c *btree.Cursor, key []byte, number uint64) (count int64) {
	const stepsMax = 8 // this many steps cost about as much as a search and two Rank calls
	for ; count < stepsMax; count++ {
		if !c.Valid() || !bytes.HasPrefix(c.Key(), key) {
			return count
		}
		c.Forward()
	}
	from := c.Rank()
	binary.BigEndian.PutUint64(key[1:], number+1)
	c.Advance(key)
	return count + int64(c.Rank()-from)
}
