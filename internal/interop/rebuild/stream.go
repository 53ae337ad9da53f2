package rebuild

import (
	"iter"
	"math"
	"slices"
	"strconv"

	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Stream sends a stream: its entries, its counters and its groups. The key must not exist. XCLAIM can only make an
// existing entry pending, so each pending entry that was deleted is temporarily replaced by a stand-in.
func Stream(to Send, key []byte, info *rdb.StreamInfo, entries iter.Seq2[rdb.StreamID, [][]byte]) error {
	s := stream{StreamInfo: info, to: to, key: key}
	if err := s.writeEntries(entries); err != nil {
		return err
	}
	if err := s.writeCounters(); err != nil {
		return err
	}
	for _, g := range info.Groups {
		if err := writeGroup(to, key, &g); err != nil {
			return err
		}
	}
	return s.deleteStandIns()
}

// stream is a stream that is being sent.
type stream struct {
	*rdb.StreamInfo
	to  Send
	key []byte

	length   int          // number of real entries
	last     rdb.StreamID // last ID sent, including stand-ins
	standIns []rdb.StreamID
	leading  int // stand-ins before the first real entry
}

// writeEntries sends the entries and the stand-ins.
func (s *stream) writeEntries(entries iter.Seq2[rdb.StreamID, [][]byte]) (err error) {
	var pending []rdb.StreamID
	for _, g := range s.Groups {
		for _, p := range g.Pending {
			pending = append(pending, p.ID)
		}
	}
	slices.SortFunc(pending, rdb.StreamID.Compare)
	pending = slices.Compact(pending)
	add := func(id rdb.StreamID, fields ...[]byte) {
		s.last = id
		if err == nil {
			err = s.to(slices.Concat([][]byte{[]byte("XADD"), s.key, IDText(id)}, fields)...)
		}
	}
	standIn := func() {
		add(pending[0], []byte("f"), []byte("v"))
		s.standIns = append(s.standIns, pending[0])
		pending = pending[1:]
		if s.length == 0 {
			s.leading++
		}
	}
	for id, fields := range entries {
		for len(pending) > 0 && pending[0].Compare(id) < 0 {
			standIn()
		}
		if len(pending) > 0 && pending[0] == id {
			pending = pending[1:]
		}
		add(id, fields...)
		if err != nil {
			return err
		}
		s.length++
	}
	for len(pending) > 0 && pending[0].Compare(s.LastID) <= 0 {
		standIn()
	}
	return err
}

// writeCounters sends the ids and counters of the stream, unless adding the entries has set them already.
func (s *stream) writeCounters() error {
	sent := uint64(s.length + len(s.standIns))
	added := max(s.EntriesAdded, sent) // Redis before 7.0 lacks this counter
	if sent == 0 {                     // an entry that is trimmed at once creates the key
		id := s.LastID
		if id == (rdb.StreamID{}) {
			id.Seq = 1
		}
		if err := s.to([]byte("XADD"), s.key, []byte("MAXLEN"), []byte("0"), IDText(id), []byte("f"),
			[]byte("v")); err != nil {
			return err
		}
	} else if s.last == s.LastID && added == sent && s.MaxDeletedID == (rdb.StreamID{}) {
		return nil
	}
	return s.to([]byte("XSETID"), s.key, IDText(s.LastID), []byte("ENTRIESADDED"), strconv.AppendUint(nil, added, 10),
		[]byte("MAXDELETEDID"), IDText(s.MaxDeletedID))
}

// deleteStandIns removes the stand-ins. Those before the first real entry are trimmed instead of deleted, because XDEL
// would change the stream's highest deleted id.
func (s *stream) deleteStandIns() error {
	b := NewBatch(s.to, "XDEL", s.key)
	for _, id := range s.standIns[s.leading:] {
		if err := b.Add(IDText(id)); err != nil {
			return err
		}
	}
	if err := b.End(); err != nil || s.leading == 0 {
		return err
	}
	return s.to([]byte("XTRIM"), s.key, []byte("MAXLEN"), resp.Decimal(int64(s.length)))
}

// writeGroup sends a group with its consumers and their pending entries.
func writeGroup(to Send, key []byte, g *rdb.Group) error {
	create := [][]byte{[]byte("XGROUP"), []byte("CREATE"), key, g.Name, IDText(g.LastID)}
	if g.EntriesRead >= 0 {
		create = append(create, []byte("ENTRIESREAD"), resp.Decimal(g.EntriesRead))
	}
	if err := to(create...); err != nil {
		return err
	}
	for _, c := range g.Consumers {
		if err := to([]byte("XGROUP"), []byte("CREATECONSUMER"), key, g.Name, c.Name); err != nil {
			return err
		}
	}
	for i := 0; i < len(g.Pending); { // entries that differ only in their ids go together
		p := g.Pending[i]
		if p.Consumer == rdb.NoConsumer {
			i++
			continue
		}
		claim := [][]byte{[]byte("XCLAIM"), key, g.Name, g.Consumers[p.Consumer].Name, []byte("0")}
		for ; i < len(g.Pending) && len(claim) < batchArgs; i++ {
			next := g.Pending[i]
			if next.Consumer != p.Consumer || next.Delivered != p.Delivered || next.Count != p.Count {
				break
			}
			claim = append(claim, IDText(next.ID))
		}
		claim = append(claim, []byte("TIME"), resp.Decimal(p.Delivered), []byte("RETRYCOUNT"),
			strconv.AppendUint(nil, p.Count, 10),
			[]byte("FORCE"), []byte("JUSTID"))
		if err := to(claim...); err != nil {
			return err
		}
	}
	return writeReleased(to, key, g)
}

// writeReleased sends the pending entries that have no consumer.
func writeReleased(to Send, key []byte, g *rdb.Group) error {
	for rest := g.Released; len(rest) > 0; {
		count := g.Pending[rest[0]].Count
		var ids [][]byte
		for ; len(rest) > 0 && len(ids) < batchArgs && g.Pending[rest[0]].Count == count; rest = rest[1:] {
			ids = append(ids, IDText(g.Pending[rest[0]].ID))
		}
		head := [][]byte{[]byte("XNACK"), key, g.Name, []byte("FAIL"), []byte("IDS"), resp.Decimal(int64(len(ids)))}
		tail := [][]byte{[]byte("RETRYCOUNT"), strconv.AppendUint(nil, min(count, math.MaxInt64), 10), []byte("FORCE")}
		if err := to(slices.Concat(head, ids, tail)...); err != nil {
			return err
		}
	}
	return nil
}
