package shard

import (
	"encoding/json"
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// No write keeps count of the size of its slot. Whoever needs such sizes walks the keys, in reads of bounded cost.

// CensusCommand is the internal read that answers a Query with a Page, both as JSON.
const CensusCommand = "NODE|CENSUS"

// Query asks a shard for the next Page about its spread keys. The zero value asks only for what takes no walk.
type Query struct {
	Range  *slots.Range `json:",omitempty"`
	Cursor uint64       `json:",omitempty"` // Page.Next; 0: the start of the range
	Names  int64        `json:",omitempty"` // return up to so many keys, and stop there
}

// Call returns the call that asks the query.
func (q Query) Call() fsm.Call {
	body, _ := json.Marshal(q) // cannot fail: a Query has only plain fields
	return fsm.Call{Args: [][]byte{[]byte(CensusCommand), body}, Read: true}
}

// Page is the answer to a Query.
type Page struct {
	Served slots.Set
	Usage  Usage
	Sizes  []SlotSize // of the slots with keys; the first and the last may have more in other pages
	Names  [][]byte
	Next   uint64 // 0: the range is done
}

// DecodePage decodes the reply to Query.Call.
func DecodePage(reply resp.Reply) (*Page, error) {
	if reply.IsError() {
		return nil, Refusal(reply.Text)
	}
	page := new(Page)
	return page, json.Unmarshal(reply.Bytes, page)
}

// SlotSize is the size of the spread keys of a slot.
type SlotSize struct {
	Slot        uint16
	Keys, Bytes int64
}

// Unlimited is the room of a shard without a limit. That of all shards can be added up.
const Unlimited = math.MaxInt64 / (4 * ShardsMax)

// Usage says how full a shard is.
type Usage struct {
	Bytes    int64 // of the data set, without hidden rows
	Lasting  bool  // the spread database has keys without a time to live
	Free     int64 // the bytes of spread keys that fit without an eviction
	Evicts   bool  // the shard takes any amount of spread keys, if need be by eviction
	Volatile bool  // but only those with a time to live
}

// Absorbs reports whether the shard takes any amount of keys, given whether some of them lack a time to live.
func (u Usage) Absorbs(lasting bool) bool { return u.Evicts && (!u.Volatile || !lasting) }

// Census adds up the pages of some shards. It is no snapshot.
type Census struct {
	Sizes   []SlotSize // by slot
	Counted slots.Set  // the slots that a shard has served during its whole walk
	Usage   map[ID]Usage
	Long    bool // a shard has needed several pages

	left   []ID // the first one is being walked
	query  Query
	served slots.Set  // in all of its pages
	found  []SlotSize // in them
}

// NewCensus returns a census of a range of slots that has not begun.
func NewCensus(r slots.Range, shards []ID) *Census {
	return &Census{
		Sizes: make([]SlotSize, slots.Count),
		Usage: map[ID]Usage{},
		left:  shards,
		query: Query{Range: &r},
	}
}

// Done reports whether all shards were walked.
func (c *Census) Done() bool { return len(c.left) == 0 }

// Step adds one page. It may be repeated after an error.
func (c *Census) Step(ask func(ID, Query) (*Page, error)) error {
	page, err := ask(c.left[0], c.query)
	if err != nil {
		return err
	}
	if c.query.Cursor == 0 {
		c.served = c.query.Range.Set().Without(c.Counted)
		c.found = nil
	}
	c.served = c.served.Intersect(page.Served)
	c.found = append(c.found, page.Sizes...)
	c.query.Cursor = page.Next
	if page.Next != 0 {
		c.Long = true
		return nil
	}
	for _, size := range c.found {
		if c.served.Has(size.Slot) {
			c.Sizes[size.Slot].Keys += size.Keys
			c.Sizes[size.Slot].Bytes += size.Bytes
		}
	}
	for slot := range c.served.Each() {
		c.Sizes[slot].Slot = slot
	}
	c.Counted = c.Counted.Union(c.served)
	c.Usage[c.left[0]] = page.Usage
	c.left = c.left[1:]
	return nil
}

// Extend lets a census that is done walk another range, for the slots that have moved meanwhile.
func (c *Census) Extend(r slots.Range, shards []ID) {
	c.left = shards
	c.query = Query{Range: &r}
}

// Weigh returns the bytes of some slots, and those of the largest one.
func (c *Census) Weigh(set slots.Set) (sum, largest int64) {
	for slot := range set.Each() {
		sum += c.Sizes[slot].Bytes
		largest = max(largest, c.Sizes[slot].Bytes)
	}
	return sum, largest
}
