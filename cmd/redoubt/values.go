package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"redoubt/internal/rdb"
)

// send sends a command. The caller may reuse the arguments afterwards.
type send func(args ...[]byte) error

// Limits of a command that writes a part of a collection, unless a single element is larger.
const (
	batchArgs  = 1000
	batchBytes = 256 << 10
)

// batch collects arguments for a command that takes many elements.
type batch struct {
	send  send
	head  [][]byte // the command and the key
	args  [][]byte
	bytes int
}

func newBatch(to send, command string, key []byte) *batch {
	return &batch{send: to, head: [][]byte{[]byte(command), key}}
}

// add adds the arguments of one element.
func (b *batch) add(args ...[]byte) error {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	if b.bytes+size > batchBytes || len(b.args)+len(args) > batchArgs {
		if err := b.end(); err != nil {
			return err
		}
	}
	b.args, b.bytes = append(b.args, args...), b.bytes+size
	return nil
}

// end sends the remaining elements.
func (b *batch) end() error {
	if len(b.args) == 0 {
		return nil
	}
	err := b.send(slices.Concat(b.head, b.args)...)
	b.args, b.bytes = nil, 0
	return err
}

// stringPiece is how much of a string that is too long for one argument a command writes.
const stringPiece = 16 << 20

// writeString sends commands that replace a key with a string, which is not empty. The expiry time is 0 for a key that does
// not expire.
func writeString(to send, key, text []byte, at int64) error {
	piece, command := stringPiece, "SET"
	if len(text) <= rdb.StringBytesMax {
		piece = rdb.StringBytesMax
	}
	for part := range slices.Chunk(text, piece) {
		if err := to([]byte(command), key, part); err != nil {
			return err
		}
		command = "APPEND"
	}
	return expireAt(to, key, at)
}

// writeValue is writeString for the other kinds.
func writeValue(to send, key []byte, v *rdb.Value, at int64) error {
	if err := to([]byte("DEL"), key); err != nil {
		return err
	}
	var err error
	if v.Kind == rdb.Stream {
		err = writeStream(to, key, v)
	} else {
		err = writeCollection(to, key, v)
	}
	if err != nil {
		return err
	}
	return expireAt(to, key, at)
}

func expireAt(to send, key []byte, at int64) error {
	if at == 0 {
		return nil
	}
	return to([]byte("PEXPIREAT"), key, decimal(at))
}

// expireField sends when a field of a hash expires, if it does.
func expireField(to send, key, field []byte, at int64) error {
	if at <= 0 {
		return nil
	}
	return to([]byte("HPEXPIREAT"), key, decimal(at), []byte("FIELDS"), []byte("1"), field)
}

// writeCollection sends the elements of a list, set, sorted set or hash.
func writeCollection(to send, key []byte, v *rdb.Value) error {
	b := newBatch(to, map[rdb.Kind]string{rdb.List: "RPUSH", rdb.Set: "SADD", rdb.ZSet: "ZADD", rdb.Hash: "HSET"}[v.Kind], key)
	switch v.Kind {
	case rdb.ZSet:
		for member, score := range v.Members() {
			if err := b.add(scoreText(score), member); err != nil {
				return err
			}
		}
	case rdb.Hash:
		for field, value := range v.Fields() {
			if err := b.add(field, value); err != nil {
				return err
			}
		}
	default:
		for element := range v.Elements() {
			if err := b.add(element); err != nil {
				return err
			}
		}
	}
	if err := b.end(); err != nil || !v.Expires() {
		return err
	}
	for f := range v.Expiring() {
		if err := expireField(to, key, f.Name, f.ExpireAt); err != nil {
			return err
		}
	}
	return nil
}

func scoreText(score float64) []byte {
	switch {
	case math.IsInf(score, 1):
		return []byte("inf")
	case math.IsInf(score, -1):
		return []byte("-inf")
	}
	return strconv.AppendFloat(nil, score, 'g', -1, 64)
}

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func idText(id rdb.StreamID) []byte { return fmt.Appendf(nil, "%d-%d", id.MS, id.Seq) }

// writeStream sends a stream: its entries, its counters and its groups. Only an entry that exists can become pending, so those
// that are pending and were deleted get stand-ins until then.
func writeStream(to send, key []byte, v *rdb.Value) error {
	standIns, err := writeEntries(to, key, v)
	if err != nil {
		return err
	}
	s := streamState{StreamInfo: *v.Stream, length: v.Len + len(standIns)}
	s.EntriesAdded = max(s.EntriesAdded, uint64(s.length)) // before Redis 7 they were not counted
	if err := s.write(to, key); err != nil {
		return err
	}
	for _, g := range v.Stream.Groups {
		if err := writeGroup(to, key, &g); err != nil {
			return err
		}
	}
	return deleteStandIns(to, key, standIns, v)
}

// writeEntries sends the entries of a stream and the stand-ins, whose ids it returns.
func writeEntries(to send, key []byte, v *rdb.Value) (standIns []rdb.StreamID, err error) {
	var pending []rdb.StreamID
	for _, g := range v.Stream.Groups {
		for _, p := range g.Pending {
			pending = append(pending, p.ID)
		}
	}
	slices.SortFunc(pending, compareIDs)
	pending = slices.Compact(pending)
	add := func(id rdb.StreamID, fields ...[]byte) {
		if err == nil {
			err = to(slices.Concat([][]byte{[]byte("XADD"), key, idText(id)}, fields)...)
		}
	}
	standIn := func() {
		add(pending[0], []byte("f"), []byte("v"))
		standIns, pending = append(standIns, pending[0]), pending[1:]
	}
	for id, fields := range v.Entries() {
		for len(pending) > 0 && compareIDs(pending[0], id) < 0 {
			standIn()
		}
		if len(pending) > 0 && pending[0] == id {
			pending = pending[1:]
		}
		add(id, fields...)
	}
	for len(pending) > 0 && compareIDs(pending[0], v.Stream.LastID) <= 0 {
		standIn()
	}
	return standIns, err
}

// deleteStandIns trims those before the first entry, and deletes the others: a stream remembers the highest id that XDEL has
// deleted.
func deleteStandIns(to send, key []byte, ids []rdb.StreamID, v *rdb.Value) error {
	leading := len(ids)
	for first := range v.Entries() {
		leading, _ = slices.BinarySearchFunc(ids, first, compareIDs)
		break
	}
	b := newBatch(to, "XDEL", key)
	for _, id := range ids[leading:] {
		if err := b.add(idText(id)); err != nil {
			return err
		}
	}
	if err := b.end(); err != nil || leading == 0 {
		return err
	}
	return to([]byte("XTRIM"), key, []byte("MAXLEN"), decimal(int64(v.Len)))
}

func compareIDs(a, b rdb.StreamID) int {
	return cmp.Or(cmp.Compare(a.MS, b.MS), cmp.Compare(a.Seq, b.Seq))
}

// streamState is the state of a stream whose entries were sent.
type streamState struct {
	rdb.StreamInfo
	length int
	last   rdb.StreamID // of the entries that were sent
}

// write sends the ids and counters of the stream, unless adding the entries has set them already.
func (s *streamState) write(to send, key []byte) error {
	if s.length == 0 { // an entry that is trimmed at once creates the key
		id := s.LastID
		if id == (rdb.StreamID{}) {
			id.Seq = 1
		}
		if err := to([]byte("XADD"), key, []byte("MAXLEN"), []byte("0"), idText(id), []byte("f"), []byte("v")); err != nil {
			return err
		}
	} else if s.last == s.LastID && s.EntriesAdded == uint64(s.length) && s.MaxDeletedID == (rdb.StreamID{}) {
		return nil
	}
	return to([]byte("XSETID"), key, idText(s.LastID), []byte("ENTRIESADDED"), strconv.AppendUint(nil, s.EntriesAdded, 10),
		[]byte("MAXDELETEDID"), idText(s.MaxDeletedID))
}

// writeGroup sends a group with its consumers and their pending entries.
func writeGroup(to send, key []byte, g *rdb.Group) error {
	create := [][]byte{[]byte("XGROUP"), []byte("CREATE"), key, g.Name, idText(g.LastID)}
	if g.EntriesRead >= 0 {
		create = append(create, []byte("ENTRIESREAD"), decimal(g.EntriesRead))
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
		claim := [][]byte{[]byte("XCLAIM"), key, g.Name, g.Consumers[p.Consumer].Name, []byte("0")}
		for ; i < len(g.Pending) && len(claim) < batchArgs; i++ {
			next := g.Pending[i]
			if next.Consumer != p.Consumer || next.Delivered != p.Delivered || next.Count != p.Count {
				break
			}
			claim = append(claim, idText(next.ID))
		}
		claim = append(claim, []byte("TIME"), decimal(p.Delivered), []byte("RETRYCOUNT"), strconv.AppendUint(nil, p.Count, 10),
			[]byte("FORCE"), []byte("JUSTID"))
		if err := to(claim...); err != nil {
			return err
		}
	}
	return nil
}
