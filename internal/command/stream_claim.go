package command

import (
	"bytes"
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

var xpendingSpec = Spec{
	Name:       "XPENDING",
	Arity:      -3,
	Syntax:     "key group [filters: [IDLE min-idle-time:integer] start end count [consumer]]",
	Flags:      ReadOnly,
	Keys:       oneKey(KeyRO | KeyAccess),
	Category:   CategoryStream,
	Since:      "5.0.0",
	Complexity: "O(log N + M), N pending, M of them or of the consumers looked at",
	Tips:       tipsTime,
	Summary:    "Describes what is pending in a consumer group.",
	Run:        cmdXPending,
}

var xclaimSpec = Spec{
	Name:  "XCLAIM",
	Arity: -6,
	Syntax: "key group consumer min-idle-time id... [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT " +
		"count] [FORCE] [JUSTID] [LASTID lastid]",
	Flags:      Write | Fast | KeyMisses,
	Keys:       oneKey(KeyRW | KeyUpdate),
	Category:   CategoryStream,
	Since:      "5.0.0",
	Complexity: "O(M log N), M ids, N pending",
	Tips:       tipsTime,
	Summary:    "Gives entries that are pending too long to another consumer, and returns them.",
	Run:        cmdXClaim,
}

var xautoClaimSpec = Spec{
	Name:       "XAUTOCLAIM",
	Arity:      -6,
	Syntax:     "key group consumer min-idle-time start [COUNT count] [JUSTID]",
	Flags:      Write | Fast | KeyMisses,
	Keys:       oneKey(KeyRW | KeyDelete),
	Category:   CategoryStream,
	Since:      "6.2.0",
	Complexity: "O(M log N), M looked at, N pending",
	Tips:       tipsTime,
	Summary:    "Looks for entries that are pending too long, gives them to another consumer, and returns them.",
	Run:        cmdXAutoClaim,
}

var (
	errXClaimIdle     = resp.NewError("ERR Invalid min-idle-time argument for XCLAIM")
	errXClaimIdleOpt  = resp.NewError("ERR Invalid IDLE option argument for XCLAIM")
	errXClaimTime     = resp.NewError("ERR Invalid TIME option argument for XCLAIM")
	errXClaimRetry    = resp.NewError("ERR Invalid RETRYCOUNT option argument for XCLAIM")
	errXAutoClaimIdle = resp.NewError("ERR Invalid min-idle-time argument for XAUTOCLAIM")
	errXAutoClaimMany = resp.NewError("ERR COUNT must be > 0")
)

// xpendingArgs are the arguments of XPENDING with a range.
type xpendingArgs struct {
	minIdle, count int64
	first, last    fsm.StreamID
	consumer       []byte // nil: all consumers
}

func parseXPending(args [][]byte) (o xpendingArgs, bad resp.Reply) {
	var ok bool
	at := 3
	if isOption(args[3], "IDLE") {
		o.minIdle, ok = parseInt(args[4])
		if !ok {
			return o, errNotInteger
		}
		if len(args) < 8 {
			return o, errSyntax
		}
		at = 5
	}
	o.count, ok = parseInt(args[at+2])
	if !ok {
		return o, errNotInteger
	}
	o.first, o.last, bad = parseInterval(args[at], args[at+1])
	if bad.IsError() {
		return o, bad
	}
	if at+3 < len(args) {
		o.consumer = args[at+3]
	}
	return o, resp.Reply{}
}

func cmdXPending(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) != 3 && (len(args) < 6 || len(args) > 9) {
		return errSyntax
	}
	var o xpendingArgs
	if len(args) > 3 {
		var bad resp.Reply
		o, bad = parseXPending(args)
		if bad.IsError() {
			return bad
		}
	}
	_, g, bad := requireGroup(tx, args[1], args[2])
	switch {
	case bad.IsError():
		return bad
	case len(args) == 3:
		return pendingSummary(g)
	}
	pending := g.Pending(o.first)
	if o.consumer != nil {
		c := g.Consumer(o.consumer)
		if c == nil {
			return resp.ArrayOf()
		}
		pending = c.Pending(o.first)
	}
	elems := tx.NewList()
	for p := range pending {
		if elems.Len() >= o.count || p.ID.Compare(o.last) > 0 {
			break
		}
		if o.minIdle != 0 && !p.IsIdle(tx.Now(), o.minIdle) {
			continue
		}
		idle := max(tx.Now()-p.Time, 0)
		if p.IsReleased() {
			idle = -1
		}
		elems.Add(resp.ArrayOf(idReply(p.ID), resp.NewBulk(g.Owner(p)), resp.NewInt(idle), resp.NewInt(int64(p.Count))))
	}
	return elems.Reply(resp.Array)
}

// pendingSummary returns the number of pending entries of a group, the first and the last of their ids, and
// their number for each consumer.
func pendingSummary(g *fsm.StreamGroup) resp.Reply {
	count := g.PendingCount()
	if count == 0 {
		return resp.ArrayOf(resp.NewInt(0), resp.Nil, resp.Nil, resp.NilArray)
	}
	var first fsm.StreamID
	for p := range g.Pending(first) {
		first = p.ID
		break
	}
	listed := g.ListConsumers()
	consumers := make([]resp.Reply, 0, min(int64(len(listed)), count))
	for _, c := range listed {
		if c.Pending > 0 {
			consumers = append(consumers, resp.ArrayOf(resp.NewBulk(c.Name), resp.NewBulk(resp.Decimal(c.Pending))))
		}
	}
	return resp.ArrayOf(resp.NewInt(count), idReply(first), idReply(g.LastPending()), resp.NewArray(consumers))
}

// xclaimArgs are the arguments of XCLAIM.
type xclaimArgs struct {
	minIdle       int64
	ids           []fsm.StreamID
	time          int64 // of the delivery
	retries       int64 // -1: one more than before
	force, justID bool
	lastID        fsm.StreamID
}

func parseXClaim(tx *fsm.Txn, args [][]byte) (o xclaimArgs, bad resp.Reply) {
	var ok bool
	o.minIdle, ok = parseInt(args[4])
	if !ok {
		return o, errXClaimIdle
	}
	i := 5
	for ; i < len(args); i++ {
		id, bad := parseID(args[i])
		if bad.IsError() {
			break
		}
		o.ids = append(o.ids, id)
	}
	o.time = tx.Now()
	o.retries = -1
	for ; i < len(args); i++ {
		more := i+1 < len(args)
		switch opt := args[i]; {
		case isOption(opt, "FORCE"):
			o.force = true
			continue
		case isOption(opt, "JUSTID"):
			o.justID = true
			continue
		case isOption(opt, "IDLE") && more:
			o.time, ok = parseInt(args[i+1])
			if !ok {
				return o, errXClaimIdleOpt
			}
			o.time = tx.Now() - o.time
		case isOption(opt, "TIME") && more:
			o.time, ok = parseInt(args[i+1])
			if !ok {
				return o, errXClaimTime
			}
			o.time = tx.FromClock(o.time)
		case isOption(opt, "RETRYCOUNT") && more:
			o.retries, ok = parseInt(args[i+1])
			if !ok {
				return o, errXClaimRetry
			}
		case isOption(opt, "LASTID") && more:
			o.lastID, bad = parseID(args[i+1])
			if bad.IsError() {
				return o, bad
			}
		default:
			return o, errorf("Unrecognized XCLAIM option '%s'", cString(opt))
		}
		i++
	}
	if o.time < 0 || o.time > tx.Now() {
		o.time = tx.Now()
	}
	return o, resp.Reply{}
}

func cmdXClaim(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := requireGroup(tx, args[1], args[2])
	if bad.IsError() {
		return bad
	}
	o, bad := parseXClaim(tx, args)
	if bad.IsError() {
		return bad
	}
	if o.lastID.Compare(g.LastID) > 0 {
		g.LastID = o.lastID
		g.Save()
	}
	c := seenConsumer(tx, args[1], g, args[3])
	elems := tx.NewList()
	var claimed []fsm.StreamID
	for _, id := range o.ids {
		p, pending := g.FindPending(id)
		e, found := s.Get(id)
		switch {
		case !found:
			g.Forget(id)
			continue
		case !pending && !o.force:
			continue
		case !pending:
			p = fsm.StreamPending{ID: id, Count: 1}
		case o.minIdle > 0 && !p.IsIdle(tx.Now(), o.minIdle):
			continue
		}
		p.Time = o.time
		if o.retries >= 0 {
			p.Count = uint64(o.retries)
		} else if !o.justID {
			p.Count++
		}
		c.Give(p)
		c.Active = tx.Now()
		claimed = append(claimed, id)
		if o.justID || !elems.IsLong() {
			elems.Add(claimedReply(e, o.justID))
		}
	}
	c.Save()
	s.Save()
	if elems.Len() == int64(len(claimed)) {
		return elems.Reply(resp.Array)
	}
	// The entries are too large to collect, so they are read again while the reply is written.
	key := bytes.Clone(args[1])
	return tx.LongReplyOf(key, resp.Array, int64(len(claimed)),
		func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
			s, _ := lookupStream(tx, key)
			for _, id := range claimed[from:] {
				if e, _ := s.Get(id); !yield(entryReply(e)) {
					return
				}
			}
		})
}

func claimedReply(e fsm.StreamEntry, justID bool) resp.Reply {
	if justID {
		return idReply(e.ID)
	}
	return entryReply(e)
}

// xautoClaimArgs are the arguments of XAUTOCLAIM.
type xautoClaimArgs struct {
	minIdle int64
	from    fsm.StreamID
	count   int64 // of entries in the reply
	justID  bool
}

const (
	autoClaimCount    = 100 // by default
	autoClaimAttempts = 10  // times COUNT is the number of entries that a call examines
	autoClaimMax      = math.MaxInt64 / 16
)

func parseXAutoClaim(args [][]byte) (o xautoClaimArgs, bad resp.Reply) {
	var ok bool
	o.minIdle, ok = parseInt(args[4])
	if !ok {
		return o, errXAutoClaimIdle
	}
	o.from, bad = parseIntervalStart(args[5])
	if bad.IsError() {
		return o, bad
	}
	o.count = autoClaimCount
	for i := 6; i < len(args); i++ {
		switch {
		case isOption(args[i], "COUNT") && i+1 < len(args):
			i++
			o.count, ok = parseInt(args[i])
			if !ok || o.count < 1 || o.count > autoClaimMax {
				return o, errXAutoClaimMany
			}
		case isOption(args[i], "JUSTID"):
			o.justID = true
		default:
			return o, errSyntax
		}
	}
	return o, resp.Reply{}
}

func cmdXAutoClaim(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseXAutoClaim(args)
	if bad.IsError() {
		return bad
	}
	s, g, bad := requireGroup(tx, args[1], args[2])
	if bad.IsError() {
		return bad
	}
	c := seenConsumer(tx, args[1], g, args[3])
	claimed, deleted, next := o.claim(tx, s, g, c)
	c.Save()
	s.Save()
	return resp.ArrayOf(idReply(next), claimed.Reply(resp.Array), deleted.Reply(resp.Array))
}

// claim assigns entries that have been pending too long to a consumer, and drops pending entries that were deleted from
// the stream. It returns both lists and the ID at which the next call resumes, or 0-0 at the end.
func (o *xautoClaimArgs) claim(tx *fsm.Txn, s *fsm.StreamValue, g *fsm.StreamGroup,
	c *fsm.StreamConsumer) (claimed, deleted fsm.ReplyList, next fsm.StreamID) {
	claimed = tx.NewList()
	deleted = tx.NewList()
	attempts := o.count * autoClaimAttempts
	// The changes are applied after the loop, which iterates over the list that they modify.
	var give []fsm.StreamPending
	var forget []fsm.StreamID
	for p := range g.Pending(o.from) {
		if attempts == 0 || o.count == 0 || claimed.HasEnough() || deleted.HasEnough() {
			next = p.ID
			break
		}
		attempts--
		e, found := s.Get(p.ID)
		switch {
		case !found:
			forget = append(forget, p.ID)
			deleted.Add(idReply(p.ID))
		case o.minIdle > 0 && !p.IsIdle(tx.Now(), o.minIdle):
			continue
		default:
			p.Time = tx.Now()
			if !o.justID {
				p.Count++
			}
			give = append(give, p)
			claimed.Add(claimedReply(e, o.justID))
			c.Active = tx.Now()
		}
		o.count--
	}
	for _, p := range give {
		c.Give(p)
	}
	for _, id := range forget {
		g.Forget(id)
	}
	return claimed, deleted, next
}
