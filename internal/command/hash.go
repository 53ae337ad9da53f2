package command

import (
	"bytes"
	"math"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var hashCommands = []Spec{
	{
		Name:       "HSET",
		Arity:      -4,
		Syntax:     "key (data: field value)...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N log M), N fields, M of the hash",
		Elements:   elementArgs{first: 2, step: 2},
		Summary:    "Sets fields of a hash and returns how many of them are new.",
		Run:        cmdHSet,
	},
	{
		Name:            "HMSET",
		Arity:           -4,
		Syntax:          "key (data: field value)...",
		Flags:           Write | DenyOOM | Fast,
		Keys:            oneKey(KeyRW | KeyUpdate),
		Category:        CategoryHash,
		Since:           "2.0.0",
		Complexity:      "O(N log M), N fields, M of the hash",
		Elements:        elementArgs{first: 2, step: 2},
		Summary:         "Sets fields of a hash.",
		Run:             cmdHSet,
		DeprecatedSince: "4.0.0",
		ReplacedBy:      "`HSET` with multiple field-value pairs",
	},
	{
		Name:       "HSETNX",
		Arity:      4,
		Syntax:     "key field value",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(log N), N fields",
		Elements:   elementArgs{first: 2},
		Summary:    "Sets a field of a hash only when it does not exist.",
		Run:        onKey(lookupHash, cmdHSetNX),
	},
	{
		Name:       "HGET",
		Arity:      3,
		Syntax:     "key field",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(log N), N fields",
		Summary:    "Returns the value of a field of a hash.",
		Run:        onKey(lookupHash, cmdHGet),
	},
	{
		Name:       "HMGET",
		Arity:      -3,
		Syntax:     "key field...",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N log M), N fields, M of the hash",
		Summary:    "Returns the values of several fields of a hash.",
		Run:        onKey(lookupHash, cmdHMGet),
	},
	{
		Name:       "HDEL",
		Arity:      -3,
		Syntax:     "key field...",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N log M), N fields, M of the hash",
		Elements:   elementArgs{first: 2, step: 1},
		Summary:    "Deletes fields of a hash, and the hash with the last one, and returns how many there were.",
		Run:        onKey(lookupHash, cmdHDel),
	},
	{
		Name:       "HLEN",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(1)",
		Summary:    "Counts the fields of a hash.",
		Run:        onKey(lookupHash, cmdLen),
	},
	{
		Name:       "HSTRLEN",
		Arity:      3,
		Syntax:     "key field",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryHash,
		Since:      "3.2.0",
		Complexity: "O(log N), N fields",
		Summary:    "Returns the length of the value of a field of a hash, in bytes.",
		Run:        onKey(lookupHash, cmdHStrLen),
	},
	{
		Name:       "HEXISTS",
		Arity:      3,
		Syntax:     "key field",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(log N), N fields",
		Summary:    "Tells whether a hash has a field.",
		Run:        onKey(lookupHash, cmdHExists),
	},
	{
		Name:       "HKEYS",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N), N fields",
		Tips:       []string{"nondeterministic_output_order"},
		Summary:    "Returns all fields of a hash.",
		Run:        cmdHKeys,
	},
	{
		Name:       "HVALS",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N), N fields",
		Tips:       []string{"nondeterministic_output_order"},
		Summary:    "Returns all values of a hash.",
		Run:        cmdHVals,
	},
	{
		Name:       "HGETALL",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(N), N fields",
		Tips:       []string{"nondeterministic_output_order"},
		Summary:    "Returns all fields and values of a hash.",
		Run:        cmdHGetAll,
	},
	{
		Name:       "HINCRBY",
		Arity:      4,
		Syntax:     "key field increment",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryHash,
		Since:      "2.0.0",
		Complexity: "O(log N), N fields",
		Elements:   elementArgs{first: 2},
		Summary:    "Adds an integer to that of a field of a hash, which is 0 when the field does not exist.",
		Run:        cmdHIncrBy,
	},
	{
		Name:       "HINCRBYFLOAT",
		Arity:      4,
		Syntax:     "key field increment:double",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryHash,
		Since:      "2.6.0",
		Complexity: "O(log N), N fields",
		Elements:   elementArgs{first: 2},
		Summary:    "Adds a number to that of a field of a hash, which is 0 when the field does not exist.",
		Run:        cmdHIncrByFloat,
	},
	{
		Name:       "HRANDFIELD",
		Arity:      -2,
		Syntax:     "key [options: count [WITHVALUES]]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "6.2.0",
		Complexity: "O(N log M), N fields, M of the hash",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns random fields of a hash.",
		Run:        cmdHRandField,
		Differs:    "A call returns at most a million fields with repetitions.",
	},
	{
		Name:       "HSCAN",
		Arity:      -3,
		Syntax:     "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryHash,
		Since:      "2.8.0",
		Complexity: "O(1) a call, O(N) for all, N fields",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns some fields and values of a hash, and the cursor to get the next ones with.",
		Run:        cmdHScan,
		Differs:    "Cursors stay valid on all nodes, and no field is returned twice.",
	},
}

// lookupHash returns the hash at key, an empty hash if the key does not exist, or a WRONGTYPE error.
func lookupHash(tx *fsm.Txn, key []byte) (*fsm.HashValue, resp.Reply) {
	row := tx.Lookup(key)
	if row != nil && row.Kind != fsm.Hash {
		return nil, errWrongType
	}
	return tx.Hash(key, row), resp.Reply{}
}

func cmdHSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	multiple := isOption(args[0], "HMSET")
	if len(args)%2 != 0 {
		if multiple {
			return wrongArity("hmset")
		}
		return wrongArity("hset")
	}
	h, bad := lookupHash(tx, args[1])
	if bad.IsError() {
		return bad
	}
	h.Expect(len(args)/2 - 1)
	created := int64(0)
	for i := 2; i < len(args); i += 2 {
		if h.Set(args[i], args[i+1]) {
			created++
		}
	}
	h.Save()
	tx.Notify(fsm.EventHash, "hset", args[1])
	if multiple {
		return resp.OK
	}
	return resp.NewInt(created)
}

func cmdHSetNX(tx *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	if _, found := h.Get(args[2]); found {
		return resp.NewInt(0)
	}
	h.Set(args[2], args[3])
	h.Save()
	tx.Notify(fsm.EventHash, "hset", args[1])
	return resp.NewInt(1)
}

// bulkOrNil returns a value, or null if it was not found.
func bulkOrNil(value []byte, found bool) resp.Reply {
	if !found {
		return resp.Nil
	}
	return resp.NewBulk(value)
}

func cmdHGet(_ *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	return bulkOrNil(h.Get(args[2]))
}

func cmdHMGet(tx *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	return fieldValues(tx, args[1], h, args[2:], nil)
}

// fieldValues returns the values of fields of the hash at a key, and null for those whose index is in without.
func fieldValues(tx *fsm.Txn, key []byte, h *fsm.HashValue, fields [][]byte, without map[int]bool) resp.Reply {
	value := func(h *fsm.HashValue, i int, field []byte) resp.Reply {
		if without[i] {
			return resp.Nil
		}
		return bulkOrNil(h.Get(field))
	}
	values := tx.NewList()
	values.Expect(len(fields))
	for i := 0; i < len(fields) && !values.IsLong(); i++ {
		values.Add(value(h, i, fields[i]))
	}
	if values.Len() == int64(len(fields)) {
		return values.Reply(resp.Array)
	}
	// the caller may reuse the arguments
	name := bytes.Clone(key)
	names := collect(slices.Values(fields))
	return tx.LongReplyOf(name, resp.Array, int64(len(names)),
		func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
			h, _ := lookupHash(tx, name)
			for i := int(from); i < len(names) && yield(value(h, i, names[i])); i++ {
			}
		})
}

func cmdHDel(tx *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	return deleteElements(tx, fsm.EventHash, "hdel", args[1], h, args[2:])
}

func cmdHStrLen(_ *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	value, _ := h.Get(args[2])
	return resp.NewInt(int64(len(value)))
}

func cmdHExists(_ *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	_, found := h.Get(args[2])
	return boolReply(found)
}

func cmdHKeys(tx *fsm.Txn, args [][]byte) resp.Reply {
	return hashReply(tx, args[1], resp.Array, true, false)
}

func cmdHVals(tx *fsm.Txn, args [][]byte) resp.Reply {
	return hashReply(tx, args[1], resp.Array, false, true)
}

func cmdHGetAll(tx *fsm.Txn, args [][]byte) resp.Reply {
	return hashReply(tx, args[1], resp.Map, true, true)
}

// hashReply returns the fields of a hash, their values, or both.
func hashReply(tx *fsm.Txn, key []byte, kind resp.Kind, fields, values bool) resp.Reply {
	h, bad := lookupHash(tx, key)
	if bad.IsError() {
		return bad
	}
	key = bytes.Clone(key)
	var place fsm.HashPlace
	return tx.LongReplyOf(key, kind, h.Len(), func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		h, _ := lookupHash(tx, key)
		h.From(from, &place, func(field, value []byte) bool {
			switch {
			case !values:
				return yield(bulkWithout(field, value))
			case !fields:
				return yield(bulkWithout(value, field))
			}
			yield(resp.NewBulk(field))
			return yield(resp.NewBulk(value))
		})
	})
}

// bulkWithout returns text as a bulk reply, where text and other are a field and its value in either order. Both point
// into the same page, so text is copied if a short reply would otherwise pin a much larger allocation.
func bulkWithout(text, other []byte) resp.Reply {
	const short = 256
	if len(other) > len(text)+short {
		text = bytes.Clone(text)
	}
	return resp.NewBulk(text)
}

func cmdHIncrBy(tx *fsm.Txn, args [][]byte) resp.Reply {
	by, ok := parseInt(args[3])
	if !ok {
		return errNotInteger
	}
	h, bad := lookupHash(tx, args[1])
	if bad.IsError() {
		return bad
	}
	var n int64
	if value, found := h.Get(args[2]); found {
		n, ok = parseInt(value)
		if !ok {
			return errHashNotInteger
		}
	}
	sum, ok := addInts(n, by)
	if !ok {
		return errOverflow
	}
	h.Update(args[2], resp.Decimal(sum))
	h.Save()
	tx.Notify(fsm.EventHash, "hincrby", args[1])
	return resp.NewInt(sum)
}

func cmdHIncrByFloat(tx *fsm.Txn, args [][]byte) resp.Reply {
	by, ok := parseFloat(args[3])
	if !ok {
		return errNotFloat
	}
	if by.IsInf() {
		return errNaNOrInf
	}
	h, bad := lookupHash(tx, args[1])
	if bad.IsError() {
		return bad
	}
	old := []byte("0")
	if value, found := h.Get(args[2]); found {
		old = value
	}
	value, ok := parseFloat(old)
	if !ok {
		return errHashNotFloat
	}
	sum, ok := addFloats(value, by)
	if !ok {
		return errNaN
	}
	text := formatFloat(sum)
	h.Update(args[2], text)
	h.Save()
	tx.Notify(fsm.EventHash, "hincrbyfloat", args[1])
	return resp.NewBulk(text)
}

// randomRepeatsMax bounds the elements that HRANDFIELD and the like return with repetitions. Redis has no
// bound since it sends them one by one; here all of them are in memory.
const randomRepeatsMax = 1 << 20

func repeatsError(tx *fsm.Txn) resp.Reply {
	return withLimit(tx, errRange, "at most %d elements with repetitions", randomRepeatsMax)
}

func cmdHRandField(tx *fsm.Txn, args [][]byte) resp.Reply {
	count, bad := parseRandomCount(args, "WITHVALUES")
	if bad.IsError() {
		return bad
	}
	h, bad := lookupHash(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case len(args) > 2:
		return randomFields(tx, args[1], h, count, len(args) == 4)
	case h.Len() == 0:
		return resp.Nil
	}
	return resp.NewBulk(h.Random())
}

// parseRandomCount parses the optional count of HRANDFIELD, SRANDMEMBER and ZRANDMEMBER, and checks the option that may
// follow it.
func parseRandomCount(args [][]byte, option string) (int64, resp.Reply) {
	if len(args) == 2 {
		return 1, resp.Reply{}
	}
	count, ok := parseInt(args[2])
	switch {
	case !ok:
		return 0, errNotInteger
	case count == math.MinInt64:
		return 0, errCountRange
	case len(args) > 4 || len(args) == 4 && !isOption(args[3], option):
		return 0, errSyntax
	case len(args) == 4 && (count < -math.MaxInt64/2 || count > math.MaxInt64/2):
		return 0, errRange
	}
	return count, resp.Reply{}
}

// randomFields returns random fields: count different ones or, if count is negative, -count with repetitions.
func randomFields(tx *fsm.Txn, key []byte, h *fsm.HashValue, count int64, values bool) resp.Reply {
	ranks, total, bad := pickRanks(tx, h.Len(), count)
	if bad.IsError() {
		return bad
	}
	kind := resp.Array
	if values {
		kind = resp.Pairs
	}
	key = bytes.Clone(key)
	var place fsm.HashPlace
	places := h.RandomPlaces(ranks, count > 0)
	return tx.LongReplyOf(key, kind, total, func(at *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		h := h
		if at != tx {
			h, _ = lookupHash(at, key)
		}
		show := func(field, value []byte) bool {
			if !values {
				return yield(bulkWithout(field, value))
			}
			yield(resp.NewBulk(field))
			return yield(resp.NewBulk(value))
		}
		if ranks == nil {
			h.From(from, &place, show)
		} else {
			h.AtPlaces(places[from:], show)
		}
	})
}

// pickRanks returns the ranks that a call with this count selects in a collection of n elements, and their number.
// ranks is nil if all elements are selected.
func pickRanks(tx *fsm.Txn, n, count int64) (ranks []int64, total int64, bad resp.Reply) {
	switch {
	case n == 0 || count == 0:
		return []int64{}, 0, bad
	case count < -randomRepeatsMax:
		return nil, 0, repeatsError(tx)
	case count >= n:
		return nil, n, bad
	case count > 0:
		return shownRanks(tx, n, count), count, bad
	}
	tx.WillVisit(-count)
	ranks = make([]int64, -count)
	for i := range ranks {
		ranks[i] = int64(tx.Rand() % uint64(n))
	}
	if -count > manyRanks && tx.Version() >= gate.RandomInOrder {
		slices.Sort(ranks)
	}
	return ranks, -count, bad
}

// manyRanks is the size from which a random sample is returned in the order of its collection. Each page is then read
// once instead of once per element, which takes minutes in a collection larger than the cache. Redis does not shuffle
// large samples either.
const manyRanks = 4096

// shownRanks is randomRanks for a call that returns the elements. It enforces the memory bound of the reply.
func shownRanks(tx *fsm.Txn, n, k int64) []int64 {
	const rankBytes = 8
	gathered := tx.Gather()
	gathered.Add(k * rankBytes)
	return randomRanks(tx, n, k)
}

// randomRanks returns k different numbers below n, in random order if they are few.
func randomRanks(tx *fsm.Txn, n, k int64) []int64 {
	const denseShare = 16
	tx.WillVisit(k)
	switch {
	case k <= manyRanks || tx.Version() < gate.RandomInOrder:
		return sample(tx, n, k)
	case k < n/denseShare:
		ranks := sample(tx, n, k)
		slices.Sort(ranks)
		return ranks
	}
	ranks := make([]int64, 0, k) // Knuth's selection sampling needs no table
	for i := int64(0); len(ranks) < int(k); i++ {
		if tx.Rand()%uint64(n-i) < uint64(int(k)-len(ranks)) {
			ranks = append(ranks, i)
		}
	}
	return ranks
}

// sample returns k different numbers below n in random order. It is a Fisher-Yates shuffle that stores only
// the numbers that have moved.
func sample(tx *fsm.Txn, n, k int64) []int64 {
	moved := make(map[int64]int64)
	at := func(i int64) int64 {
		if v, ok := moved[i]; ok {
			return v
		}
		return i
	}
	out := make([]int64, 0, k)
	for i := range k {
		j := i + int64(tx.Rand()%uint64(n-i))
		out = append(out, at(j))
		moved[j] = at(i)
	}
	return out
}

func cmdHScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	return elementScan(tx, args, lookupHash, func(h *fsm.HashValue, from uint64, show showElement) uint64 {
		return h.Scan(from, show)
	})
}
