package command

import (
	"bytes"
	"fmt"
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

const xreadLimitsSyntax = "[COUNT count] [MAXCOUNT maxcount:integer] [MAXSIZE maxsize:integer]"

var xreadSpec = Spec{
	Name:         "XREAD",
	Arity:        -4,
	Syntax:       xreadLimitsSyntax + " [BLOCK milliseconds] STREAMS (key... id...)",
	Flags:        ReadOnly | Blocking,
	Keys:         streamKeys(1),
	KeysOf:       xreadKeys(1, false),
	Category:     CategoryStream,
	Since:        "5.0.0",
	Complexity:   "O(log N + M), N entries of a stream, M returned",
	Summary:      "Returns the entries of streams after an id each.",
	Run:          cmdXRead,
	Wait:         waitXRead,
	VersionOf:    versionOfXREAD,
	gatesOptions: true,
	Differs:      "Supports MAXCOUNT and MAXSIZE from Redis 8.10. MAXSIZE counts RESP3 bytes.",
}

var xreadGroupSpec = Spec{
	Name:  "XREADGROUP",
	Arity: -7,
	Syntax: "GROUP (group-block: group consumer) " + xreadLimitsSyntax +
		" [BLOCK milliseconds] [CLAIM min-idle-time:integer] [NOACK] STREAMS (key... id...)",
	Flags:      Write | Blocking | KeyMisses,
	Keys:       streamKeys(4),
	KeysOf:     xreadKeys(4, true),
	Category:   CategoryStream,
	Since:      "5.0.0",
	Complexity: "O(M log N), N entries of a stream, M returned",
	Summary: "Returns entries of streams that no consumer of the group got before, " +
		"or what is pending with the consumer.",
	Differs: "Returns at most 100,000 entries per stream, and only one per remaining stream once the reply reaches " +
		"8 MB. The next call continues from there. Supports CLAIM from Redis 8.4, and MAXCOUNT and MAXSIZE as " +
		"for XREAD.",
	Run:          cmdXReadGroup,
	Wait:         waitXRead,
	VersionOf:    versionOfXREAD,
	gatesOptions: true,
}

var (
	errXReadGroup = resp.NewError("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
	errXReadNoAck = resp.NewError("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
	errXReadNew   = resp.NewError(
		"ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	errXGroupMissing = resp.NewError("ERR Missing GROUP option for XREADGROUP")
	errXGroupLast    = resp.NewError("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read " +
		"the history of this consumer by specifying a proper ID, or use the > ID to get new messages. " +
		"The $ ID would just return an empty result set.")
	errXGroupFinal = resp.NewError("ERR The + ID is meaningless in the context of XREADGROUP: you want to read " +
		"the history of this consumer by specifying a proper ID, or use the > ID to get new messages. " +
		"The + ID would just return an empty result set.")
	errTimeoutInt   = resp.NewError("ERR timeout is not an integer or out of range")
	errTimeoutRange = resp.NewError("ERR timeout is out of range")
	errTimeoutMinus = resp.NewError("ERR timeout is negative")
)

// newEntries stands for the id ">": the entries that the group has not delivered yet.
var newEntries = fsm.MaxStreamID

// xreadArgs are the arguments of XREAD and XREADGROUP. Reading starts after the ids.
type xreadArgs struct {
	group, consumer []byte // nil for XREAD
	noAck           bool
	claims          bool  // CLAIM was given: see stream_idle.go
	minIdle         int64 // its argument, in milliseconds
	count           int64 // 0: all
	budget          readBudget
	blocks          bool
	timeout         int64 // in milliseconds; 0: none
	first           int   // index of the first key
	keys, idArgs    [][]byte
	ids             []fsm.StreamID
}

// parseXRead parses all arguments but the ids, whose meaning depends on the streams: see resolve. It accepts the
// options that a cluster of this version has.
func parseXRead(now int64, version uint32, args [][]byte, grouped bool) (o xreadArgs, bad resp.Reply) {
	name, symbol := "xread", '$'
	if grouped {
		name, symbol = "xreadgroup", '>'
	}
	for i := 1; i < len(args) && o.keys == nil; i++ {
		more := len(args) - 1 - i
		switch opt := args[i]; {
		case version >= gate.Redis8 && isOption(opt, "CLAIM") && more > 0:
			i++
			bad = o.parseClaim(args[i], grouped)
		case version >= gate.Redis810 && (isOption(opt, "MAXCOUNT") || isOption(opt, "MAXSIZE")) && more > 0:
			i++
			bad = o.budget.parse(opt, args[i])
		case isOption(opt, "BLOCK") && more > 0:
			i++
			o.blocks = true
			o.timeout, bad = ParseTimeout(now, args[i])
		case isOption(opt, "COUNT") && more > 0:
			i++
			n, ok := parseInt(args[i])
			if !ok {
				return o, errNotInteger
			}
			o.count = max(n, 0)
		case isOption(opt, "STREAMS") && more > 0:
			if more%2 != 0 {
				return o, errorf(
					"Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.",
					name, symbol)
			}
			o.first = i + 1
			middle := o.first + more/2
			o.keys, o.idArgs = args[o.first:middle], args[middle:]
		case isOption(opt, "GROUP") && more > 1 && !grouped:
			return o, errXReadGroup
		case isOption(opt, "GROUP") && more > 1:
			o.group, o.consumer = args[i+1], args[i+2]
			i += 2
		case isOption(opt, "NOACK") && !grouped:
			return o, errXReadNoAck
		case isOption(opt, "NOACK"):
			o.noAck = true
		default:
			return o, errSyntax
		}
		if bad.IsError() {
			return o, bad
		}
	}
	switch {
	case o.keys == nil:
		return o, errSyntax
	case grouped && o.group == nil:
		return o, errXGroupMissing
	}
	return o, unless(o.budget.maxCount == 0 || o.budget.maxCount >= o.count, errMaxCountLow)
}

// streamKeys returns the keys of XREAD and XREADGROUP, whose options begin at this index.
func streamKeys(options int) Keys {
	return Keys{{Flags: KeyRO | KeyAccess, Keyword: "STREAMS", First: options, Last: -1, Step: 1, Limit: 2}}
}

// xreadKeys returns the KeysOf of XREAD or XREADGROUP.
func xreadKeys(options int, grouped bool) func(args [][]byte) []Key {
	ranges := streamKeys(options)
	return func(args [][]byte) []Key {
		o, bad := parseXRead(0, math.MaxUint32, args, grouped)
		if bad.IsError() {
			return ranges.of(args) // match Redis's keys; the call will be rejected
		}
		keys := make([]Key, len(o.keys))
		for i := range keys {
			keys[i] = Key{Index: o.first + i, Flags: ranges[0].Flags}
		}
		return keys
	}
}

// deliveredMax is the maximum number of entries that XREADGROUP returns from one stream. All nodes hold the resulting
// changes of the group in memory.
const deliveredMax = 100_000

// ParseTimeout parses a timeout in milliseconds that begins at the Unix time now.
func ParseTimeout(now int64, arg []byte) (ms int64, bad resp.Reply) {
	ms, ok := parseInt(arg)
	switch {
	case !ok:
		return 0, errTimeoutInt
	case ms < 0:
		return 0, errTimeoutMinus
	case ms > math.MaxInt64-now:
		return 0, errTimeoutRange
	}
	return ms, resp.Reply{}
}

// resolve determines the ids. It returns an error if a stream or a consumer group is missing that must exist.
func (o *xreadArgs) resolve(tx *fsm.Txn) resp.Reply {
	o.ids = make([]fsm.StreamID, len(o.keys))
	for i, key := range o.keys {
		s, bad := lookupStream(tx, key)
		switch {
		case bad.IsError():
			return bad
		case o.group != nil && (s == nil || s.Group(o.group) == nil):
			return resp.NewError(fmt.Sprintf(
				"NOGROUP No such key '%s' or consumer group '%s' in XREADGROUP with GROUP option",
				cString(key), cString(o.group)))
		}
		switch arg := string(cString(o.idArgs[i])); {
		case arg == "$" && o.group != nil:
			return errXGroupLast
		case arg == "$":
			if s != nil {
				o.ids[i] = s.LastID
			}
		case arg == "+" && tx.Version() >= gate.Redis8 && o.group != nil:
			return errXGroupFinal
		case arg == "+" && tx.Version() >= gate.Redis8:
			o.ids[i] = beforeFinal(s)
		case arg == ">" && o.group == nil:
			return errXReadNew
		case arg == ">":
			o.ids[i] = newEntries
		default:
			o.ids[i], bad = parseID(o.idArgs[i])
			if bad.IsError() {
				return bad
			}
		}
	}
	return resp.Reply{}
}

// beforeFinal returns the id just before the last entry of a stream, which may be nil.
func beforeFinal(s *fsm.StreamValue) (id fsm.StreamID) {
	if s == nil {
		return id
	}
	if s.Len() == 0 {
		return s.LastID
	}
	id, _ = s.Last().Prev() // no entry has the ID 0-0
	return id
}

func cmdXRead(tx *fsm.Txn, args [][]byte) resp.Reply {
	return xread(tx, args, false, (*xreadArgs).read)
}

func cmdXReadGroup(tx *fsm.Txn, args [][]byte) resp.Reply {
	return xread(tx, args, true, (*xreadArgs).readGroup)
}

// xread returns the entries that read finds in each stream. It omits streams for which read returns nothing.
func xread(tx *fsm.Txn, args [][]byte, grouped bool,
	read func(o *xreadArgs, tx *fsm.Txn, s *fsm.StreamValue, after fsm.StreamID) resp.Reply) resp.Reply {
	o, bad := parseXRead(tx.Now(), tx.Version(), args, grouped)
	if bad.IsError() {
		return bad
	}
	if grouped && tx.Version() >= gate.DeliveryLimit && (o.count == 0 || o.count > deliveredMax) {
		o.count = deliveredMax
	}
	if bad := o.resolve(tx); bad.IsError() {
		return bad
	}
	var streams []resp.Reply
	for i, key := range o.keys {
		if o.budget.isSpent() {
			break
		}
		s, _ := lookupStream(tx, key)
		if s == nil {
			continue
		}
		if entries := o.budget.spendOn(key,
			func() resp.Reply { return read(&o, tx, s, o.ids[i]) }); entries.Kind != resp.None {
			streams = append(streams, resp.NewBulk(bytes.Clone(key)), entries)
		}
	}
	if streams == nil {
		return resp.NilArray
	}
	return resp.NewPairMap(streams)
}

// read executes XREAD for one stream.
func (o *xreadArgs) read(tx *fsm.Txn, s *fsm.StreamValue, after fsm.StreamID) resp.Reply {
	from, ok := after.Next()
	if !ok {
		return resp.Reply{}
	}
	count := o.count
	if o.budget.isLimited() {
		count = o.budget.fit(s.Range(from, fsm.MaxStreamID), count) // 0 only if there is no entry
	}
	if !tx.Streams() || count > 0 && count <= xrangeAtOnce || isShortStream(s) {
		if list, whole := someEntries(tx, s.Range(from, fsm.MaxStreamID), count); whole {
			return someReply(&list)
		}
	}
	if s.Last().Compare(after) <= 0 {
		return resp.Reply{}
	}
	begin, end := s.Ranks(from, fsm.MaxStreamID)
	if count > 0 {
		end = min(end, begin+min(count, end-begin))
	}
	return entriesReply(tx, bytes.Clone(s.Key()), begin, end, false)
}

// isShortStream reports whether all entries of a stream fit into a reply that is built at once.
func isShortStream(s *fsm.StreamValue) bool {
	return s.Len() <= xrangeAtOnce && s.Bytes() <= resp.PartBytes
}

// hasEnough reports whether XREADGROUP has reached a limit and must stop reading a stream.
func (o *xreadArgs) hasEnough(entries *fsm.ReplyList) bool {
	return o.count > 0 && entries.Len() >= o.count || entries.HasEnough() || o.budget.isSpent()
}

// someReply returns the entries as an array, or the zero Reply if there are none.
func someReply(entries *fsm.ReplyList) resp.Reply {
	if entries.Len() == 0 {
		return resp.Reply{}
	}
	return entries.Reply(resp.Array)
}

// readGroup executes XREADGROUP for one stream.
func (o *xreadArgs) readGroup(tx *fsm.Txn, s *fsm.StreamValue, after fsm.StreamID) (entries resp.Reply) {
	g := s.Group(o.group)
	c := seenConsumer(tx, s.Key(), g, o.consumer)
	switch {
	case after != newEntries:
		entries = o.history(tx, s, g, c, after)
	default:
		list := tx.NewList()
		if o.claims {
			o.claimIdle(tx, s, g, c, &list)
		}
		if s.Last().Compare(g.LastID) > 0 && !o.hasEnough(&list) {
			o.deliver(tx, s, g, c, &list)
		}
		entries = someReply(&list)
	}
	c.Save()
	s.Save()
	return entries
}

// seenConsumer returns the consumer with this name, and updates its seen-time. It creates the consumer if
// there is none.
func seenConsumer(tx *fsm.Txn, key []byte, g *fsm.StreamGroup, name []byte) *fsm.StreamConsumer {
	c := g.Consumer(name)
	if c == nil {
		c = g.CreateConsumer(name, tx.Now())
		tx.Notify(fsm.EventStream, "xgroup-createconsumer", key)
	}
	c.Seen = tx.Now()
	return c
}

// deliver delivers new entries to a consumer, and adds them to the reply.
func (o *xreadArgs) deliver(
	tx *fsm.Txn, s *fsm.StreamValue, g *fsm.StreamGroup, c *fsm.StreamConsumer, entries *fsm.ReplyList,
) {
	from, _ := g.LastID.Next()
	counter := newReadCounter(tx, s)
	for e := range s.Range(from, fsm.MaxStreamID) {
		counter.advance(g, e.ID)
		if !o.noAck {
			c.Give(fsm.StreamPending{ID: e.ID, Time: tx.Now(), Count: 1})
			c.Active = tx.Now()
		}
		entries.Add(o.budget.spend(o.deliveredReply(e, 0, 0)))
		if o.hasEnough(entries) {
			break
		}
	}
	g.Save()
}

// history returns the pending entries of a consumer. It counts as a further delivery of those that are still
// in the stream.
func (o *xreadArgs) history(tx *fsm.Txn, s *fsm.StreamValue, g *fsm.StreamGroup, c *fsm.StreamConsumer,
	after fsm.StreamID) resp.Reply {
	entries := tx.NewList()
	var shown []fsm.StreamPending
	from, _ := after.Next()
	for p := range c.Pending(from) {
		e, found := s.Get(p.ID)
		if found {
			p.Time = tx.Now()
			p.Count++
			shown = append(shown, p)
			entries.Add(o.budget.spend(entryReply(e)))
		} else {
			entries.Add(o.budget.spend(resp.ArrayOf(idReply(p.ID), resp.NilArray)))
		}
		if o.hasEnough(&entries) {
			break
		}
	}
	for _, p := range shown {
		c.Give(p)
	}
	return entries.Reply(resp.Array)
}
