package command

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// effects describes how a command's changes are sent to Redis replicas. The zero value sends every stored value in
// full, which is always correct. The other styles save bandwidth for commands that modify part of a large value;
// TestGrowth detects commands that need one. Any change here requires a version gate.
type effects struct {
	style replication.Style
	// rewrite adapts a call that has succeeded to all targets. It may replace elements of args, and may be nil.
	rewrite func(args [][]byte) [][]byte
	// revise replaces rewrite from gate.FaithfulEffects on, and also sees the reply. It may be nil.
	revise func(args [][]byte, reply resp.Reply) [][]byte
	// draftsByCall makes replicas re-execute the call when its value was large enough to be built outside the log.
	draftsByCall bool
}

// callFor returns the call that a replica repeats.
func (e *effects) callFor(args [][]byte) [][]byte {
	if e.rewrite == nil {
		return args
	}
	return e.rewrite(slices.Clone(args))
}

// builtinEffects maps command names to their effects.
var builtinEffects = func() map[string]effects {
	all := map[string]effects{}
	add := func(e effects, names string) {
		for name := range strings.FieldsSeq(names) {
			all[strings.Replace(name, "|", " ", 1)] = e
		}
	}
	repeat := func(rewrite func([][]byte) [][]byte, names string) {
		add(effects{style: replication.ByCall, rewrite: rewrite}, names)
	}
	// Redis 7.0 has these commands with all their options, and their results depend only on the arguments and keys.
	repeat(nil, `APPEND SETRANGE SETBIT RENAME RENAMENX HSET HMSET SADD SREM SMOVE XSETID
		LPUSH RPUSH LPUSHX RPUSHX LPOP RPOP LINSERT LSET LTRIM LMOVE RPOPLPUSH ZREM ZPOPMIN ZPOPMAX
		BF.RESERVE BF.LOADCHUNK FT.SUGADD FT.SUGDEL`)
	repeat(withoutLowestCount, "LREM")
	repeat(withPlainNumbers(1), "ZADD ZINCRBY")
	repeat(withPlainNumbers(2), "GEOADD")
	repeat(withoutTimeout(3), "BRPOPLPUSH")
	repeat(withoutTimeout(5), "BLMOVE")
	revised := func(rewrite func([][]byte) [][]byte, revise func([][]byte, resp.Reply) [][]byte, names string) {
		add(effects{style: replication.ByCall, rewrite: rewrite, revise: revise}, names)
	}
	revised(asCStrings, asPersistedBitField, "BITFIELD")
	revised(asMultiPop("LMPOP", "LEFT"), asPop, "BLPOP")
	revised(asMultiPop("LMPOP", "RIGHT"), asPop, "BRPOP")
	revised(asMultiPop("ZMPOP", "MIN"), asPop, "BZPOPMIN")
	revised(asMultiPop("ZMPOP", "MAX"), asPop, "BZPOPMAX")
	revised(nil, asCountedPop(1, "LEFT", "RIGHT", "LPOP", "RPOP"), "LMPOP")
	revised(nil, asCountedPop(1, "MIN", "MAX", "ZPOPMIN", "ZPOPMAX"), "ZMPOP")
	revised(withoutTimeout(1), asCountedPop(2, "LEFT", "RIGHT", "LPOP", "RPOP"), "BLMPOP")
	revised(withoutTimeout(1), asCountedPop(2, "MIN", "MAX", "ZPOPMIN", "ZPOPMAX"), "BZMPOP")
	add(effects{style: replication.ByCall, draftsByCall: true}, "COPY MOVE")
	add(effects{draftsByCall: true}, "SUNIONSTORE SINTERSTORE SDIFFSTORE ZDIFFSTORE BITOP")
	add(effects{draftsByCall: true, rewrite: withPlainWeights}, "ZUNIONSTORE ZINTERSTORE")
	add(effects{style: replication.ByElements}, `HSETNX HSETEX HDEL HGETDEL HGETEX HINCRBY HINCRBYFLOAT
		HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HPERSIST SPOP LMOVEM BLMOVEM
		ZREMRANGEBYRANK ZREMRANGEBYSCORE ZREMRANGEBYLEX
		XADD XTRIM XDEL XDELEX XACK XACKDEL XCLAIM XAUTOCLAIM XREADGROUP XCFGSET
		XGROUP|CREATE XGROUP|SETID XGROUP|DESTROY XGROUP|CREATECONSUMER XGROUP|DELCONSUMER`)
	all["NODE|SEEN"] = effects{style: replication.ByElements}
	return all
}()

// runAndReplicate calls Run and emits the call's effects for Redis replicas.
func (s *Spec) runAndReplicate(tx *fsm.Txn, args [][]byte) (reply resp.Reply) {
	e := &s.effects
	// Only commands in the style ByRows call other commands.
	if e.style == replication.ByRows || tx.Replicas() == nil || !canRepeat(tx, tx.DB(), args) {
		return s.Run(tx, args)
	}
	db := tx.DB()
	switch changed := tx.InStyle(e.style, func() { reply = s.Run(tx, args) }); {
	case !changed || e.style != replication.ByCall:
	case e.revise != nil && tx.Version() >= gate.FaithfulEffects:
		repeatAtReplicas(tx, db, e.revise(args, reply))
	default:
		repeatAtReplicas(tx, db, e.callFor(args))
	}
	return reply
}

// canRepeat reports false for a call in db that replicas might reject although it succeeds here. That is a COPY of a
// module's type, which the module need not support, and RedisBloom does not.
func canRepeat(tx *fsm.Txn, db int, args [][]byte) bool {
	if !isOption(args[0], "COPY") || tx.Version() < gate.FaithfulEffects {
		return true
	}
	defer fsm.StoreOf(tx).WaiveCost()()
	defer tx.Use(tx.Use(db))
	row := tx.Peek(args[1])
	return row != nil && registry.Of(row.Kind).Serialised != rdb.Module
}

// repeatAtReplicas sends a call to Redis replicas, to be executed in db.
func repeatAtReplicas(tx *fsm.Txn, db int, args [][]byte) {
	defer tx.Use(tx.Use(db))
	tx.Replicas().Add(string(args[0]), args[1:]...)
}

// asPop revises a blocking pop as the plain pop of the key that served it. Change capture tools know no other form.
func asPop(args [][]byte, reply resp.Reply) [][]byte {
	return [][]byte{args[0][1:], reply.Elems[0].Bytes}
}

// asCountedPop is asPop for a call like LMPOP, whose number of keys is args[at].
func asCountedPop(at int, firstEnd, secondEnd, firstName, secondName string) func([][]byte, resp.Reply) [][]byte {
	return func(args [][]byte, reply resp.Reply) [][]byte {
		name := secondName
		_, first, count, _ := parseMPop(args[at:], firstEnd, secondEnd)
		if first {
			name = firstName
		}
		return [][]byte{[]byte(name), reply.Elems[0].Bytes, resp.Decimal(count)}
	}
}

// asPersistedBitField revises a BITFIELD in which every write has overflowed. It has still grown the key, but Redis
// counts no change, so a replica would omit it from its append-only file.
func asPersistedBitField(args [][]byte, reply resp.Reply) [][]byte {
	ops, _ := parseFieldOps(args[2:], longStringMax)
	lastBit := int64(0)
	for i, op := range ops {
		switch {
		case op.kind == fieldGet:
		case reply.Elems[i].Kind != resp.Null:
			return asCStrings(slices.Clone(args))
		default:
			lastBit = max(lastBit, op.offset+op.width-1)
		}
	}
	return [][]byte{[]byte("SETBIT"), args[1], resp.Decimal(lastBit), []byte("0")}
}

// asMultiPop rewrites a blocking pop whose keys precede its timeout.
func asMultiPop(name, end string) func(args [][]byte) [][]byte {
	return func(args [][]byte) [][]byte {
		keys := args[1 : len(args)-1]
		return slices.Concat([][]byte{[]byte(name), resp.Decimal(int64(len(keys)))}, keys, [][]byte{[]byte(end)})
	}
}

// withoutTimeout rewrites a blocking call as the command without the initial B.
func withoutTimeout(at int) func(args [][]byte) [][]byte {
	return func(args [][]byte) [][]byte { return slices.Concat([][]byte{args[0][1:]}, args[1:at], args[at+1:]) }
}

// asCStrings cuts the arguments after the key at a zero byte. Redis ignores the rest of a type, and Valkey rejects it.
func asCStrings(args [][]byte) [][]byte {
	for i := 2; i < len(args); i++ {
		args[i] = cString(args[i])
	}
	return args
}

// withoutLowestCount replaces an LREM count of math.MinInt64, which Redis 8 and Valkey reject, with 0.
func withoutLowestCount(args [][]byte) [][]byte {
	if count, _ := parseInt(args[2]); count == math.MinInt64 {
		args[2] = []byte("0")
	}
	return args
}

// withPlainNumbers rewrites a call in which n numbers precede each member.
func withPlainNumbers(n int) func(args [][]byte) [][]byte {
	return func(args [][]byte) [][]byte {
		for i := 2; i < len(args); i++ {
			if isMember := (len(args)-1-i)%(n+1) == 0; !isMember {
				args[i] = plainNumber(args[i])
			}
		}
		return args
	}
}

// withPlainWeights rewrites the arguments after the source keys.
func withPlainWeights(args [][]byte) [][]byte {
	keys, _ := parseInt(args[2])
	for i := 3 + int(keys); i < len(args); i++ {
		args[i] = plainNumber(args[i])
	}
	return args
}

// plainNumber respells a number, since servers disagree on forms such as 0x10. It returns an option as it is.
func plainNumber(arg []byte) []byte {
	if f, ok := parseDouble(arg); ok {
		return strconv.AppendFloat(nil, f, 'g', -1, 64)
	}
	return arg
}
