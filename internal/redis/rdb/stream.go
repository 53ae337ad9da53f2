package rdb

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
)

// StreamID is the id of an entry of a stream.
type StreamID struct{ MS, Seq uint64 }

// Compare orders ids as a stream does.
func (id StreamID) Compare(other StreamID) int {
	return cmp.Or(cmp.Compare(id.MS, other.MS), cmp.Compare(id.Seq, other.Seq))
}

func (id StreamID) less(other StreamID) bool { return id.Compare(other) < 0 }

// StreamInfo holds everything about a stream but its entries.
type StreamInfo struct {
	LastID, FirstID, MaxDeletedID StreamID
	EntriesAdded                  uint64
	Groups                        []Group
	Producers                     *Producers // nil: there never were any
	Miscounted                    bool       // it was stored with another length, as by release candidates of Redis 5
}

// Group is a consumer group.
type Group struct {
	Name        []byte
	LastID      StreamID
	EntriesRead int64 // -1: unknown
	Pending     []Pending
	Consumers   []Consumer
	// indexes in Pending of the entries without a consumer, in the order in which XNACK has released them
	Released []int
}

// NoConsumer is the Consumer of an entry that was released.
const NoConsumer = -1

// Pending is an entry that was delivered to a consumer and not acknowledged.
type Pending struct {
	ID        StreamID
	Consumer  int   // index in Group.Consumers, or NoConsumer
	Delivered int64 // milliseconds since 1970
	Count     uint64
}

// Consumer is a consumer of a group. Times are in milliseconds since 1970.
type Consumer struct {
	Name       []byte
	SeenTime   int64
	ActiveTime int64 // -1: never
}

// streamItemsMax bounds the fields of an entry.
const streamItemsMax = 1 << 20

// Flags of entries in the listpacks of a stream.
const (
	entryDeleted    = 1
	entrySameFields = 2 // the fields are those of the first entry
)

// stream reads a stream. It calls yield for the entries, and returns everything else.
func (r *reader) stream(form byte, yield func(id StreamID, fields [][]byte) bool) *StreamInfo {
	s := &StreamInfo{}
	var last, first StreamID
	count := uint64(0)
	r.entries(func(id StreamID, fields [][]byte) bool {
		if count > 0 && !last.less(id) {
			r.fail()
			return false
		}
		if count == 0 {
			first = id
		}
		last = id
		count++
		return yield(id, fields)
	})
	s.Miscounted = r.length() != count
	s.LastID = r.id()
	if s.LastID.less(last) {
		r.fail()
	}
	if form == typeStream {
		s.FirstID = first
		s.EntriesAdded = count
	} else {
		s.FirstID = r.id()
		s.MaxDeletedID = r.id()
		s.EntriesAdded = r.length()
	}
	names := make(map[string]bool)
	for n := r.length(); n > 0 && !r.bad; n-- {
		g := r.group(form, s)
		if names[string(g.Name)] {
			r.fail()
		}
		names[string(g.Name)] = true
		s.Groups = append(s.Groups, g)
	}
	if form >= typeStream4 {
		s.Producers = r.producers()
	}
	return s
}

// id reads an id that consists of two lengths.
func (r *reader) id() StreamID { return StreamID{r.length(), r.length()} }

// rawID reads an id that consists of 16 bytes.
func (r *reader) rawID() StreamID { return idOf(r.take(16)) }

func idOf(b []byte) StreamID {
	if len(b) != 16 {
		return StreamID{}
	}
	return StreamID{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}

// entries calls yield for the entries of a stream.
func (r *reader) entries(yield func(id StreamID, fields [][]byte) bool) {
	more := true
	for n := r.length(); n > 0 && more && !r.bad; n-- {
		name := r.string()
		if len(name) != 16 {
			r.fail()
			return
		}
		more = r.streamNode(idOf(name), r.openListpack(r.string()), yield)
	}
}

// streamNode calls yield for the entries of a listpack. It consists of the number of entries, the number of
// deleted ones, the fields of the first entry, 0, and the entries. Their ids are relative to the key of the
// listpack.
func (r *reader) streamNode(name StreamID, l *listpack, yield func(id StreamID, fields [][]byte) bool) bool {
	live := l.integer()
	deleted := l.integer()
	common := l.items(nil, l.integer())
	if l.integer() != 0 || live < 0 || deleted < 0 {
		r.fail()
	}
	var fields [][]byte
	for n := uint64(live) + uint64(deleted); n > 0 && !r.bad; n-- {
		flags := l.integer()
		id := StreamID{name.MS + uint64(l.integer()), name.Seq + uint64(l.integer())}
		fields = fields[:0]
		words := int64(3)
		if flags&entrySameFields != 0 {
			for _, field := range common {
				value, _ := l.next()
				fields = append(fields, field, value)
			}
			words += int64(len(common))
		} else {
			count := l.integer()
			if count < 0 || count > streamItemsMax {
				r.fail()
			}
			fields = l.items(fields, 2*count)
			words += 1 + 2*count
		}
		if back := l.integer(); back != words || r.bad {
			r.fail()
			return false
		}
		if flags&entryDeleted == 0 {
			live--
			if !yield(id, fields) {
				return false
			}
		}
	}
	if _, is := l.next(); is || live != 0 {
		r.fail()
	}
	return !r.bad
}

// integer returns the next entry, which must be an integer.
func (l *listpack) integer() int64 {
	entry, _ := l.next()
	v, err := strconv.ParseInt(string(entry), 10, 64)
	if err != nil {
		l.r.fail()
	}
	return v
}

// items appends the next n entries to dst.
func (l *listpack) items(dst [][]byte, n int64) [][]byte {
	if n < 0 || n > 2*streamItemsMax {
		l.r.fail()
	}
	for ; n > 0 && !l.r.bad; n-- {
		entry, ok := l.next()
		if !ok {
			l.r.fail()
		}
		dst = append(dst, entry)
	}
	return dst
}

// group reads a consumer group.
func (r *reader) group(form byte, s *StreamInfo) Group {
	g := Group{Name: r.string(), LastID: r.id(), EntriesRead: -1}
	if form != typeStream {
		g.EntriesRead = int64(r.length())
	} else {
		g.EntriesRead = s.readBefore(g.LastID)
	}
	for n := r.length(); n > 0 && !r.bad; n-- {
		p := Pending{ID: r.rawID(), Consumer: unassigned, Delivered: int64(r.uint64()), Count: r.length()}
		if len(g.Pending) > 0 && !g.Pending[len(g.Pending)-1].ID.less(p.ID) {
			r.fail()
		}
		g.Pending = append(g.Pending, p)
	}
	names := make(map[string]bool)
	for n := r.length(); n > 0 && !r.bad; n-- {
		c := Consumer{Name: r.string(), SeenTime: int64(r.uint64())}
		c.ActiveTime = c.SeenTime
		if form >= typeStream3 {
			c.ActiveTime = int64(r.uint64())
		}
		if names[string(c.Name)] {
			r.fail()
		}
		names[string(c.Name)] = true
		r.owned(&g, len(g.Consumers))
		g.Consumers = append(g.Consumers, c)
	}
	if form == typeStream5 {
		for n := r.length(); n > 0 && !r.bad; n-- {
			g.Released = append(g.Released, r.assign(g.Pending, NoConsumer))
		}
	}
	for _, p := range g.Pending {
		if p.Consumer == unassigned {
			r.fail()
		}
	}
	return g
}

// owned reads the ids of a consumer's pending entries, which are sorted as those of the group are.
func (r *reader) owned(g *Group, consumer int) {
	rest := g.Pending // a consumer lists its ids in order
	for n := r.length(); n > 0 && !r.bad; n-- {
		rest = rest[r.assign(rest, consumer):]
	}
}

// unassigned is the Consumer of a pending entry until the entry was found in the list of a consumer or in that of
// released ones.
const unassigned = NoConsumer - 1

// assign reads an id, gives its entry in pending to a consumer, and returns the index of the entry. The entry must
// exist, and must not have been assigned yet.
func (r *reader) assign(pending []Pending, consumer int) int {
	at, found := slices.BinarySearchFunc(pending, r.rawID(), func(p Pending, id StreamID) int {
		return p.ID.Compare(id)
	})
	if !found || pending[at].Consumer != unassigned {
		r.fail()
		return 0
	}
	pending[at].Consumer = consumer
	return at
}

// HasReleased reports whether a group has pending entries without a consumer.
func (s *StreamInfo) HasReleased() bool {
	return slices.ContainsFunc(s.Groups, func(g Group) bool { return len(g.Released) > 0 })
}

// WithoutReleased returns a copy of the group with its released entries assigned to the consumer named "", which is
// added if necessary.
func (g Group) WithoutReleased() Group {
	if len(g.Released) == 0 {
		return g
	}
	nameless := slices.IndexFunc(g.Consumers, func(c Consumer) bool { return len(c.Name) == 0 })
	if nameless < 0 {
		nameless = len(g.Consumers)
		g.Consumers = append(slices.Clip(g.Consumers), Consumer{ActiveTime: -1})
	}
	g.Pending = slices.Clone(g.Pending)
	for _, i := range g.Released {
		g.Pending[i].Consumer = nameless
	}
	g.Released = nil
	return g
}

// readBefore returns the number of entries that a group has read, for a stream of a version without such a
// counter; -1: unknown.
func (s *StreamInfo) readBefore(last StreamID) int64 {
	switch {
	case s.EntriesAdded == 0, last.less(s.FirstID):
		return 0
	case last == s.LastID:
		return int64(s.EntriesAdded)
	case last == s.FirstID:
		return 1
	}
	return -1
}
