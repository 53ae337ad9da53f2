package bounds

import (
	"slices"
	"strings"

	"redoubt/internal/command"
)

// growth says that the work of some commands grows in some dimensions although their volume does not.
type growth struct {
	commands   string // with commas between them
	kinds      string // all, if it is empty
	dimensions string
	reason     string
}

// growthOfRedis is what the documented complexity of Redis has, too.
var growthOfRedis = []growth{
	{"KEYS", "", "keys elements", "It visits all keys."},
	{"BITCOUNT, BITPOS, DIGEST", "", "elements size", "It reads the string."},
	{"DELEX, SET", "chunked-string", "elements size", "A condition on the digest reads the string."},
	{"DUMP, RESTORE, RESTORE-ASKING", "", "size",
		"It handles the whole value, of which the payload is a compressed form."},
	{"LINSERT, LPOS, LREM", "", "elements", "It searches the list."},
	{"SORT, SORT_RO", "", "elements size", "It sorts all elements before LIMIT applies."},
	{"SINTERCARD, SUNIONCARD, SDIFFCARD, ZINTERCARD, SDIFF, SDIFFSTORE, ZDIFF, ZDIFFSTORE", "", "elements size",
		"It looks up each member of one input."},
	{"GEORADIUS, GEORADIUS_RO, GEORADIUSBYMEMBER, GEORADIUSBYMEMBER_RO, GEOSEARCH", "", "elements",
		"It visits all members in the area before COUNT applies."},
}

// growthBeyondRedis is where Redis takes constant time, or time that does not depend on the dimension.
var growthBeyondRedis = []growth{
	{"MOVE", "", "elements size",
		"Pages are stored under their database, so it copies them. A large value is copied outside the log."},
	{"COPY", "bloom", "size", "RedisBloom rejects COPY, so replicas receive all bits, even runs of zeros."},
	{"RENAME, RENAMENX", "plain-string", "elements size", "A string that SET has stored is stored under its key."},
	{"EXPIRE, EXPIREAT, PERSIST, PEXPIRE, PEXPIREAT", "plain-string", "elements size",
		"The expiry time is part of the row, so it loads a string that SET has stored, and pays for storing it."},
	{"DEL, MSET, MSETEX, ONCE, PSETEX, SETEX, UNLINK", "plain-string", "elements size",
		"Only the cost grows: a node has to read a string that an earlier version has stored to learn its hash."},
	{"RANDOMKEY", "", "keys elements", "It counts a bounded sample of the keys in each slot, which later reads reuse."},
	{"JSON.MGET", "keys plain-string", "elements size", "It loads a string before it skips the key for its type."},
	{"BITFIELD, BITFIELD_RO, GETBIT, SETBIT, GETRANGE, SUBSTR, DELEX, DELIFEQ, SET, VERSION", "plain-string",
		"elements size",
		"A string that SET has stored is loaded whole if it fits into the cache, which then serves the next calls."},
	{"APPEND, BF.EXISTS, BF.MEXISTS, BITFIELD, BITFIELD_RO, CLUSTERSCAN, DELEX, DELIFEQ, EVAL, EVAL_RO, EVALSHA, EVALSHA_RO, EXISTS, EXPIRE, EXPIREAT, EXPIRETIME, FCALL, " +
		"FCALL_RO, GETBIT, GETRANGE, KEYS, MEMORY USAGE, MSETNX, OBJECT ENCODING, OBJECT FREQ, OBJECT REFCOUNT, PERSIST, PEXPIRE, " +
		"PEXPIREAT, PEXPIRETIME, PTTL, RANDOMKEY, RENAME, RENAMENX, SCAN, SET, SETBIT, SETNX, SETRANGE, STRLEN, SUBSTR, TOUCH, TTL, TYPE, VERSION",
		"keys", "size", "A string of less than 16 KB is in the row of its key."},
	{"HDEL, HEXISTS, HEXPIRE, HEXPIREAT, HEXPIRETIME, HGET, HGETDEL, HGETEX, HINCRBY, HINCRBYFLOAT, HKEYS, HMGET, HMSET, HPERSIST, " +
		"HPEXPIRE, HPEXPIREAT, HPEXPIRETIME, HPTTL, HRANDFIELD, HSCAN, HSET, HSETEX, HSETNX, HSTRLEN, HTTL", "", "size",
		"The page of a field has its value, and a search for a missing field ends at the page of a neighbour."},
	{"FT.SEARCH", "", "size", "A search for a word ends at the pages of its neighbours, which may be long words."},
	{"SSCAN, ZREVRANGEBYLEX, ZSCAN", "", "size",
		"It reads the members that it compares with its range or its pattern."},
	{"XADD, XCLAIM, XDEL, XDELEX, XNACK, XRANGE, XREAD, XREADGROUP, XREVRANGE, XSETID, XTRIM", "", "size",
		"The page of an id has the fields of its entry."},
	{"FT.SUGADD", "", "size", "A new weight moves the suggestion within the ranking, together with its payload."},
	{"FT.SUGGET", "", "elements", "FUZZY looks up each character that some suggestion has in the place of a typo."},
}

// growthOfDocuments applies to every command.
var growthOfDocuments = growth{"", "json", "elements size", "A document is in the row of its key."}

// growthsOf returns the growths of a command.
func growthsOf(spec *command.Spec) []growth {
	return append(slices.DeleteFunc(slices.Concat(growthOfRedis, growthBeyondRedis), func(g growth) bool {
		return !slices.Contains(strings.Split(g.commands, ", "), spec.Name)
	}), growthOfDocuments)
}

// explains reports whether a call may grow. The chosen calls need few elements however many there are.
func (g growth) explains(call template, k *kind, d dimension) bool {
	return (g.kinds == "" || slices.Contains(strings.Fields(g.kinds), k.name)) &&
		slices.Contains(strings.Fields(g.dimensions), d.name) &&
		(d.name == "size" || !slices.Contains(chosenCalls, call.String()))
}
