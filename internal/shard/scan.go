package shard

import (
	"encoding/json"
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// Writes do not maintain per-slot sizes. They are computed on demand by scanning the keys in pages of bounded cost.

// ScanCommand is the internal read that answers a Query with a Page, both as JSON.
const ScanCommand = "NODE|CENSUS"

// Query requests the next Page of statistics about a shard's spread keys. The zero value requests only the fields that
// need no scan.
type Query struct {
	Range  *slots.Range `json:",omitempty"`
	Cursor uint64       `json:",omitempty"` // Page.Next; 0: the start of the range
	Names  int64        `json:",omitempty"` // stop after returning this many key names
}

// Call encodes the query as a ScanCommand call.
func (q Query) Call() fsm.Call {
	body, _ := json.Marshal(q) // cannot fail: a Query has only plain fields
	return fsm.Call{Args: [][]byte{[]byte(ScanCommand), body}, Read: true}
}

// Page is the answer to a Query.
type Page struct {
	Served slots.Set
	Usage  Usage
	Sizes  []SlotSize // non-empty slots; the first and last may continue in adjacent pages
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

// Unlimited is the free space of a shard without a limit. It can be summed over all shards without overflow.
const Unlimited = math.MaxInt64 / (4 * ShardsMax)

// Usage says how full a shard is.
type Usage struct {
	Bytes    int64 // the data set size, excluding hidden rows
	Lasting  bool  // the spread database contains keys without a TTL
	Free     int64 // the bytes of spread keys that fit without an eviction
	Evicts   bool  // the shard accepts any amount of spread keys, evicting if necessary
	Volatile bool  // only keys with a TTL can be evicted
}

// Absorbs reports whether the shard can accept any amount of keys. lasting says whether some of them have no TTL.
func (u Usage) Absorbs(lasting bool) bool { return u.Evicts && (!u.Volatile || !lasting) }

// Scan accumulates slot sizes from several shards, one page at a time. The result is not a consistent snapshot.
type Scan struct {
	Sizes   []SlotSize // by slot
	Counted slots.Set  // the slots that one shard served throughout its scan
	Usage   map[ID]Usage
	Long    bool // a shard has needed several pages

	left   []ID // the remaining shards, starting with the current one
	query  Query
	served slots.Set  // the slots served in every page of the current shard
	found  []SlotSize // the sizes in those pages
}

// NewScan prepares a scan of a slot range on the given shards.
func NewScan(r slots.Range, shards []ID) *Scan {
	return &Scan{
		Sizes: make([]SlotSize, slots.Count),
		Usage: map[ID]Usage{},
		left:  shards,
		query: Query{Range: &r},
	}
}

// Done reports whether all shards have been scanned.
func (c *Scan) Done() bool { return len(c.left) == 0 }

// Step adds one page. It may be repeated after an error.
func (c *Scan) Step(ask func(ID, Query) (*Page, error)) error {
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

// Extend continues a finished scan with another range, to pick up slots that moved while it ran.
func (c *Scan) Extend(r slots.Range, shards []ID) {
	c.left = shards
	c.query = Query{Range: &r}
}

// Weigh returns the total size of a set of slots and the size of the largest, in bytes.
func (c *Scan) Weigh(set slots.Set) (sum, largest int64) {
	for slot := range set.Each() {
		sum += c.Sizes[slot].Bytes
		largest = max(largest, c.Sizes[slot].Bytes)
	}
	return sum, largest
}
