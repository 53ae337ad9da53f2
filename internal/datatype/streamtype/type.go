package streamtype

import (
	"cmp"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
)

// Type describes streams.
var Type = datatype.Type{
	Kind:       datatype.Stream,
	Name:       "stream",
	Encoding:   encoding,
	Shift:      shift,
	Serialised: rdb.Stream,
	Dump:       dump,
	Restore:    restore,
	Export:     export,
	Extend:     extend,
}

func encoding(datatype.Store, []byte, *datatype.Row) string { return "stream" }

// The approximate memory of a pending entry and of a consumer while a payload is built.
const dumpedPendingBytes, dumpedConsumerBytes = 128, 256

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	s := Open(store, key, row)
	p := datatype.NewPayload(store)
	info := dumpCounters(s)
	for g := range s.Groups() {
		p.Add(g.PendingCount()*dumpedPendingBytes + g.ConsumerCount()*dumpedConsumerBytes)
		info.Groups = append(info.Groups, dumpGroup(store, g))
	}
	if producers := s.Producers(); producers.AreUsed() || info.HasReleased() {
		// Every format that supports released entries also includes producers.
		info.Producers = dumpProducers(producers)
	}
	return rdb.AppendStream(nil, info, func(yield func(id rdb.StreamID, fields [][]byte) bool) {
		for e := range s.From(0, false) {
			for _, text := range e.Fields {
				p.Text(text)
			}
			if !yield(rdb.StreamID(e.ID), e.Fields) {
				return
			}
		}
	})
}

func dumpCounters(s *Value) *rdb.StreamInfo {
	return &rdb.StreamInfo{
		LastID:       rdb.StreamID(s.LastID),
		FirstID:      rdb.StreamID(s.First()),
		MaxDeletedID: rdb.StreamID(s.MaxDeleted),
		EntriesAdded: s.Added,
	}
}

func dumpProducers(p *Producers) *rdb.Producers {
	all := &rdb.Producers{Seconds: p.Duration, MostOfEach: p.MostOfEach, Added: p.Added, Repeated: p.Repeated}
	for name, entries := range p.All() {
		one := rdb.Producer{Name: name}
		for e := range entries {
			one.Entries = append(one.Entries, rdb.Produced{Name: e.Name, ID: rdb.StreamID(e.ID)})
		}
		all.All = append(all.All, one)
	}
	return all
}

func dumpGroup(store datatype.Store, g *Group) rdb.Group {
	group := rdb.Group{Name: g.Name, LastID: rdb.StreamID(g.LastID), EntriesRead: g.Read}
	index := make(map[string]int)
	for c := range g.Consumers() {
		index[string(c.Name)] = len(group.Consumers)
		group.Consumers = append(group.Consumers, dumpConsumer(store, c))
	}
	var turns []uint64
	for p := range g.Pending(ID{}) {
		consumer := index[string(g.Owner(p))]
		if p.IsReleased() {
			consumer, group.Released = rdb.NoConsumer, append(group.Released, len(group.Pending))
		}
		turns = append(turns, p.turn)
		group.Pending = append(group.Pending, rdb.Pending{
			ID:        rdb.StreamID(p.ID),
			Consumer:  consumer,
			Delivered: store.ToClock(p.Time),
			Count:     p.Count,
		})
	}
	slices.SortFunc(group.Released, func(i, j int) int { return cmp.Compare(turns[i], turns[j]) })
	return group
}

func dumpConsumer(store datatype.Store, c *Consumer) rdb.Consumer {
	return rdb.Consumer{Name: c.Name, SeenTime: store.ToClock(c.Seen), ActiveTime: store.ToClock(c.Active)}
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	s := Open(store, key, nil)
	s.Fill(func(yield func(id ID, fields [][]byte) bool) {
		for id, fields := range v.Entries() {
			if !yield(ID(id), fields) {
				return
			}
		}
	})
	restoreStreamInfo(store, s, v.Stream)
}

// restoreStreamInfo adds counters, groups and producers to a stream that has only its entries so far, and saves the
// stream.
func restoreStreamInfo(store datatype.Store, s *Value, info *rdb.StreamInfo) {
	s.LastID = ID(info.LastID)
	s.MaxDeleted = ID(info.MaxDeletedID)
	s.Added = info.EntriesAdded
	s.FillGroups(func() {
		for _, group := range info.Groups {
			restoreGroup(store, s, group)
		}
	})
	if info.Producers != nil {
		restoreProducers(s, info.Producers)
	}
	s.Save()
}

func restoreProducers(s *Value, all *rdb.Producers) {
	p := s.Producers()
	p.Duration = all.Seconds
	p.MostOfEach = all.MostOfEach
	p.Added = all.Added
	p.Repeated = all.Repeated
	for _, one := range all.All {
		for _, e := range one.Entries {
			p.Note(one.Name, ProducedEntry{Name: e.Name, ID: ID(e.ID)})
		}
	}
	p.Save()
}

func restoreGroup(store datatype.Store, s *Value, group rdb.Group) {
	if store.Version() < gate.Redis810 {
		group = group.WithoutReleased()
	}
	g := s.CreateGroup(group.Name, ID(group.LastID), group.EntriesRead)
	consumers := make([]*Consumer, len(group.Consumers))
	for i, consumer := range group.Consumers {
		c := g.CreateConsumer(consumer.Name, store.FromClock(consumer.SeenTime))
		c.Active = store.FromClock(consumer.ActiveTime)
		c.Save()
		consumers[i] = c
	}
	for _, p := range group.Pending {
		if p.Consumer != rdb.NoConsumer {
			consumers[p.Consumer].Give(Pending{ID: ID(p.ID), Time: store.FromClock(p.Delivered), Count: p.Count})
		}
	}
	for _, i := range group.Released {
		g.Release(ID(group.Pending[i].ID), group.Pending[i].Count)
	}
}

func export(store datatype.Store, w *rdb.Writer, key rdb.Key, row *datatype.Row) {
	s := Open(store, key.Name, row)
	info := dumpCounters(s)
	if producers := s.Producers(); w.Format() == rdb.Redis86 && producers.AreUsed() {
		info.Producers = dumpProducers(producers)
	}
	w.Stream(key, &rdb.FileStream{
		Info:  info,
		Bytes: s.Bytes(),
		Entries: datatype.Counted(s.Len(), s.From(0, false), func(e Entry) rdb.StreamEntry {
			return rdb.StreamEntry{ID: rdb.StreamID(e.ID), Fields: e.Fields}
		}),
		Groups: datatype.Counted(s.GroupCount(), s.Groups(), exportGroup),
	})
}

func exportGroup(g *Group) rdb.FileGroup {
	return rdb.FileGroup{
		Name:        g.Name,
		LastID:      rdb.StreamID(g.LastID),
		EntriesRead: g.Read,
		Pending: datatype.Counted(g.PendingCount(), g.Pending(ID{}), func(p Pending) rdb.Pending {
			return rdb.Pending{ID: rdb.StreamID(p.ID), Delivered: g.s.store.ToClock(p.Time), Count: p.Count}
		}),
		Consumers: exportConsumers(g),
	}
}

// exportConsumers returns a group's consumers. The RDB file formats cannot represent released entries, so those are
// assigned to a consumer with an empty name, which is added if necessary.
func exportConsumers(g *Group) rdb.Counted[rdb.FileConsumer] {
	all := datatype.Counted(g.ConsumerCount(), g.Consumers(), exportConsumer)
	released := g.ReleasedCount()
	if released == 0 {
		return all
	}
	nameless := rdb.FileConsumer{Consumer: rdb.Consumer{ActiveTime: -1}}
	count := all.Len + 1
	own := g.Consumer(nil)
	if own != nil {
		nameless, count = exportConsumer(own), all.Len
	}
	nameless.Pending = rdb.Counted[rdb.StreamID]{
		Len: nameless.Pending.Len + released,
		All: func(yield func(rdb.StreamID) bool) {
			for p := range g.Pending(ID{}) {
				if (p.IsReleased() || own != nil && p.consumer == own.number) && !yield(rdb.StreamID(p.ID)) {
					return
				}
			}
		},
	}
	return rdb.Counted[rdb.FileConsumer]{Len: count, All: func(yield func(rdb.FileConsumer) bool) {
		if yield(nameless) {
			all.All(func(c rdb.FileConsumer) bool { return len(c.Name) == 0 || yield(c) })
		}
	}}
}

func exportConsumer(c *Consumer) rdb.FileConsumer {
	id := func(p Pending) rdb.StreamID { return rdb.StreamID(p.ID) }
	return rdb.FileConsumer{
		Consumer: dumpConsumer(c.g.s.store, c),
		Pending:  datatype.Counted(c.PendingCount(), c.Pending(ID{}), id),
	}
}

func extend(store datatype.Store, key []byte, row *datatype.Row, v *rdb.Value) bool {
	s := Open(store, key, row)
	for id := range v.Entries() {
		if s.Len() > 0 && ID(id).Compare(s.Last()) <= 0 {
			return false
		}
		break // Parse has checked the order of the others
	}
	if s.GroupCount() > 0 {
		return false
	}
	for id, fields := range v.Entries() {
		s.Add(ID(id), fields)
	}
	if info := v.Stream; info.EntriesAdded < uint64(s.Len()) {
		// Before Redis 7, the counters are estimated from the entries of this piece alone.
		info.EntriesAdded = uint64(s.Len())
		for i := range info.Groups {
			info.Groups[i].EntriesRead = -1
		}
	}
	restoreStreamInfo(store, s, v.Stream)
	return true
}
