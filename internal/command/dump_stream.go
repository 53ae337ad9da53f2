package command

import (
	"redoubt/fsm"
	"redoubt/internal/rdb"
)

func dumpStream(tx *fsm.Txn, key []byte, row *fsm.Row) []byte {
	s := tx.Stream(key, row)
	info := dumpCounters(s)
	for g := range s.Groups() {
		info.Groups = append(info.Groups, dumpGroup(tx, g))
	}
	info.Producers = dumpProducers(s.Producers())
	return rdb.AppendStream(nil, info, func(yield func(id rdb.StreamID, fields [][]byte) bool) {
		for e := range s.From(0, false) {
			if !yield(rdb.StreamID(e.ID), e.Fields) {
				return
			}
		}
	})
}

func dumpCounters(s *fsm.StreamValue) *rdb.StreamInfo {
	return &rdb.StreamInfo{LastID: rdb.StreamID(s.LastID), FirstID: rdb.StreamID(s.First()),
		MaxDeletedID: rdb.StreamID(s.MaxDeleted), EntriesAdded: s.Added}
}

// dumpProducers returns nil for a stream that never had any.
func dumpProducers(p *fsm.StreamProducers) *rdb.Producers {
	if !p.AreUsed() {
		return nil
	}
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

func dumpGroup(tx *fsm.Txn, g *fsm.StreamGroup) rdb.Group {
	group := rdb.Group{Name: g.Name, LastID: rdb.StreamID(g.LastID), EntriesRead: g.Read}
	index := make(map[string]int)
	for c := range g.Consumers() {
		index[string(c.Name)] = len(group.Consumers)
		group.Consumers = append(group.Consumers, dumpConsumer(tx, c))
	}
	for p := range g.Pending(fsm.StreamID{}) {
		group.Pending = append(group.Pending, rdb.Pending{ID: rdb.StreamID(p.ID), Consumer: index[string(g.Owner(p))],
			Delivered: tx.ToClock(p.Time), Count: p.Count})
	}
	return group
}

func dumpConsumer(tx *fsm.Txn, c *fsm.StreamConsumer) rdb.Consumer {
	return rdb.Consumer{Name: c.Name, SeenTime: tx.ToClock(c.Seen), ActiveTime: tx.ToClock(c.Active)}
}

func restoreStream(tx *fsm.Txn, key []byte, v *rdb.Value) {
	s := tx.Stream(key, nil)
	s.Fill(func(yield func(id fsm.StreamID, fields [][]byte) bool) {
		for id, fields := range v.Entries() {
			if !yield(fsm.StreamID(id), fields) {
				return
			}
		}
	})
	restoreStreamInfo(tx, s, v.Stream)
}

// restoreStreamInfo stores a stream that has its entries and no groups with all the rest.
func restoreStreamInfo(tx *fsm.Txn, s *fsm.StreamValue, info *rdb.StreamInfo) {
	s.LastID, s.MaxDeleted, s.Added = fsm.StreamID(info.LastID), fsm.StreamID(info.MaxDeletedID), info.EntriesAdded
	s.FillGroups(func() {
		for _, group := range info.Groups {
			restoreGroup(tx, s, group)
		}
	})
	if info.Producers != nil {
		restoreProducers(s, info.Producers)
	}
	s.Save()
}

func restoreProducers(s *fsm.StreamValue, all *rdb.Producers) {
	p := s.Producers()
	p.Duration, p.MostOfEach, p.Added, p.Repeated = all.Seconds, all.MostOfEach, all.Added, all.Repeated
	for _, one := range all.All {
		for _, e := range one.Entries {
			p.Note(one.Name, fsm.ProducedEntry{Name: e.Name, ID: fsm.StreamID(e.ID)})
		}
	}
	p.Save()
}

func restoreGroup(tx *fsm.Txn, s *fsm.StreamValue, group rdb.Group) {
	g := s.CreateGroup(group.Name, fsm.StreamID(group.LastID), group.EntriesRead)
	consumers := make([]*fsm.StreamConsumer, len(group.Consumers))
	for i, consumer := range group.Consumers {
		c := g.CreateConsumer(consumer.Name, tx.FromClock(consumer.SeenTime))
		c.Active = tx.FromClock(consumer.ActiveTime)
		c.Save()
		consumers[i] = c
	}
	for _, p := range group.Pending {
		consumers[p.Consumer].Give(fsm.StreamPending{ID: fsm.StreamID(p.ID), Time: tx.FromClock(p.Delivered), Count: p.Count})
	}
}
