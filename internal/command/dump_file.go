package command

import (
	"fmt"
	"iter"

	"redoubt/fsm"
	"redoubt/internal/rdb"
)

// fileDump writes the state as an RDB file.
type fileDump struct {
	tx     *fsm.Txn
	w      *rdb.Writer
	format rdb.Format
}

func (d fileDump) libraries() {
	for _, name := range d.tx.Libraries() {
		text, _, _ := d.tx.Library(name)
		d.w.Library(text)
	}
}

func (d fileDump) databases() {
	for db := range fsm.Databases {
		d.tx.Use(db)
		keys, expires := d.tx.Stored()
		if keys == 0 {
			continue
		}
		d.w.Database(db, keys, expires)
		for name, row := range d.tx.Rows() {
			d.value(rdb.Key{Name: name, ExpireAt: d.tx.ToClock(row.ExpireAt)}, row)
		}
	}
}

func (d fileDump) value(key rdb.Key, row *fsm.Row) {
	switch row.Kind {
	case fsm.String:
		d.w.String(key, row.Value)
	case fsm.LongString:
		s := d.tx.LongString(key.Name, row)
		d.w.LongString(key, s.Len(), s.Parts())
	case fsm.List:
		l := d.tx.List(key.Name, row)
		d.w.List(key, rdb.Counted[[]byte]{Len: l.Len(), All: func(yield func([]byte) bool) {
			l.Each(0, false, func(_ int64, element []byte) bool { return yield(element) })
		}})
	case fsm.Set:
		s := d.tx.Set(key.Name, row)
		d.w.Set(key, rdb.Counted[[]byte]{Len: s.Len(), All: s.All})
	case fsm.ZSet:
		z := d.tx.ZSet(key.Name, row)
		down := func(yield func(fsm.ScoredMember) bool) { z.Descend(z.Len()-1, yield) }
		d.w.ZSet(key, counted(z.Len(), down, func(m fsm.ScoredMember) rdb.Scored { return rdb.Scored(m) }))
	case fsm.Hash:
		d.hash(key, d.tx.Hash(key.Name, row))
	case fsm.Stream:
		d.stream(key, d.tx.Stream(key.Name, row))
	default:
		d.tx.Fail(fmt.Errorf("key %.100q has a type without a serialised form", key.Name))
	}
}

func (d fileDump) hash(key rdb.Key, h *fsm.HashValue) {
	if h.Len() == 0 { // all fields have expired
		return
	}
	d.w.Hash(key, d.tx.ToClock(h.FirstExpiry()), counted(h.Len(), h.Expiring(), func(f fsm.HashField) rdb.HashField {
		return rdb.HashField{Name: f.Name, Value: f.Value, ExpireAt: d.tx.ToClock(f.ExpireAt)}
	}))
}

func (d fileDump) stream(key rdb.Key, s *fsm.StreamValue) {
	info := dumpCounters(s)
	if d.format == rdb.Redis86 {
		info.Producers = dumpProducers(s.Producers())
	}
	d.w.Stream(key, &rdb.FileStream{Info: info, Bytes: s.Bytes(),
		Entries: counted(s.Len(), s.From(0, false), func(e fsm.StreamEntry) rdb.StreamEntry {
			return rdb.StreamEntry{ID: rdb.StreamID(e.ID), Fields: e.Fields}
		}),
		Groups: counted(s.GroupCount(), s.Groups(), d.group)})
}

func (d fileDump) group(g *fsm.StreamGroup) rdb.FileGroup {
	return rdb.FileGroup{Name: g.Name, LastID: rdb.StreamID(g.LastID), EntriesRead: g.Read,
		Pending: counted(g.PendingCount(), g.Pending(fsm.StreamID{}), func(p fsm.StreamPending) rdb.Pending {
			return rdb.Pending{ID: rdb.StreamID(p.ID), Delivered: d.tx.ToClock(p.Time), Count: p.Count}
		}),
		Consumers: counted(g.ConsumerCount(), g.Consumers(), d.consumer)}
}

func (d fileDump) consumer(c *fsm.StreamConsumer) rdb.FileConsumer {
	id := func(p fsm.StreamPending) rdb.StreamID { return rdb.StreamID(p.ID) }
	return rdb.FileConsumer{Consumer: dumpConsumer(d.tx, c), Pending: counted(c.PendingCount(), c.Pending(fsm.StreamID{}), id)}
}

// counted converts n elements while they are read.
func counted[From, To any](n int64, all iter.Seq[From], convert func(From) To) rdb.Counted[To] {
	return rdb.Counted[To]{Len: n, All: func(yield func(To) bool) {
		all(func(e From) bool { return yield(convert(e)) })
	}}
}
