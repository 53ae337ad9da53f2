package command

import (
	"bytes"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Errors of ranges of sorted sets.
var (
	errScoreRange = resp.NewError("ERR min or max is not a float")
	errLexRange   = resp.NewError("ERR min or max not valid string range item")
	errRankLimit  = resp.NewError(
		"ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	errLexWithScores = resp.NewError("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
)

// rangeBy describes what the limits of a range are.
type rangeBy uint8

const (
	byAuto rangeBy = iota // an option says so; ranks by default
	byRank
	byScore
	byLex
)

// zrange is a range of a sorted set: either of ranks, or of the members for which low and high are true. low
// is false for members below the range, high for members above it.
type zrange struct {
	by          rangeBy
	start, stop int64 // ranks, as in the call
	low, high   func(m fsm.ScoredMember) bool
	empty       bool // no member can be in the range

	// The limits of a range of scores, and whether each is excluded.
	lowest, highest float64
	above, below    bool
}

// parseZRange parses the limits of a range. The reply is the error, or the zero Reply.
func parseZRange(by rangeBy, from, to []byte) (zrange, resp.Reply) {
	r := zrange{by: by}
	ok := true
	switch by {
	case byScore:
		ok = r.parseScores(from, to)
		return r, unless(ok, errScoreRange)
	case byLex:
		ok = r.parseLex(from, to)
		return r, unless(ok, errLexRange)
	}
	r.start, ok = parseInt(from)
	if ok {
		r.stop, ok = parseInt(to)
	}
	return r, unless(ok, errNotInteger)
}

// unless returns the error bad, or the zero Reply if ok is true.
func unless(ok bool, bad resp.Reply) resp.Reply {
	if ok {
		return resp.Reply{}
	}
	return bad
}

func (r *zrange) parseScores(from, to []byte) bool {
	low, above, lowOK := parseScoreBound(from)
	high, below, highOK := parseScoreBound(to)
	r.low = func(m fsm.ScoredMember) bool { return m.Score > low || m.Score == low && !above }
	r.high = func(m fsm.ScoredMember) bool { return m.Score < high || m.Score == high && !below }
	r.empty = low > high || low == high && (above || below)
	r.lowest = low
	r.highest = high
	r.above = above
	r.below = below
	return lowOK && highOK
}

// lexBound is a limit of a range of names. infinite is -1 for "-" and 1 for "+", which are before and after
// all names.
type lexBound struct {
	name     []byte
	open     bool
	infinite int
}

func parseLexBound(arg []byte) (b lexBound, ok bool) {
	if len(arg) == 0 {
		return b, false
	}
	switch arg[0] {
	case '+', '-':
		b.infinite = 1
		if arg[0] == '-' {
			b.infinite = -1
		}
		b.open = true
		return b, len(cString(arg)) == 1
	case '(', '[':
		return lexBound{name: arg[1:], open: arg[0] == '('}, true
	}
	return b, false
}

// compare compares the limit with a name, or with "-" or "+" if infinite is not 0.
func (b lexBound) compare(name []byte, infinite int) int {
	if b.infinite != 0 || infinite != 0 {
		return b.infinite - infinite
	}
	return bytes.Compare(b.name, name)
}

func (r *zrange) parseLex(from, to []byte) bool {
	low, lowOK := parseLexBound(from)
	high, highOK := parseLexBound(to)
	r.low = func(m fsm.ScoredMember) bool {
		c := low.compare(m.Member, 0)
		return c < 0 || c == 0 && !low.open
	}
	r.high = func(m fsm.ScoredMember) bool {
		c := high.compare(m.Member, 0)
		return c > 0 || c == 0 && !high.open
	}
	c := low.compare(high.name, high.infinite)
	r.empty = c > 0 || c == 0 && (low.open || high.open)
	return lowOK && highOK
}

// ranks returns the range as ranks [from, to). Like Redis, it searches names from the end at which the reply
// begins. That matters in a small set whose members do not all have the same score.
func (r *zrange) ranks(tx *fsm.Txn, z *fsm.ZSetValue, reverse bool) (from, to int64) {
	n := z.Len()
	if n == 0 || r.empty {
		return 0, 0
	}
	if r.by == byRank {
		return r.byRank(n, reverse)
	}
	if r.by == byScore && tx.Version() >= gate.ProportionalCost { // earlier versions charge for the searches below
		return z.CountBelow(r.lowest, r.above), z.CountBelow(r.highest, !r.below)
	}
	not := func(is func(fsm.ScoredMember) bool) func(fsm.ScoredMember) bool {
		return func(m fsm.ScoredMember) bool { return !is(m) }
	}
	if !r.low(scoredAt(z, n-1)) || !r.high(scoredAt(z, 0)) {
		return 0, 0
	}
	if reverse {
		last := z.Last(n, r.high)
		if last < 0 || !r.low(scoredAt(z, last)) {
			return 0, 0
		}
		return z.Last(last, not(r.low)) + 1, last + 1
	}
	first := z.First(0, r.low)
	if first == n || !r.high(scoredAt(z, first)) {
		return 0, 0
	}
	return first, z.First(first, not(r.high))
}

// byRank is ranks for a range of ranks, in which negative ones count from the end.
func (r *zrange) byRank(n int64, reverse bool) (from, to int64) {
	from, to = within(r.start, r.stop, n)
	if reverse && from < to {
		return n - to, n - from
	}
	return from, to
}

// zrangeCall is a call of ZRANGE, ZREVRANGE, ZRANGEBYSCORE and the like.
type zrangeCall struct {
	zrange
	reverse       bool
	auto          bool // the option REV is allowed
	withScores    bool
	store         bool
	offset, limit int64 // a negative limit means none
}

// parse parses the arguments after the key. The reply is the error, or the zero Reply.
func (c *zrangeCall) parse(args [][]byte) resp.Reply {
	if bad := c.parseOptions(args[2:]); bad.IsError() {
		return bad
	}
	if c.by == byAuto {
		c.by = byRank
	}
	switch {
	case c.limit != -1 && c.by == byRank:
		return errRankLimit
	case c.withScores && c.by == byLex:
		return errLexWithScores
	}
	from, to := args[0], args[1]
	if c.reverse && c.by != byRank {
		from, to = to, from
	}
	var bad resp.Reply
	c.zrange, bad = parseZRange(c.by, from, to)
	return bad
}

func (c *zrangeCall) parseOptions(args [][]byte) resp.Reply {
	c.limit = -1
	autoBy := c.by == byAuto
	for i := 0; i < len(args); i++ {
		switch {
		case !c.store && isOption(args[i], "WITHSCORES"):
			c.withScores = true
		case isOption(args[i], "LIMIT") && i+2 < len(args):
			var bad resp.Reply
			c.offset, c.limit, bad = parseIntPair(args[i+1:])
			if bad.IsError() {
				return bad
			}
			i += 2
		case c.auto && !c.reverse && isOption(args[i], "REV"):
			c.reverse = true
		case autoBy && c.by == byAuto && isOption(args[i], "BYLEX"):
			c.by = byLex
		case autoBy && c.by == byAuto && isOption(args[i], "BYSCORE"):
			c.by = byScore
		default:
			return errSyntax
		}
	}
	return resp.Reply{}
}

// wanted returns the ranks [from, to) of the members that the call asks for.
func (c *zrangeCall) wanted(tx *fsm.Txn, z *fsm.ZSetValue) (from, to int64) {
	from, to = c.ranks(tx, z, c.reverse)
	if c.by != byRank {
		from, to = c.limited(from, to)
	}
	return from, max(from, to)
}

// eachRank calls fn for the members with ranks [from, to), optionally in reverse order, until fn returns false.
func eachRank(z *fsm.ZSetValue, from, to int64, reverse bool, fn func(m fsm.ScoredMember) bool) {
	left := to - from
	next := func(m fsm.ScoredMember) bool {
		left--
		return fn(m) && left > 0
	}
	switch {
	case left == 0:
	case reverse:
		z.Descend(to-1, next)
	default:
		z.Ascend(from, next)
	}
}

// limited applies LIMIT to ranks. A negative offset selects nothing.
func (c *zrangeCall) limited(from, to int64) (int64, int64) {
	if c.offset < 0 || c.offset >= to-from {
		return 0, 0
	}
	size := to - from - c.offset
	if c.limit >= 0 {
		size = min(size, c.limit)
	}
	if c.reverse {
		to -= c.offset
		return to - size, to
	}
	from += c.offset
	return from, from + size
}

func zrangeReply(tx *fsm.Txn, args [][]byte, c zrangeCall) resp.Reply {
	if bad := c.parse(args[2:]); bad.IsError() {
		return bad
	}
	z, bad := lookupZSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	from, to := c.wanted(tx, z)
	return longScoredReply(tx, args[1], z, to-from, c.withScores,
		func(z *fsm.ZSetValue, rank int64, show func(m fsm.ScoredMember) bool) {
			if c.reverse {
				eachRank(z, from, to-rank, true, show)
			} else {
				eachRank(z, from+rank, to, false, show)
			}
		})
}

func cmdZRangeStore(tx *fsm.Txn, args [][]byte) resp.Reply {
	c := zrangeCall{auto: true, store: true}
	if bad := c.parse(args[3:]); bad.IsError() {
		return bad
	}
	z, bad := lookupZSet(tx, args[2])
	if bad.IsError() {
		return bad
	}
	from, to := c.wanted(tx, z)
	members := tx.CollectMembers(func(yield func(fsm.ScoredMember) bool) { eachRank(z, from, to, c.reverse, yield) })
	if members.Len() == 0 {
		remove(tx, args[1])
		return resp.NewInt(0)
	}
	if c.by == byRank && int64(members.Len()) > tx.Packing().ZSetEntries && tx.Version() >= gate.PagesOnce {
		// Each page is written once.
		return storeZSet(tx, args[1], members, "zrangestore")
	}
	out := tx.ZSet(args[1], nil)
	if c.by == byRank { // only then Redis knows the number of members before it chooses an encoding
		out.Expect(members.Len())
	}
	for m := range members.All() {
		out.Set(m.Member, m.Score)
	}
	out.Save()
	tx.Notify(fsm.EventZSet, "zrangestore", args[1])
	return resp.NewInt(int64(members.Len()))
}

func zcount(tx *fsm.Txn, args [][]byte, by rangeBy) resp.Reply {
	_, from, to, bad := findZRange(tx, args, by)
	if bad.IsError() {
		return bad
	}
	return resp.NewInt(to - from)
}

// findZRange returns the sorted set of a call, and the ranks [from, to) of its range.
func findZRange(tx *fsm.Txn, args [][]byte, by rangeBy) (z *fsm.ZSetValue, from, to int64, bad resp.Reply) {
	r, bad := parseZRange(by, args[2], args[3])
	if bad.IsError() {
		return nil, 0, 0, bad
	}
	z, bad = lookupZSet(tx, args[1])
	if bad.IsError() {
		return nil, 0, 0, bad
	}
	from, to = r.ranks(tx, z, false)
	return z, from, to, bad
}

// removesManyRanks reports whether a ZREMRANGEBYRANK may move the remaining members to new pages.
func removesManyRanks(args [][]byte) bool {
	if len(args) != 4 {
		return false
	}
	r, bad := parseZRange(byRank, args[2], args[3])
	return !bad.IsError() && (r.start < 0) == (r.stop < 0) && r.stop-r.start > manyRanks
}

var zremRangeEvents = [...]string{byRank: "zremrangebyrank", byScore: "zremrangebyscore", byLex: "zremrangebylex"}

func zremRange(tx *fsm.Txn, args [][]byte, by rangeBy) resp.Reply {
	z, from, to, bad := findZRange(tx, args, by)
	if bad.IsError() {
		return bad
	}
	z.DeleteRange(from, to)
	// In Redis, a lexical range over unequal scores gives unpredictable results, so replicas receive the ranks.
	if replicas := tx.Replicas(); replicas != nil && to > from {
		replicas.For(args[1]).Add("ZREMRANGEBYRANK", args[1], resp.Decimal(from), resp.Decimal(to-1))
	}
	z.Save()
	if to > from {
		notifyRemoval(tx, fsm.EventZSet, zremRangeEvents[by], args[1], z.Len())
	}
	return resp.NewInt(to - from)
}
