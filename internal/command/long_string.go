package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Strings that SETBIT, BITFIELD, SETRANGE and APPEND make long are stored in chunks: see fsm.LongStringValue. These
// commands, and those that read a part of a string, handle both forms. All others get a chunked string as a whole.
// Chunks begin with cluster version 2.
const (
	// longStringMin is the length at which a write converts a string to chunks.
	longStringMin = 16 << 10
	// longStringMax is the maximum length of a chunked string. It matches Redis's limit.
	longStringMax = 512 << 20
)

// stringMax returns the length of the longest string that a command may build.
func stringMax(tx *fsm.Txn) int64 {
	if tx.Version() >= gate.LongStrings {
		return longStringMax
	}
	return MaxStringBytes
}

// anyString is like lookupString, but does not assemble chunked strings.
func anyString(tx *fsm.Txn, key []byte) (*fsm.Row, resp.Reply) { return asString(tx.LookupLazy(key)) }

// stringHeader is anyString for a command that needs only the length.
func stringHeader(tx *fsm.Txn, key []byte) (*fsm.Row, resp.Reply) {
	return asString(tx.LookupHeader(key))
}

func asString(row *fsm.Row) (*fsm.Row, resp.Reply) {
	if row != nil && !isString(row) {
		return nil, errWrongType
	}
	return row, resp.Reply{}
}

// stringLen returns the length of the string in a row, which may be nil.
func stringLen(tx *fsm.Txn, row *fsm.Row) int64 {
	switch {
	case row == nil:
		return 0
	case row.Kind == fsm.String:
		return int64(len(row.Value))
	}
	return tx.LongString(nil, row).Len()
}

// inChunks reports whether a write that results in a string of this size uses the chunked representation.
func inChunks(tx *fsm.Txn, row *fsm.Row, size int64) bool {
	return row != nil && row.Kind == fsm.LongString || size >= longStringMin && tx.Version() >= gate.LongStrings
}

// wholeMax returns the length of the longest chunked string that a command assembles in memory. That is MaxStringBytes,
// which is half of the smallest bound on a unit, unless a test has scaled the bounds down.
func wholeMax(tx *fsm.Txn) int64 {
	if maximum := tx.UnitBytes(); maximum > 0 {
		return min(maximum/2, MaxStringBytes)
	}
	return MaxStringBytes
}

// whole assembles a chunked string into a row of Kind String, and returns all other rows unchanged. The reply is an
// error if the string is too long to assemble. A row of Kind String is never rejected, however this node stores it,
// because proto-max-bulk-len may allow longer values.
func whole(tx *fsm.Txn, key []byte, row *fsm.Row) (*fsm.Row, resp.Reply) {
	if row == nil || row.Kind != fsm.LongString {
		return row, resp.Reply{}
	}
	s := tx.LongString(key, row)
	if s.Len() > wholeMax(tx) && s.InChunks() {
		return nil, errTooLong
	}
	return &fsm.Row{
		Kind:     fsm.String,
		Value:    s.Read(0, s.Len()),
		ExpireAt: row.ExpireAt,
		Version:  row.Version,
	}, resp.Reply{}
}

// textReply returns the row's string as a reply.
func textReply(tx *fsm.Txn, key []byte, row *fsm.Row) resp.Reply {
	if row.Kind == fsm.String {
		return resp.NewBulk(row.Value)
	}
	s := tx.LongString(key, row)
	return rangeReply(tx, s, 0, s.Len())
}

// rangeReply replies with the bytes [from, to) of a string. It returns an error if the range is too long to hold in
// memory and cannot be streamed. As in whole, the limit applies to chunked strings only.
func rangeReply(tx *fsm.Txn, s *fsm.LongStringValue, from, to int64) resp.Reply {
	if to-from > wholeMax(tx) && s.InChunks() && !s.Streams() {
		return errTooLong
	}
	return s.Reply(from, to)
}

// setLongBit completes SETBIT for a chunked string.
func setLongBit(tx *fsm.Txn, key []byte, row *fsm.Row, offset int64, on byte) resp.Reply {
	s := tx.LongString(key, row)
	at := offset / 8
	shift := 7 - offset&7
	b := byte(0)
	if at < s.Len() {
		b = s.Read(at, at+1)[0]
	}
	old := b >> shift & 1
	if old != on || at >= s.Len() { // otherwise WATCH must not see a change
		s.Write(at, []byte{b ^ (old^on)<<shift})
		s.Save()
		tx.Notify(fsm.EventString, "setbit", key)
	}
	return resp.NewInt(int64(old))
}

// longBitField executes the operations of BITFIELD on a string in chunks. lastBit is the highest one to write.
func longBitField(tx *fsm.Txn, key []byte, row *fsm.Row, ops []fieldOp, lastBit int64) resp.Reply {
	s := tx.LongString(key, row)
	grows := lastBit/8 >= s.Len()
	replies := make([]resp.Reply, len(ops))
	changed := false
	for i, op := range ops {
		from := op.offset / 8
		to := (op.offset+op.width-1)/8 + 1
		field := make([]byte, to-from)
		copy(field, s.Read(min(from, s.Len()), min(to, s.Len())))
		op.offset %= 8
		var change bool
		replies[i], change = op.do(field)
		if change {
			s.Write(from, field)
		}
		changed = changed || change || grows && op.kind != fieldGet && replies[i].Kind != resp.Null
	}
	if changed || grows { // otherwise WATCH must not see a change
		s.Write(max(s.Len(), lastBit/8+1), nil)
		s.Save()
	}
	if changed {
		tx.Notify(fsm.EventString, "setbit", key)
	}
	return resp.NewArray(replies)
}

// eachBits calls fn for each chunk of a string that overlaps the bits [from, end), with the range of those bits inside
// the chunk, until fn returns false.
func eachBits(s *fsm.LongStringValue, from, end int64, fn func(part []byte, from, end int64) bool) {
	if from >= end {
		return
	}
	at := from / 8
	s.Each(at, (end-1)/8+1, func(part []byte) bool {
		first := at * 8
		at += int64(len(part))
		return fn(part, max(from, first)-first, min(end, at*8)-first)
	})
}

// paddingError returns the error for a call whose padding fsm.Txn.Pad has rejected.
func paddingError(tx *fsm.Txn) resp.Reply {
	if tx.Version() < gate.NamedLimits {
		return errPadding
	}
	return resp.NewError("ERR too many zeros would have to be made at once (more than 1 GB): " +
		"send such commands one by one")
}
