package command

import (
	"bytes"
	"iter"
	"math"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

var streamCommands = []Spec{
	{
		Name:  "XADD",
		Arity: -5,
		Syntax: "key [NOMKSTREAM] [condition: KEEPREF | DELREF | ACKED] " +
			"[idmp: (idmpauto-with-pid: idmpauto-token=IDMPAUTO pid:string) | (idmp-with-pid-iid: " +
			"idmp-token=IDMP pid:string iid:string)] [trim: (strategy: MAXLEN | MINID) [operator: equal== | " +
			"approximately=~] threshold [LIMIT count]] (id-selector: auto-id=* | id) (data: field value)...",
		Flags: Write | DenyOOM | Fast,
		Keys: Keys{{
			Flags: KeyRW | KeyUpdate,
			First: 1,
			Step:  1,
			Notes: "UPDATE instead of INSERT because of the optional trimming feature",
		}},
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(log N + M), N entries of the stream, M that are trimmed",
		Tips:       tipsTime,
		Summary:    "Appends an entry to a stream and returns its id.",
		Run:        cmdXAdd,
		Differs: "Supports the Redis 8.6 options. With ACKED, each command skips up to 1,000 entries that are still " +
			"needed, and the next resumes there.",
	},
	{
		Name:       "XLEN",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(1)",
		Summary:    "Counts the entries of a stream.",
		Run:        onKey(lookupStream, cmdXLen),
	},
	{
		Name:       "XRANGE",
		Arity:      -4,
		Syntax:     "key start end [COUNT count]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(log N + M), N entries of the stream, M returned",
		Summary:    "Returns the entries of a stream from an id to another one.",
		Run:        cmdXRange,
	},
	{
		Name:       "XREVRANGE",
		Arity:      -4,
		Syntax:     "key end start [COUNT count]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(log N + M), N entries of the stream, M returned",
		Summary:    "Returns the entries of a stream from an id to another one, last ones first.",
		Run:        cmdXRevRange,
	},
	{
		Name:       "XDEL",
		Arity:      -3,
		Syntax:     "key id...",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(M log N), M ids, N entries",
		Summary:    "Deletes entries of a stream and returns how many there were.",
		Run:        onKey(lookupStream, cmdXDel),
	},
	{
		Name:  "XTRIM",
		Arity: -4,
		Syntax: "key (trim: (strategy: MAXLEN | MINID) [operator: equal== | approximately=~] threshold [LIMIT count] " +
			"[condition: KEEPREF | DELREF | ACKED])",
		Flags:      Write,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(log N + M), N entries of the stream, M removed",
		Tips:       tipsTime,
		Summary:    "Deletes entries from the beginning of a stream and returns how many.",
		Run:        cmdXTrim,
		Differs: "MINID ~ ignores entries that XDEL has deleted at the end of a block. Supports options from Redis " +
			"8.2. With them, a call deletes, or passes over, at most 100,000 entries.",
	},
	{
		Name:       "XSETID",
		Arity:      -3,
		Syntax:     "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryStream,
		Since:      "5.0.0",
		Complexity: "O(log N), N entries",
		Summary:    "Sets the last id of a stream, and its counters.",
		Run:        cmdXSetID,
	},
	xreadSpec,
	xreadGroupSpec,
	xgroupSpec,
	xackSpec,
	xpendingSpec,
	xclaimSpec,
	xautoClaimSpec,
	xinfoSpec,
	xdelexSpec,
	xackdelSpec,
	xnackSpec,
	xcfgsetSpec,
}

var (
	errStreamID    = resp.NewError("ERR Invalid stream ID specified as stream command argument")
	errStreamStart = resp.NewError("ERR invalid start ID for the interval")
	errStreamEnd   = resp.NewError("ERR invalid end ID for the interval")
	errXAddZero    = resp.NewError("ERR The ID specified in XADD must be greater than 0-0")
	errXAddFull    = resp.NewError("ERR The stream has exhausted the last possible ID, unable to add more items")
	errXAddSmall   = resp.NewError("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	errXSetIDTop   = resp.NewError("ERR The ID specified in XSETID is smaller than the target stream top item")
	errXSetIDGiven = resp.NewError("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
	errXSetIDMax   = resp.NewError("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	errXSetIDAdded = resp.NewError("ERR entries_added must be positive")
	errXSetIDLen   = resp.NewError("ERR The entries_added specified in XSETID is smaller than the target stream length")
)

// lookupStream returns the stream at key, nil if the key does not exist, or a WRONGTYPE error.
func lookupStream(tx *fsm.Txn, key []byte) (*fsm.StreamValue, resp.Reply) {
	row := tx.Lookup(key)
	switch {
	case row == nil:
		return nil, resp.Reply{}
	case row.Kind != fsm.Stream:
		return nil, errWrongType
	}
	return tx.Stream(key, row), resp.Reply{}
}

// idForm describes which special forms of a stream id are accepted.
type idForm uint8

const (
	idStrict idForm = iota
	idMinMax        // also "-" and "+"
	idAuto          // also "<ms>-*"
)

// streamIDBytesMax bounds the length of an id in a call.
const streamIDBytesMax = 127

// parseStreamID parses an id. seq is used if the call has only the milliseconds. auto says that the id was "<ms>-*".
// The reply is the error, or the zero Reply.
func parseStreamID(arg []byte, form idForm, seq uint64) (id fsm.StreamID, auto bool, bad resp.Reply) {
	if len(arg) > streamIDBytesMax {
		return id, false, errStreamID
	}
	text := cString(arg)
	switch string(text) {
	case "-", "+":
		if form != idMinMax {
			return id, false, errStreamID
		}
		if text[0] == '+' {
			return fsm.MaxStreamID, false, resp.Reply{}
		}
		return id, false, resp.Reply{}
	}
	ms, rest, hasSeq := bytes.Cut(text, []byte("-"))
	var ok bool
	id.MS, ok = parseUnsigned(ms)
	if !ok {
		return id, false, errStreamID
	}
	id.Seq = seq
	if hasSeq {
		if form == idAuto && string(rest) == "*" {
			return id, true, resp.Reply{}
		}
		id.Seq, ok = parseUnsigned(rest)
		if !ok {
			return id, false, errStreamID
		}
	}
	return id, false, resp.Reply{}
}

// parseID parses an id without special forms.
func parseID(arg []byte) (fsm.StreamID, resp.Reply) {
	id, _, bad := parseStreamID(arg, idStrict, 0)
	return id, bad
}

func parseIDs(args [][]byte) ([]fsm.StreamID, resp.Reply) {
	ids := make([]fsm.StreamID, len(args))
	for i, arg := range args {
		id, bad := parseID(arg)
		if bad.IsError() {
			return nil, bad
		}
		ids[i] = id
	}
	return ids, resp.Reply{}
}

// parseUnsigned parses an unsigned integer as Redis does: it rejects what parseInt reads as a negative number, and
// reads everything else like C's strtoull, which accepts leading spaces, zeros and a sign.
func parseUnsigned(b []byte) (uint64, bool) {
	if n, ok := parseInt(b); ok {
		return uint64(n), n >= 0
	}
	return strtoull(bytes.TrimLeft(b, " \t\n\v\f\r"))
}

// parseInterval parses the limits of an interval of ids. A limit after "(" is exclusive; the result is always
// inclusive.
func parseInterval(from, to []byte) (first, last fsm.StreamID, bad resp.Reply) {
	first, bad = parseIntervalStart(from)
	if bad.IsError() {
		return first, last, bad
	}
	if len(to) > 1 && to[0] == '(' {
		last, _, bad = parseStreamID(to[1:], idStrict, math.MaxUint64)
		if bad.IsError() {
			return first, last, bad
		}
		var ok bool
		last, ok = last.Prev()
		if !ok {
			return first, last, errStreamEnd
		}
		return first, last, resp.Reply{}
	}
	last, _, bad = parseStreamID(to, idMinMax, math.MaxUint64)
	return first, last, bad
}

func parseIntervalStart(from []byte) (first fsm.StreamID, bad resp.Reply) {
	if len(from) > 1 && from[0] == '(' {
		first, bad = parseID(from[1:])
		if bad.IsError() {
			return first, bad
		}
		var ok bool
		first, ok = first.Next()
		if !ok {
			return first, errStreamStart
		}
		return first, resp.Reply{}
	}
	first, _, bad = parseStreamID(from, idMinMax, 0)
	return first, bad
}

// idReply returns an id as a reply.
func idReply(id fsm.StreamID) resp.Reply { return resp.NewBulk(appendID(make([]byte, 0, 24), id)) }

func appendID(dst []byte, id fsm.StreamID) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(dst, id.MS, 10), '-'), id.Seq, 10)
}

// entryReply returns an entry as a reply: its id, and its fields and values.
func entryReply(e fsm.StreamEntry) resp.Reply {
	return resp.ArrayOf(idReply(e.ID), resp.ArrayFrom(e.Fields, resp.NewBulk))
}

func cmdXAdd(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseXAdd(tx, args, true)
	switch {
	case bad.IsError():
		return bad
	case len(o.fields) < 2 || len(o.fields)%2 != 0:
		return wrongArity("xadd")
	case o.idGiven && !o.idAuto && o.id == fsm.StreamID{}:
		return errXAddZero
	}
	s, bad := lookupStream(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case s == nil && o.noMkStream:
		return resp.Nil
	case s == nil:
		s = tx.Stream(args[1], nil)
	}
	if o.producer != nil {
		if id, again := o.addedBefore(s); again {
			return idReply(id)
		}
	}
	if s.LastID == fsm.MaxStreamID {
		return errXAddFull
	}
	id := o.newID(tx, s)
	if id.Compare(s.LastID) <= 0 {
		return errXAddSmall
	}
	s.Add(id, o.fields)
	if o.producer != nil {
		o.noteProduced(s, id)
	}
	trimmed, _ := o.trim(tx, s, xaddKeptMax)
	s.Save()
	tx.Notify(fsm.EventStream, "xadd", args[1])
	if trimmed > 0 {
		tx.Notify(fsm.EventStream, "xtrim", args[1])
	}
	return idReply(id)
}

// newID returns the id of the entry to add. The caller has to check that it is above the last one.
func (o *xaddArgs) newID(tx *fsm.Txn, s *fsm.StreamValue) fsm.StreamID {
	switch {
	case o.idGiven && o.idAuto && o.id.MS == s.LastID.MS:
		if s.LastID.Seq == math.MaxUint64 {
			return s.LastID
		}
		return fsm.StreamID{MS: o.id.MS, Seq: s.LastID.Seq + 1}
	case o.idGiven:
		return o.id
	}
	if now := uint64(tx.ToClock(tx.Now())); now > s.LastID.MS {
		return fsm.StreamID{MS: now}
	}
	next, _ := s.LastID.Next()
	return next
}

func cmdXLen(_ *fsm.Txn, _ [][]byte, s *fsm.StreamValue) resp.Reply {
	if s == nil {
		return resp.NewInt(0)
	}
	return resp.NewInt(s.Len())
}

func cmdXRange(tx *fsm.Txn, args [][]byte) resp.Reply {
	return xrange(tx, args, args[2], args[3], false)
}

func cmdXRevRange(tx *fsm.Txn, args [][]byte) resp.Reply {
	return xrange(tx, args, args[3], args[2], true)
}

func xrange(tx *fsm.Txn, args [][]byte, from, to []byte, reverse bool) resp.Reply {
	first, last, bad := parseInterval(from, to)
	if bad.IsError() {
		return bad
	}
	count := int64(-1)
	for i := 4; i < len(args); i += 2 {
		if !isOption(args[i], "COUNT") || i+1 == len(args) {
			return errSyntax
		}
		n, ok := parseInt(args[i+1])
		if !ok {
			return errNotInteger
		}
		count = max(n, 0)
	}
	s, bad := lookupStream(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case s == nil:
		return resp.ArrayOf()
	case count == 0:
		return resp.NilArray
	}
	if count > 0 && count <= xrangeAtOnce || tx.Streams() && isShortStream(s) {
		entries := s.Range(first, last)
		if reverse {
			entries = s.Backward(first, last)
		}
		if list, whole := someEntries(tx, entries, count); whole {
			return list.Reply(resp.Array)
		}
	}
	begin, end := s.Ranks(first, last)
	if count >= 0 && count < end-begin {
		if reverse {
			begin = end - count
		} else {
			end = begin + count
		}
	}
	return entriesReply(tx, bytes.Clone(args[1]), begin, end, reverse)
}

// xrangeAtOnce is the highest COUNT for which the reply is built in memory, if it fits. A larger reply is streamed,
// which requires counting the entries first.
const xrangeAtOnce = 1000

// entryReplies returns a variant of entryReply that reuses memory. Each result must be added to one of tx's reply lists
// before the next call.
func entryReplies(tx *fsm.Txn) func(e fsm.StreamEntry) resp.Reply {
	if tx.Protocol() == 0 {
		return entryReply
	}
	var last resp.Reply
	return func(e fsm.StreamEntry) resp.Reply {
		if last.Elems == nil || len(last.Elems[1].Elems) != len(e.Fields) || !last.IsShort() {
			last = entryReply(e)
			return last
		}
		id, fields := &last.Elems[0], last.Elems[1].Elems
		id.Bytes = appendID(id.Bytes[:0], e.ID)
		for i := range fields {
			fields[i].Bytes = e.Fields[i]
		}
		return last
	}
}

// someEntries returns up to count entries, or all if count is below 1. whole is false if they have to be streamed.
func someEntries(tx *fsm.Txn, entries iter.Seq[fsm.StreamEntry], count int64) (list fsm.ReplyList, whole bool) {
	list = tx.NewList()
	reply := entryReplies(tx)
	for e := range entries {
		if list.IsLong() {
			return list, false
		}
		list.Add(reply(e))
		if list.Len() == count {
			break
		}
	}
	return list, true
}

// entriesReply returns the entries with ranks [from, to), optionally in reverse order.
func entriesReply(tx *fsm.Txn, key []byte, from, to int64, reverse bool) resp.Reply {
	return tx.LongReplyOf(key, resp.Array, to-from, func(tx *fsm.Txn, rank int64, yield func(resp.Reply) bool) {
		left := to - from - rank
		if left == 0 {
			return
		}
		at := from + rank
		if reverse {
			at = to - 1 - rank
		}
		s, _ := lookupStream(tx, key)
		reply := entryReplies(tx)
		for e := range s.From(at, reverse) {
			left--
			if !yield(reply(e)) || left == 0 {
				return
			}
		}
	})
}

func cmdXDel(tx *fsm.Txn, args [][]byte, s *fsm.StreamValue) resp.Reply {
	if s == nil {
		return resp.NewInt(0)
	}
	ids, bad := parseIDs(args[2:])
	if bad.IsError() {
		return bad
	}
	deleted := countTrue(ids, s.Delete)
	if deleted > 0 {
		s.Save()
		tx.Notify(fsm.EventStream, "xdel", args[1])
	}
	return resp.NewInt(deleted)
}

func cmdXSetID(tx *fsm.Txn, args [][]byte) resp.Reply {
	id, bad := parseID(args[2])
	if bad.IsError() {
		return bad
	}
	added, maxDeleted := int64(-1), fsm.StreamID{}
	for i := 3; i < len(args); i += 2 {
		last := i+1 == len(args)
		switch {
		case isOption(args[i], "ENTRIESADDED") && !last:
			var ok bool
			added, ok = parseInt(args[i+1])
			if !ok {
				return errNotInteger
			}
			if added < 0 {
				return errXSetIDAdded
			}
		case isOption(args[i], "MAXDELETEDID") && !last:
			maxDeleted, bad = parseID(args[i+1])
			if bad.IsError() {
				return bad
			}
			if id.Compare(maxDeleted) < 0 {
				return errXSetIDGiven
			}
		default:
			return errSyntax
		}
	}
	s, bad := lookupStream(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case s == nil:
		return errNoSuchKey
	case id.Compare(s.MaxDeleted) < 0:
		return errXSetIDMax
	case id.Compare(s.Last()) < 0:
		return errXSetIDTop
	case s.Len() > 0 && added >= 0 && s.Len() > added:
		return errXSetIDLen
	}
	s.LastID = id
	if added >= 0 {
		s.Added = uint64(added)
	}
	if maxDeleted != (fsm.StreamID{}) {
		s.MaxDeleted = maxDeleted
	}
	s.Save()
	tx.Notify(fsm.EventStream, "xsetid", args[1])
	return resp.OK
}
