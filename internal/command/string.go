package command

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// MaxStringBytes is the length of the longest string that a command may build, and the default of
// proto-max-bulk-len. It is not configurable, since all nodes must agree on which calls fail.
const MaxStringBytes = 64 << 20

var stringCommands = []Spec{
	{
		Name:       "GET",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Returns the string at a key.",
		Run:        cmdGet,
	},
	{
		Name:  "SET",
		Arity: -3,
		Syntax: "key value [condition: NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE " +
			"ifdne-digest] [GET] [expiration: EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT " +
			"unix-time-milliseconds | KEEPTTL]",
		Flags: Write | DenyOOM,
		Keys: Keys{{
			Flags: KeyRW | KeyAccess | KeyUpdate | KeyVariable,
			First: 1,
			Step:  1,
			Notes: "RW and ACCESS due to the optional `GET` argument",
		}},
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary: "Sets a key to a string, whatever it was before, with options for its expiry " +
			"(EX, PX, EXAT, PXAT, KEEPTTL), conditions (NX, XX; IFEQ, IFNE, IFDEQ and IFDNE since 8.4.0) and the old " +
			"value (GET).",
		Run:     cmdSet,
		KeysOf:  keysOfSET,
		Differs: "Supports the Redis 8.4 conditions.",
	},
	{
		Name:            "SETNX",
		Arity:           3,
		Syntax:          "key value",
		Flags:           Write | DenyOOM | Fast,
		Keys:            oneKey(KeyOW | KeyInsert),
		Category:        CategoryString,
		Since:           "1.0.0",
		Complexity:      "O(1)",
		Summary:         "Sets a key to a string only when the key does not exist.",
		Run:             cmdSetNX,
		DeprecatedSince: "2.6.12",
		ReplacedBy:      "`SET` with the `NX` argument",
	},
	{
		Name:            "SETEX",
		Arity:           4,
		Syntax:          "key seconds value",
		Flags:           Write | DenyOOM,
		Keys:            oneKey(KeyOW | KeyUpdate),
		Category:        CategoryString,
		Since:           "2.0.0",
		Complexity:      "O(1)",
		Summary:         "Sets a key to a string that expires in so many seconds.",
		Run:             variant(setStringExpiring, timeArgument{"setex", expireIn, 1000}),
		DeprecatedSince: "2.6.12",
		ReplacedBy:      "`SET` with the `EX` argument",
	},
	{
		Name:            "PSETEX",
		Arity:           4,
		Syntax:          "key milliseconds value",
		Flags:           Write | DenyOOM,
		Keys:            oneKey(KeyOW | KeyUpdate),
		Category:        CategoryString,
		Since:           "2.6.0",
		Complexity:      "O(1)",
		Summary:         "Sets a key to a string that expires in so many milliseconds.",
		Run:             variant(setStringExpiring, timeArgument{"psetex", expireIn, 1}),
		DeprecatedSince: "2.6.12",
		ReplacedBy:      "`SET` with the `PX` argument",
	},
	{
		Name:            "GETSET",
		Arity:           3,
		Syntax:          "key value",
		Flags:           Write | DenyOOM | Fast | KeyMisses,
		Keys:            oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:        CategoryString,
		Since:           "1.0.0",
		Complexity:      "O(1)",
		Summary:         "Sets a key to a string and returns the old one.",
		Run:             cmdGetSet,
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`SET` with the `!GET` argument",
	},
	{
		Name:       "GETDEL",
		Arity:      2,
		Syntax:     "key",
		Flags:      Write | Fast | KeyMisses,
		Keys:       oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:   CategoryString,
		Since:      "6.2.0",
		Complexity: "O(1)",
		Summary:    "Returns the string at a key and deletes the key.",
		Run:        cmdGetDel,
	},
	{
		Name:  "GETEX",
		Arity: -2,
		Syntax: "key [expiration: EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT " +
			"unix-time-milliseconds | PERSIST]",
		Flags: Write | Fast | KeyMisses,
		Keys: Keys{{
			Flags: KeyRW | KeyAccess | KeyUpdate,
			First: 1,
			Step:  1,
			Notes: "RW and UPDATE because it changes the TTL",
		}},
		Category:   CategoryString,
		Since:      "6.2.0",
		Complexity: "O(1)",
		Summary:    "Returns the string at a key and sets or removes its expiry.",
		Run:        cmdGetEX,
		WritesWith: []string{"EX", "PX", "EXAT", "PXAT", "PERSIST"},
	},
	{
		Name:       "MGET",
		Arity:      -2,
		Syntax:     "key...",
		Flags:      ReadOnly | Fast,
		Keys:       allKeys(KeyRO|KeyAccess, 1),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(N), N keys",
		Tips:       []string{"request_policy:multi_shard"},
		Summary:    "Returns the strings at several keys.",
		Run:        cmdMGet,
	},
	{
		Name:       "MSET",
		Arity:      -3,
		Syntax:     "(data: key value)...",
		Flags:      Write | DenyOOM,
		Keys:       allKeys(KeyOW|KeyUpdate, 2),
		Category:   CategoryString,
		Since:      "1.0.1",
		Complexity: "O(N), N keys",
		Tips:       []string{"request_policy:multi_shard", "response_policy:all_succeeded"},
		Summary:    "Sets several keys to strings, all at once.",
		Run:        cmdMSet,
	},
	{
		Name:       "MSETNX",
		Arity:      -3,
		Syntax:     "(data: key value)...",
		Flags:      Write | DenyOOM,
		Keys:       allKeys(KeyOW|KeyInsert, 2),
		Category:   CategoryString,
		Since:      "1.0.1",
		Complexity: "O(N), N keys",
		Summary:    "Sets several keys to strings only when none of them exists.",
		Run:        cmdMSetNX,
	},
	{
		Name:  "MSETEX",
		Arity: -4,
		Syntax: "numkeys (data: key value)... [condition: NX | XX] " +
			"[expiration: EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT " +
			"unix-time-milliseconds | KEEPTTL]",
		Flags:      Write | DenyOOM,
		Keys:       Keys{{Flags: KeyOW | KeyUpdate, First: 2, Step: 2, KeyNum: 1}},
		Category:   CategoryString,
		Since:      "8.4.0",
		Version:    gate.Redis8,
		Complexity: "O(N), N keys",
		Tips:       []string{"request_policy:multi_shard", "response_policy:all_succeeded"},
		Summary: "Atomically sets several string keys with a shared expiry (EX, PX, EXAT, PXAT, KEEPTTL), " +
			"optionally only if none (NX) or all (XX) of them exist.",
		Run:    cmdMSetEX,
		Origin: LaterRedis,
	},
	{
		Name:       "APPEND",
		Arity:      3,
		Syntax:     "key value",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryString,
		Since:      "2.0.0",
		Complexity: "O(N), N bytes of the resulting string",
		Summary:    "Adds bytes to the end of the string at a key and returns its length.",
		Run:        cmdAppend,
	},
	{
		Name:       "STRLEN",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryString,
		Since:      "2.2.0",
		Complexity: "O(1)",
		Summary:    "Returns the length of the string at a key, in bytes.",
		Run:        onKey(stringHeader, cmdStrLen),
	},
	{
		Name:       "SETRANGE",
		Arity:      4,
		Syntax:     "key offset value",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryString,
		Since:      "2.2.0",
		Complexity: "O(N), N bytes of the resulting string",
		Summary:    "Overwrites a part of the string at a key, which grows with zero bytes if need be.",
		Run:        cmdSetRange,
	},
	{
		Name:       "GETRANGE",
		Arity:      4,
		Syntax:     "key start:integer end:integer",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryString,
		Since:      "2.4.0",
		Complexity: "O(N), N bytes of the reply",
		Summary:    "Returns a part of the string at a key.",
		Run:        cmdGetRange,
	},
	{
		Name:            "SUBSTR",
		Arity:           4,
		Syntax:          "key start:integer end:integer",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryString,
		Since:           "1.0.0",
		Complexity:      "O(N), N bytes of the reply",
		Summary:         "Returns a part of the string at a key.",
		Run:             cmdGetRange,
		DeprecatedSince: "2.0.0",
		ReplacedBy:      "`GETRANGE`",
	},
	{
		Name:       "INCR",
		Arity:      2,
		Syntax:     "key",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Adds one to the integer at a key, which is 0 when the key does not exist.",
		Run:        cmdIncr,
	},
	{
		Name:       "DECR",
		Arity:      2,
		Syntax:     "key",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Takes one from the integer at a key, which is 0 when the key does not exist.",
		Run:        cmdDecr,
	},
	{
		Name:       "INCRBY",
		Arity:      3,
		Syntax:     "key increment",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Adds an integer to the one at a key, which is 0 when the key does not exist.",
		Run:        cmdIncrBy,
	},
	{
		Name:       "DECRBY",
		Arity:      3,
		Syntax:     "key decrement",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryString,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Takes an integer from the one at a key, which is 0 when the key does not exist.",
		Run:        cmdDecrBy,
	},
	{
		Name:       "INCRBYFLOAT",
		Arity:      3,
		Syntax:     "key increment:double",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryString,
		Since:      "2.6.0",
		Complexity: "O(1)",
		Summary:    "Adds a number to the one at a key, which is 0 when the key does not exist.",
		Run:        onKey(lookupString, cmdIncrByFloat),
	},
	increxSpec,
	{
		Name:       "LCS",
		Arity:      -3,
		Syntax:     "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]",
		Flags:      ReadOnly,
		Keys:       Keys{{Flags: KeyRO | KeyAccess, First: 1, Last: 1, Step: 1}},
		Category:   CategoryString,
		Since:      "7.0.0",
		Complexity: "O(N*M), N and M bytes of the two strings",
		Summary:    "Finds the longest common subsequence of the strings at two keys.",
		Run:        cmdLCS,
		Differs: fmt.Sprintf("May use up to %d MB of memory, whatever "+
			"proto-max-bulk-len is.", MaxStringBytes>>20),
	},
}

var (
	errMSetEXCount = resp.NewError("ERR invalid numkeys value")
	errMSetEXPairs = resp.NewError("ERR wrong number of key-value pairs")
)

// lookupString returns the string's row, nil if the key does not exist, or an error reply such as WRONGTYPE.
func lookupString(tx *fsm.Txn, key []byte) (*fsm.Row, resp.Reply) {
	row, bad := anyString(tx, key)
	if row != nil && row.Kind == fsm.LongString {
		return whole(tx, key, row)
	}
	return row, bad
}

// get returns the reply of GET.
func get(tx *fsm.Txn, key []byte) resp.Reply {
	row, bad := anyString(tx, key)
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return resp.Nil
	}
	return textReply(tx, key, row)
}

// putString stores a string without notifying subscribers.
func putString(tx *fsm.Txn, key, value []byte, expireAt int64) {
	tx.Put(key, fsm.Row{Kind: fsm.String, Value: value, ExpireAt: expireAt})
}

// putSharedString is putString without a copy: the caller must not use the value afterwards.
func putSharedString(tx *fsm.Txn, key, value []byte, expireAt int64) {
	tx.PutShared(key, fsm.Row{Kind: fsm.String, Value: value, ExpireAt: expireAt})
}

// setString is putString with the event "set".
func setString(tx *fsm.Txn, key, value []byte, expireAt int64) {
	putString(tx, key, value, expireAt)
	tx.Notify(fsm.EventString, "set", key)
}

// keepExpiry returns the expiry of the old row, for commands that change a value and leave its expiry.
func keepExpiry(old *fsm.Row) int64 {
	if old == nil {
		return 0
	}
	return old.ExpireAt
}

func cmdGet(tx *fsm.Txn, args [][]byte) resp.Reply { return get(tx, args[1]) }

// keysOfSET returns the key of a SET call, which is read only with GET or with a condition on the value.
func keysOfSET(args [][]byte) []Key {
	for i, arg := range args[3:] {
		if _, ok := takeCondition(args[3+i:]); ok || isOption(arg, "GET") {
			return []Key{{Index: 1, Flags: KeyRW | KeyAccess | KeyUpdate}}
		}
	}
	return []Key{{Index: 1, Flags: KeyOW | KeyUpdate}}
}

func cmdSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 3 {
		return setWithOptions(tx, args)
	}
	setString(tx, args[1], args[2], 0)
	return resp.OK
}

func setWithOptions(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseStringOptions(args, 3, optionsOfSET)
	if bad.IsError() {
		return bad
	}
	expireAt, bad := o.expireAt(tx, "set")
	if bad.IsError() {
		return bad
	}
	key, reply := args[1], resp.OK
	if o.get {
		reply = get(tx, key)
		if reply.IsError() {
			return reply
		}
		if reply.Kind == resp.Null {
			tx.NotifyKeyMiss(key)
		}
	}
	var old *fsm.Row
	if o.match.given {
		old, bad = toCompare(tx, key, tx.LookupLazy(key))
	} else if o.nx || o.xx || o.keepTTL { // an expiry time alone needs no lookup
		old = tx.LookupHeader(key)
	}
	holds := false
	if !bad.IsError() {
		holds, bad = o.match.holds(tx, key, old)
	}
	if bad.IsError() {
		reply.Drop()
		return bad
	}
	if o.nx && old != nil || o.xx && old == nil || !holds {
		if o.get {
			return reply
		}
		return resp.Nil
	}
	if o.keepTTL {
		expireAt = keepExpiry(old)
	}
	setStringUntil(tx, key, args[2], expireAt, expireAt != 0 && !o.keepTTL)
	return reply
}

// setStringUntil stores a string that expires at expireAt; 0 means never. If that time has passed, it deletes the key.
// Commands that set a new expiry pass notifyExpire to emit the "expire" event.
func setStringUntil(tx *fsm.Txn, key, value []byte, expireAt int64, notifyExpire bool) {
	past := expireAt != 0 && expireAt <= tx.ExpiredUntil()
	if !past {
		setString(tx, key, value, expireAt)
	} else {
		if !tx.Delete(key) {
			tx.Notify(fsm.EventNew, "new", key)
		}
		tx.Notify(fsm.EventString, "set", key)
	}
	if notifyExpire {
		tx.Notify(fsm.EventGeneric, "expire", key)
	}
	if past {
		tx.Notify(fsm.EventExpired, "expired", key)
	}
}

func cmdSetNX(tx *fsm.Txn, args [][]byte) resp.Reply {
	if tx.LookupHeader(args[1]) != nil {
		return resp.NewInt(0)
	}
	setString(tx, args[1], args[2], 0)
	return resp.NewInt(1)
}

func setStringExpiring(tx *fsm.Txn, args [][]byte, t timeArgument) resp.Reply {
	expireAt, bad := expiry{t.mode, t.unit, args[2]}.expireAt(tx, t.command)
	if bad.IsError() {
		return bad
	}
	setStringUntil(tx, args[1], args[3], expireAt, true)
	return resp.OK
}

func cmdGetSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	reply := get(tx, args[1])
	if !reply.IsError() {
		setString(tx, args[1], args[2], 0)
	}
	return reply
}

func cmdGetDel(tx *fsm.Txn, args [][]byte) resp.Reply {
	reply := get(tx, args[1])
	if !reply.IsError() {
		remove(tx, args[1])
	}
	return reply
}

func cmdGetEX(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseStringOptions(args, 2, optionsOfGETEX)
	if bad.IsError() {
		return bad
	}
	reply := get(tx, args[1])
	if reply.IsError() || reply.Kind == resp.Null {
		return reply
	}
	expireAt, bad := o.expireAt(tx, "getex")
	switch {
	case bad.IsError():
		reply.Drop()
		return bad
	case o.persist:
		persist(tx, args[1])
	case expireAt != 0:
		expireKey(tx, args[1], expireAt)
	}
	return reply
}

func cmdMGet(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys := args[1:]
	values := resp.NewBuilder(resp.Array, tx.Protocol())
	values.Expect(len(keys))
	size := int64(0)
	held := int64(0)
	fits := true
	for _, key := range keys {
		row := tx.LookupLazy(key)
		if row != nil && !isString(row) {
			row = nil
		}
		size += stringLen(tx, row)
		fits = fits && (!tx.Streams() || size <= mgetWholeMax && tx.HasRoom(size))
		if !fits {
			continue
		}
		value := valueOrNil(tx, key, row)
		tx.Release(row)
		if value.Kind == resp.Error {
			values.Drop()
			return value
		}
		values.Add(&value)
		held += int64(len(value.Bytes))
		if held > fsm.RepliesFree && !tx.Streams() {
			boundReply(tx, &values, held)
		}
	}
	if fits {
		return values.Reply(resp.Array)
	}
	values.Drop()
	keys = slices.Clone(keys)
	for i := range keys { // the caller may reuse them
		keys[i] = bytes.Clone(keys[i])
	}
	return tx.LongReply(resp.Array, int64(len(keys)), func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		for _, key := range keys[from:] {
			if row, _ := anyString(tx, key); !yield(valueOrNil(tx, key, row)) {
				return
			}
		}
	})
}

// boundReply is fsm.Txn.BoundReply for a reply with streamed elements, which have to be dropped if the call ends.
func boundReply(tx *fsm.Txn, reply *resp.Builder, bytes int64) {
	ended := true
	defer func() {
		if ended {
			reply.Drop()
		}
	}()
	tx.BoundReply(bytes)
	ended = false
}

// mgetWholeMax is how many bytes of values MGET holds at once. It streams more than that, which is slower: the values
// come from a snapshot and not from the cache.
const mgetWholeMax = 16 << 20

// valueOrNil answers with the string in a row, or with null if there is none.
func valueOrNil(tx *fsm.Txn, key []byte, row *fsm.Row) resp.Reply {
	if row == nil {
		return resp.Nil
	}
	return textReply(tx, key, row)
}

func cmdMSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args)%2 == 0 {
		return wrongArity("mset")
	}
	for i := 1; i < len(args); i += 2 {
		setString(tx, args[i], args[i+1], 0)
	}
	return resp.OK
}

func cmdMSetNX(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args)%2 == 0 {
		return wrongArity("msetnx")
	}
	for i := 1; i < len(args); i += 2 {
		if tx.LookupHeader(args[i]) != nil {
			return resp.NewInt(0)
		}
	}
	cmdMSet(tx, args)
	return resp.NewInt(1)
}

func cmdMSetEX(tx *fsm.Txn, args [][]byte) resp.Reply {
	count, ok := parseInt(args[1])
	switch {
	case !ok || count < 1 || count > math.MaxInt32:
		return errMSetEXCount
	case count > int64(len(args)-2)/2:
		return errMSetEXPairs
	}
	end := 2 + 2*int(count)
	o, bad := parseStringOptions(args, end, optionsOfMSETEX)
	if bad.IsError() {
		return bad
	}
	expireAt, bad := o.expireAt(tx, "msetex")
	if bad.IsError() {
		return bad
	}
	for i := 2; i < end && (o.nx || o.xx); i += 2 {
		if exists := tx.LookupHeader(args[i]) != nil; exists != o.xx {
			return resp.NewInt(0)
		}
	}
	for i := 2; i < end; i += 2 {
		at := expireAt
		if o.keepTTL {
			at = keepExpiry(tx.LookupHeader(args[i]))
		}
		putString(tx, args[i], args[i+1], at)
		if expireAt != 0 {
			tx.Notify(fsm.EventGeneric, "expire", args[i])
		}
		tx.Notify(fsm.EventString, "set", args[i])
	}
	return resp.NewInt(1)
}

func cmdAppend(tx *fsm.Txn, args [][]byte) resp.Reply {
	row, bad := anyString(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if row == nil {
		putString(tx, args[1], args[2], 0)
		tx.Notify(fsm.EventString, "append", args[1])
		return resp.NewInt(int64(len(args[2])))
	}
	size := stringLen(tx, row) + int64(len(args[2]))
	switch {
	case size > stringMax(tx):
		return errTooLong
	case inChunks(tx, row, size):
		s := tx.LongString(args[1], row)
		s.Write(s.Len(), args[2])
		s.Save()
		tx.Notify(fsm.EventString, "append", args[1])
		return resp.NewInt(size)
	}
	value := make([]byte, 0, len(row.Value)+len(args[2]))
	value = append(append(value, row.Value...), args[2]...)
	putSharedString(tx, args[1], value, row.ExpireAt)
	tx.Notify(fsm.EventString, "append", args[1])
	return resp.NewInt(int64(len(value)))
}

func cmdStrLen(tx *fsm.Txn, _ [][]byte, row *fsm.Row) resp.Reply {
	return resp.NewInt(stringLen(tx, row))
}

func cmdSetRange(tx *fsm.Txn, args [][]byte) resp.Reply {
	offset, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	if offset < 0 {
		return errOffset
	}
	row, bad := anyString(tx, args[1])
	if bad.IsError() {
		return bad
	}
	patch, size := args[3], stringLen(tx, row)
	switch {
	case len(patch) == 0:
		return resp.NewInt(size)
	case offset > stringMax(tx)-int64(len(patch)):
		return errTooLong
	case inChunks(tx, row, max(size, offset+int64(len(patch)))):
		s := tx.LongString(args[1], row)
		s.Write(offset, patch)
		s.Save()
		tx.Notify(fsm.EventString, "setrange", args[1])
		return resp.NewInt(s.Len())
	}
	value := grown(tx, row, 8*(offset+int64(len(patch)))-1)
	if value == nil {
		return paddingError(tx)
	}
	copy(value[offset:], patch)
	putSharedString(tx, args[1], value, keepExpiry(row))
	tx.Notify(fsm.EventString, "setrange", args[1])
	return resp.NewInt(int64(len(value)))
}

func cmdGetRange(tx *fsm.Txn, args [][]byte) resp.Reply {
	start, end, bad := parseIntPair(args[2:])
	if bad.IsError() {
		return bad
	}
	row, bad := anyString(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case row == nil || start < 0 && end < 0 && start > end:
		return resp.NewBulk(nil)
	}
	s := tx.LongString(args[1], row)
	start = fromEnd(start, s.Len())
	end = min(fromEnd(end, s.Len()), s.Len()-1)
	if start > end {
		return resp.NewBulk(nil)
	}
	return rangeReply(tx, s, start, end+1)
}

// fromEnd converts an index, which counts from the end if it is negative, to one from the start. It returns
// at least 0.
func fromEnd(index, size int64) int64 {
	if index < 0 {
		return max(size+index, 0)
	}
	return index
}

func cmdIncr(tx *fsm.Txn, args [][]byte) resp.Reply { return increment(tx, args[1], 1) }
func cmdDecr(tx *fsm.Txn, args [][]byte) resp.Reply { return increment(tx, args[1], -1) }

func cmdIncrBy(tx *fsm.Txn, args [][]byte) resp.Reply {
	by, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	return increment(tx, args[1], by)
}

func cmdDecrBy(tx *fsm.Txn, args [][]byte) resp.Reply {
	by, ok := parseInt(args[2])
	switch {
	case !ok:
		return errNotInteger
	case by == math.MinInt64:
		return errDecrOverflow
	}
	return increment(tx, args[1], -by)
}

func increment(tx *fsm.Txn, key []byte, by int64) resp.Reply {
	row, bad := lookupString(tx, key)
	if bad.IsError() {
		return bad
	}
	var n int64
	if row != nil {
		var ok bool
		n, ok = parseInt(row.Value)
		if !ok {
			return errNotInteger
		}
	}
	sum, ok := addInts(n, by)
	if !ok {
		return errOverflow
	}
	putSharedString(tx, key, resp.Decimal(sum), keepExpiry(row))
	tx.Notify(fsm.EventString, "incrby", key)
	return resp.NewInt(sum)
}

func cmdIncrByFloat(tx *fsm.Txn, args [][]byte, row *fsm.Row) resp.Reply {
	old := []byte("0")
	if row != nil {
		old = row.Value
	}
	value, ok := parseFloat(old)
	if !ok {
		return errNotFloat
	}
	by, ok := parseFloat(args[2])
	if !ok {
		return errNotFloat
	}
	sum, ok := addFloats(value, by)
	if !ok {
		return errNaN
	}
	text := formatFloat(sum)
	putString(tx, args[1], text, keepExpiry(row))
	tx.Notify(fsm.EventString, "incrbyfloat", args[1])
	return resp.NewBulk(text)
}
