package command

import (
	"bytes"
	"math"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// zstoreKeys are the keys of ZUNIONSTORE and its relatives: a destination and the counted sources.
var zstoreKeys = append(oneKey(KeyOW|KeyUpdate), countedKeys(2, KeyRO|KeyAccess)...)

var zsetCommands = []Spec{
	{
		Name:  "ZADD",
		Arity: -4,
		Syntax: "key [condition: NX | XX] [comparison: GT | LT] [change=CH] [increment=INCR] (data: " +
			"score member)...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Elements:   elementArgs{first: -1, step: -2},
		Summary:    "Adds members to a sorted set, or gives them other scores.",
		Run:        variant(zaddArgs, zaddOptions{}),
	},
	{
		Name:       "ZINCRBY",
		Arity:      4,
		Syntax:     "key increment member",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(log N), N members",
		Elements:   elementArgs{first: 3},
		Summary:    "Adds a number to the score of a member of a sorted set, which is 0 when it does not exist.",
		Run:        variant(zaddArgs, zaddOptions{incr: true}),
	},
	{
		Name:       "ZREM",
		Arity:      -3,
		Syntax:     "key member...",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Elements:   elementArgs{first: 2, step: 1},
		Summary:    "Removes members of a sorted set, and the set with the last one, and returns how many there were.",
		Run:        onKey(lookupZSet, cmdZRem),
	},
	{
		Name:       "ZCARD",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(1)",
		Summary:    "Counts the members of a sorted set.",
		Run:        onKey(lookupZSet, cmdLen),
	},
	{
		Name:       "ZSCORE",
		Arity:      3,
		Syntax:     "key member",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(log N), N members",
		Summary:    "Returns the score of a member of a sorted set.",
		Run:        onKey(lookupZSet, cmdZScore),
	},
	{
		Name:       "ZMSCORE",
		Arity:      -3,
		Syntax:     "key member...",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "6.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Summary:    "Returns the scores of several members of a sorted set.",
		Run:        onKey(lookupZSet, cmdZMScore),
	},
	{
		Name:       "ZRANK",
		Arity:      -3,
		Syntax:     "key member [WITHSCORE]",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "2.0.0",
		Complexity: "O(log N), N members",
		Summary:    "Returns the rank of a member of a sorted set, lowest score first.",
		Run:        cmdZRank,
	},
	{
		Name:       "ZREVRANK",
		Arity:      -3,
		Syntax:     "key member [WITHSCORE]",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "2.0.0",
		Complexity: "O(log N), N members",
		Summary:    "Returns the rank of a member of a sorted set, highest score first.",
		Run:        cmdZRevRank,
	},
	{
		Name:       "ZCOUNT",
		Arity:      4,
		Syntax:     "key min:double max:double",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "2.0.0",
		Complexity: "O(log N), N members",
		Summary:    "Counts the members of a sorted set with scores in a range.",
		Run:        variant(zcount, byScore),
	},
	{
		Name:       "ZLEXCOUNT",
		Arity:      4,
		Syntax:     "key min max",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "2.8.9",
		Complexity: "O(log N), N members",
		Summary:    "Counts the members of a sorted set, all of one score, in a range of names.",
		Run:        variant(zcount, byLex),
		Differs:    differsLex,
	},
	{
		Name:       "ZRANGE",
		Arity:      -4,
		Syntax:     "key start stop [sortby: BYSCORE | BYLEX] [REV] [LIMIT (offset count)] [WITHSCORES]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(log N + M), M members of N",
		Summary:    "Returns the members of a sorted set in a range of ranks, scores or names.",
		Run:        variant(zrangeReply, zrangeCall{auto: true}),
	},
	{
		Name:             "ZRANGESTORE",
		Arity:            -5,
		Syntax:           "dst src min max [sortby: BYSCORE | BYLEX] [REV] [LIMIT (offset count)]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             twoKeys(KeyOW|KeyUpdate, KeyRO|KeyAccess),
		Category:         CategoryZSet,
		Since:            "6.2.0",
		Complexity:       "O(log N + M log M), M members of N",
		Summary:          "Stores the members of a sorted set in a range of ranks, scores or names as another one.",
		Run:              cmdZRangeStore,
		BuildsLargeValue: true,
		BytesNeeded:      rangeBytesNeeded,
	},
	{
		Name:            "ZRANGEBYSCORE",
		Arity:           -4,
		Syntax:          "key min:double max:double [WITHSCORES] [LIMIT (offset count)]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryZSet,
		Since:           "1.0.5",
		Complexity:      "O(log N + M), M members of N",
		Summary:         "Returns the members of a sorted set with scores in a range.",
		Run:             variant(zrangeReply, zrangeCall{zrange: zrange{by: byScore}}),
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`ZRANGE` with the `BYSCORE` argument",
	},
	{
		Name:            "ZREVRANGEBYSCORE",
		Arity:           -4,
		Syntax:          "key max:double min:double [WITHSCORES] [LIMIT (offset count)]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryZSet,
		Since:           "2.2.0",
		Complexity:      "O(log N + M), M members of N",
		Summary:         "Returns the members of a sorted set with scores in a range, highest first.",
		Run:             variant(zrangeReply, zrangeCall{zrange: zrange{by: byScore}, reverse: true}),
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`ZRANGE` with the `REV` and `BYSCORE` arguments",
	},
	{
		Name:            "ZRANGEBYLEX",
		Arity:           -4,
		Syntax:          "key min max [LIMIT (offset count)]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryZSet,
		Since:           "2.8.9",
		Complexity:      "O(log N + M), M members of N",
		Summary:         "Returns the members of a sorted set, all of one score, in a range of names.",
		Run:             variant(zrangeReply, zrangeCall{zrange: zrange{by: byLex}}),
		Differs:         differsLex,
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`ZRANGE` with the `BYLEX` argument",
	},
	{
		Name:            "ZREVRANGEBYLEX",
		Arity:           -4,
		Syntax:          "key max min [LIMIT (offset count)]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryZSet,
		Since:           "2.8.9",
		Complexity:      "O(log N + M), M members of N",
		Summary:         "Returns the members of a sorted set, all of one score, in a range of names, last first.",
		Run:             variant(zrangeReply, zrangeCall{zrange: zrange{by: byLex}, reverse: true}),
		Differs:         differsLex,
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`ZRANGE` with the `REV` and `BYLEX` arguments",
	},
	{
		Name:            "ZREVRANGE",
		Arity:           -4,
		Syntax:          "key start:integer stop:integer [WITHSCORES]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryZSet,
		Since:           "1.2.0",
		Complexity:      "O(log N + M), M members of N",
		Summary:         "Returns the members of a sorted set in a range of ranks, highest score first.",
		Run:             variant(zrangeReply, zrangeCall{zrange: zrange{by: byRank}, reverse: true}),
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`ZRANGE` with the `REV` argument",
	},
	{
		Name:                  "ZREMRANGEBYRANK",
		Arity:                 4,
		Syntax:                "key start:integer stop:integer",
		Flags:                 Write,
		Keys:                  oneKey(KeyRW | KeyDelete),
		Category:              CategoryZSet,
		Since:                 "2.0.0",
		Complexity:            "O(M log N), M members of N",
		Summary:               "Removes the members of a sorted set in a range of ranks.",
		Run:                   variant(zremRange, byRank),
		BuildsLargeValueIf:    removesManyRanks,
		BuildsLargeValueUntil: gate.BoundedCalls,
	},
	{
		Name:       "ZREMRANGEBYSCORE",
		Arity:      4,
		Syntax:     "key min:double max:double",
		Flags:      Write,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryZSet,
		Since:      "1.2.0",
		Complexity: "O(M log N), M members of N",
		Summary:    "Removes the members of a sorted set with scores in a range.",
		Run:        variant(zremRange, byScore),
	},
	{
		Name:       "ZREMRANGEBYLEX",
		Arity:      4,
		Syntax:     "key min max",
		Flags:      Write,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryZSet,
		Since:      "2.8.9",
		Complexity: "O(M log N), M members of N",
		Summary:    "Removes the members of a sorted set, all of one score, in a range of names.",
		Run:        variant(zremRange, byLex),
		Differs:    differsLex,
	},
	{
		Name:                  "ZPOPMIN",
		Arity:                 -2,
		Syntax:                "key [count]",
		Flags:                 Write | Fast,
		Keys:                  oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:              CategoryZSet,
		Since:                 "5.0.0",
		Complexity:            "O(M log N), M members of N",
		Summary:               "Removes and returns the members of a sorted set with the lowest scores.",
		Run:                   cmdZPopMin,
		BuildsLargeValueIf:    popsMany,
		BuildsLargeValueUntil: gate.BoundedCalls,
	},
	{
		Name:                  "ZPOPMAX",
		Arity:                 -2,
		Syntax:                "key [count]",
		Flags:                 Write | Fast,
		Keys:                  oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:              CategoryZSet,
		Since:                 "5.0.0",
		Complexity:            "O(M log N), M members of N",
		Summary:               "Removes and returns the members of a sorted set with the highest scores.",
		Run:                   cmdZPopMax,
		BuildsLargeValueIf:    popsMany,
		BuildsLargeValueUntil: gate.BoundedCalls,
	},
	{
		Name:       "ZMPOP",
		Arity:      -4,
		Syntax:     "numkeys key... (where: MIN | MAX) [COUNT count]",
		Flags:      Write,
		Keys:       countedKeys(1, KeyRW|KeyAccess|KeyDelete),
		Category:   CategoryZSet,
		Since:      "7.0.0",
		Complexity: "O(K + M log N), K keys, M members of N",
		Summary:    "Removes and returns members of the first of several sorted sets that is not empty.",
		Run:        cmdZMPop,
	},
	{
		Name:       "ZRANDMEMBER",
		Arity:      -2,
		Syntax:     "key [options: count [WITHSCORES]]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "6.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns random members of a sorted set.",
		Run:        cmdZRandMember,
		Differs:    "A call returns at most a million members with repetitions.",
	},
	{
		Name:       "ZSCAN",
		Arity:      -3,
		Syntax:     "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryZSet,
		Since:      "2.8.0",
		Complexity: "O(1) a call, O(N) for all, N members",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns some members and scores of a sorted set, and the cursor to get the next ones with.",
		Run:        cmdZScan,
		Differs: "Cursors stay valid on all nodes, and no member is returned twice. " +
			"Supports NOSCORES from Valkey 9.",
	},
	{
		Name:         "ZUNION",
		Arity:        -3,
		Syntax:       "numkeys key... [WEIGHTS weight:integer...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]",
		Flags:        ReadOnly,
		Keys:         countedKeys(1, KeyRO|KeyAccess),
		Category:     CategoryZSet,
		Since:        "6.2.0",
		Complexity:   "O(N + M log M), N members in all, M of the result",
		Summary:      "Returns all members of several sorted sets, with their scores combined.",
		Run:          variant(combine, combination{name: "zunion", op: opUnion}),
		VersionOf:    versionOfAggregate(1),
		gatesOptions: true,
		Differs:      differsAggregate,
	},
	{
		Name:         "ZINTER",
		Arity:        -3,
		Syntax:       "numkeys key... [WEIGHTS weight:integer...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]",
		Flags:        ReadOnly,
		Keys:         countedKeys(1, KeyRO|KeyAccess),
		Category:     CategoryZSet,
		Since:        "6.2.0",
		Complexity:   "O(N K log N), N members of the smallest set, K sets",
		Summary:      "Returns the members that several sorted sets have in common, with their scores combined.",
		Run:          variant(combine, combination{name: "zinter", op: opInter}),
		VersionOf:    versionOfAggregate(1),
		gatesOptions: true,
		Differs:      differsAggregate,
	},
	{
		Name:       "ZDIFF",
		Arity:      -3,
		Syntax:     "numkeys key... [WITHSCORES]",
		Flags:      ReadOnly,
		Keys:       countedKeys(1, KeyRO|KeyAccess),
		Category:   CategoryZSet,
		Since:      "6.2.0",
		Complexity: "O(N K log N), N members of the first set, K sets",
		Summary:    "Returns the members of a sorted set that several others do not have.",
		Run:        variant(combine, combination{name: "zdiff", op: opDiff}),
	},
	{
		Name:  "ZUNIONSTORE",
		Arity: -4,
		Syntax: "destination numkeys key... [WEIGHTS weight:integer...] [AGGREGATE (SUM | MIN | " +
			"MAX | COUNT)]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             zstoreKeys,
		Category:         CategoryZSet,
		Since:            "2.0.0",
		Complexity:       "O(N + M log M), N members in all, M of the result",
		Summary:          "Stores all members of several sorted sets, with their scores combined.",
		Run:              variant(combineStore, combination{name: "zunionstore", op: opUnion}),
		VersionOf:        versionOfAggregate(2),
		gatesOptions:     true,
		Differs:          differsAggregate,
		BuildsLargeValue: true,
	},
	{
		Name:  "ZINTERSTORE",
		Arity: -4,
		Syntax: "destination numkeys key... [WEIGHTS weight:integer...] [AGGREGATE (SUM | MIN | " +
			"MAX | COUNT)]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             zstoreKeys,
		Category:         CategoryZSet,
		Since:            "2.0.0",
		Complexity:       "O(N K log N), N members of the smallest set, K sets",
		Summary:          "Stores the members that several sorted sets have in common, with their scores combined.",
		Run:              variant(combineStore, combination{name: "zinterstore", op: opInter}),
		VersionOf:        versionOfAggregate(2),
		gatesOptions:     true,
		Differs:          differsAggregate,
		BuildsLargeValue: true,
		BytesNeeded:      zsetBytesNeeded(opInter),
	},
	{
		Name:             "ZDIFFSTORE",
		Arity:            -4,
		Syntax:           "destination numkeys key...",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             zstoreKeys,
		Category:         CategoryZSet,
		Since:            "6.2.0",
		Complexity:       "O(N K log N), N members of the first set, K sets",
		Summary:          "Stores the members of a sorted set that several others do not have.",
		Run:              variant(combineStore, combination{name: "zdiffstore", op: opDiff}),
		BuildsLargeValue: true,
		BytesNeeded:      zsetBytesNeeded(opDiff),
	},
	{
		Name:       "ZINTERCARD",
		Arity:      -3,
		Syntax:     "numkeys key... [LIMIT limit]",
		Flags:      ReadOnly,
		Keys:       countedKeys(1, KeyRO|KeyAccess),
		Category:   CategoryZSet,
		Since:      "7.0.0",
		Complexity: "O(N K log N), N members of the smallest set, K sets",
		Summary:    "Counts the members that several sorted sets have in common.",
		Run:        cmdZInterCard,
	},
}

const differsLex = "With unequal scores the result is undefined, and differs from Redis's for large sets."

// Errors of sorted sets.
var (
	errZAddNXXX = resp.NewError("ERR XX and NX options at the same time are not compatible")
	errZAddGTLT = resp.NewError("ERR GT, LT, and/or NX options at the same time are not compatible")
	errZAddIncr = resp.NewError("ERR INCR option supports a single increment-element pair")
	errScoreNaN = resp.NewError("ERR resulting score is not a number (NaN)")
)

// lookupZSet returns the sorted set at a key, which is empty if there is no such key. The reply is the error if the key
// has another type, and the zero Reply otherwise.
func lookupZSet(tx *fsm.Txn, key []byte) (*fsm.ZSetValue, resp.Reply) {
	return zsetOf(tx, key, tx.Lookup(key))
}

// zsetOf is lookupZSet for a row that is already known.
func zsetOf(tx *fsm.Txn, key []byte, row *fsm.Row) (*fsm.ZSetValue, resp.Reply) {
	if row != nil && row.Kind != fsm.ZSet {
		return nil, errWrongType
	}
	return tx.ZSet(key, row), resp.Reply{}
}

// zaddOptions are the options of ZADD.
type zaddOptions struct{ nx, xx, gt, lt, ch, incr bool }

// add sets an option. It returns false if arg is not one.
func (o *zaddOptions) add(arg []byte) bool {
	for _, option := range []struct {
		name string
		set  *bool
	}{{"NX", &o.nx}, {"XX", &o.xx}, {"CH", &o.ch}, {"INCR", &o.incr}, {"GT", &o.gt}, {"LT", &o.lt}} {
		if isOption(arg, option.name) {
			*option.set = true
			return true
		}
	}
	return false
}

// zaddArgs parses the options, scores and members of ZADD, and executes it. Like Redis, it accepts the
// options for ZINCRBY, too.
func zaddArgs(tx *fsm.Txn, args [][]byte, o zaddOptions) resp.Reply {
	first := 2
	for first < len(args) && o.add(args[first]) {
		first++
	}
	words := args[first:]
	switch {
	case len(words) == 0 || len(words)%2 != 0:
		return errSyntax
	case o.nx && o.xx:
		return errZAddNXXX
	case o.gt && o.nx, o.lt && o.nx, o.gt && o.lt:
		return errZAddGTLT
	case o.incr && len(words) > 2:
		return errZAddIncr
	}
	members := make([]fsm.ScoredMember, 0, len(words)/2)
	for i := 0; i < len(words); i += 2 {
		score, ok := parseDouble(words[i])
		if !ok {
			return errNotFloat
		}
		members = append(members, fsm.ScoredMember{Member: words[i+1], Score: score})
	}
	return zadd(tx, args[1], members, o)
}

// zadd adds members with their scores or, with INCR, adds to their scores.
func zadd(tx *fsm.Txn, key []byte, members []fsm.ScoredMember, o zaddOptions) resp.Reply {
	z, bad := lookupZSet(tx, key)
	if bad.IsError() {
		return bad
	}
	if z.Len() > 0 || !o.xx {
		z.Expect(len(members))
	}
	var added, updated int64
	reply := resp.Nil // with INCR
	for _, m := range members {
		z.Update(m.Member, func(old float64, found bool) (float64, bool) {
			score := m.Score
			if o.incr && found {
				score += old
			}
			switch {
			case found && o.nx || !found && o.xx:
				return 0, false
			case math.IsNaN(score):
				reply = errScoreNaN
				return 0, false
			case found && (o.lt && score >= old || o.gt && score <= old):
				return 0, false
			}
			reply = resp.NewDouble(score)
			if !found {
				added++
			} else if score != old {
				updated++
			}
			return score, true
		})
	}
	if reply.IsError() {
		return reply
	}
	z.Save()
	if added+updated > 0 {
		event := "zadd"
		if o.incr {
			event = "zincr"
		}
		tx.Notify(fsm.EventZSet, event, key)
	}
	switch {
	case o.incr:
		return reply
	case o.ch:
		return resp.NewInt(added + updated)
	}
	return resp.NewInt(added)
}

func cmdZRem(tx *fsm.Txn, args [][]byte, z *fsm.ZSetValue) resp.Reply {
	return deleteElements(tx, fsm.EventZSet, "zrem", args[1], z, args[2:])
}

// scoreOrNil returns a score, or null if it was not found.
func scoreOrNil(score float64, found bool) resp.Reply {
	if !found {
		return resp.Nil
	}
	return resp.NewDouble(score)
}

func cmdZScore(_ *fsm.Txn, args [][]byte, z *fsm.ZSetValue) resp.Reply {
	return scoreOrNil(z.Score(args[2]))
}

func cmdZMScore(_ *fsm.Txn, args [][]byte, z *fsm.ZSetValue) resp.Reply {
	return resp.ArrayFrom(args[2:], func(member []byte) resp.Reply { return scoreOrNil(z.Score(member)) })
}

func cmdZRank(tx *fsm.Txn, args [][]byte) resp.Reply { return zrank(tx, args, "zrank", false) }

func cmdZRevRank(tx *fsm.Txn, args [][]byte) resp.Reply { return zrank(tx, args, "zrevrank", true) }

func zrank(tx *fsm.Txn, args [][]byte, name string, reverse bool) resp.Reply {
	withScore, none := len(args) == 4, resp.Nil
	switch {
	case len(args) > 4:
		return wrongArity(name)
	case withScore && !isOption(args[3], "WITHSCORE"):
		return errSyntax
	case withScore:
		none = resp.NilArray
	}
	z, bad := lookupZSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	rank, score, found := z.Rank(args[2])
	if !found {
		return none
	}
	if reverse {
		rank = z.Len() - 1 - rank
	}
	if withScore {
		return resp.ArrayOf(resp.NewInt(rank), resp.NewDouble(score))
	}
	return resp.NewInt(rank)
}

// scoredReply returns members as a reply, optionally with their scores.
func scoredReply(members *fsm.ScoredMembers, scores bool) resp.Reply {
	if !scores {
		return resp.Sequence(resp.Array, members.Len(), func(i int) resp.Reply {
			return resp.NewBulk(members.At(i).Member)
		})
	}
	return resp.Sequence(resp.Pairs, 2*members.Len(), func(i int) resp.Reply {
		if m := members.At(i / 2); i%2 == 0 {
			return resp.NewBulk(m.Member)
		}
		return resp.NewDouble(members.At(i / 2).Score)
	})
}

func cmdZRandMember(tx *fsm.Txn, args [][]byte) resp.Reply {
	count, bad := parseRandomCount(args, "WITHSCORES")
	if bad.IsError() {
		return bad
	}
	z, bad := lookupZSet(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case len(args) > 2:
		return randomMembers(tx, args[1], z, count, len(args) == 4)
	case z.Len() == 0:
		return resp.Nil
	}
	return resp.NewBulk(scoredAt(z, int64(tx.Rand()%uint64(z.Len()))).Member)
}

// scoredAt returns the member with a rank, which must exist.
func scoredAt(z *fsm.ZSetValue, rank int64) (at fsm.ScoredMember) {
	z.Ascend(rank, func(m fsm.ScoredMember) bool {
		at = m
		return false
	})
	return at
}

// randomMembers returns random members: count different ones or, if count is negative, -count with repetitions.
func randomMembers(tx *fsm.Txn, key []byte, z *fsm.ZSetValue, count int64, scores bool) resp.Reply {
	ranks, total, bad := pickRanks(tx, z.Len(), count)
	if bad.IsError() {
		return bad
	}
	return longScoredReply(tx, key, z, total, scores,
		func(z *fsm.ZSetValue, from int64, show func(m fsm.ScoredMember) bool) {
			if ranks == nil {
				z.Descend(total-1-from, show)
				return
			}
			for _, rank := range ranks[from:] {
				if !show(scoredAt(z, rank)) {
					return
				}
			}
		})
}

// longScoredReply is scoredReply for a reply that may be streamed from the sorted set at a key. each calls show for the
// elements from an index on, until show returns false.
func longScoredReply(tx *fsm.Txn, key []byte, z *fsm.ZSetValue, members int64, scores bool,
	each func(z *fsm.ZSetValue, from int64, show func(m fsm.ScoredMember) bool)) resp.Reply {
	kind := resp.Array
	if scores {
		kind = resp.Pairs
	}
	key = bytes.Clone(key)
	return tx.LongReplyOf(key, kind, members, func(at *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		z := z
		if at != tx {
			z, _ = lookupZSet(at, key)
		}
		each(z, from, func(m fsm.ScoredMember) bool {
			more := yield(resp.NewBulk(m.Member))
			if scores {
				more = yield(resp.NewDouble(m.Score))
			}
			return more
		})
	})
}

func cmdZScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	return elementScan(tx, args, lookupZSet, func(z *fsm.ZSetValue, from uint64, show showElement) uint64 {
		return z.Scan(from, func(m fsm.ScoredMember) bool { return show(m.Member, scannedScore(z, m.Score)) })
	})
}

// scannedScore returns a score as ZSCAN does: as a string, which has 17 digits for large sets.
func scannedScore(z *fsm.ZSetValue, score float64) []byte {
	if z.Large() && !math.IsInf(score, 0) {
		return strconv.AppendFloat(nil, score, 'g', 17, 64)
	}
	return resp.AppendDouble(nil, score)
}
