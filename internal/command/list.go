package command

import (
	"bytes"
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

var listCommands = []Spec{
	{
		Name:       "LPUSH",
		Arity:      -3,
		Syntax:     "key element...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Adds elements before the first one of a list, one after the other, and returns the length.",
		Run:        cmdLPush,
	},
	{
		Name:       "RPUSH",
		Arity:      -3,
		Syntax:     "key element...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Adds elements after the last one of a list and returns the length.",
		Run:        cmdRPush,
	},
	{
		Name:       "LPUSHX",
		Arity:      -3,
		Syntax:     "key element...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryList,
		Since:      "2.2.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Adds elements before the first one of a list only when the list exists.",
		Run:        cmdLPushX,
	},
	{
		Name:       "RPUSHX",
		Arity:      -3,
		Syntax:     "key element...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryList,
		Since:      "2.2.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Adds elements after the last one of a list only when the list exists.",
		Run:        cmdRPushX,
	},
	{
		Name:       "LPOP",
		Arity:      -2,
		Syntax:     "key [count]",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Takes the first elements out of a list and returns them.",
		Run:        cmdLPop,
	},
	{
		Name:       "RPOP",
		Arity:      -2,
		Syntax:     "key [count]",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Takes the last elements out of a list and returns them.",
		Run:        cmdRPop,
	},
	{
		Name:       "LMPOP",
		Arity:      -4,
		Syntax:     "numkeys key... (where: LEFT | RIGHT) [COUNT count]",
		Flags:      Write,
		Keys:       countedKeys(1, KeyRW|KeyAccess|KeyDelete),
		Category:   CategoryList,
		Since:      "7.0.0",
		Complexity: "O(N + M + log L), N keys, M elements, L of the list",
		Summary:    "Takes elements out of the first list of several that has some and returns them.",
		Run:        cmdLMPop,
	},
	{
		Name:       "LMOVE",
		Arity:      5,
		Syntax:     moveEndsSyntax,
		Flags:      Write | DenyOOM,
		Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
		Category:   CategoryList,
		Since:      "6.2.0",
		Complexity: "O(log N), N elements",
		Summary:    "Takes an element out at an end of a list, adds it at an end of another one, and returns it.",
		Run:        cmdLMove,
	},
	lmovemSpec,
	{
		Name:       "RPOPLPUSH",
		Arity:      3,
		Syntax:     "source destination",
		Flags:      Write | DenyOOM,
		Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
		Category:   CategoryList,
		Since:      "1.2.0",
		Complexity: "O(log N), N elements",
		Summary: "Takes the last element out of a list, adds it before the first one of another list, " +
			"and returns it.",
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`LMOVE` with the `RIGHT` and `LEFT` arguments",
		Run:             cmdRPopLPush,
	},
	{
		Name:       "LLEN",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Counts the elements of a list.",
		Run:        onKey(lookupList, cmdLen),
	},
	{
		Name:       "LRANGE",
		Arity:      4,
		Syntax:     "key start:integer stop:integer",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N + log M), N elements, M of the list",
		Summary:    "Returns the elements from one index of a list to another.",
		Run:        cmdLRange,
	},
	{
		Name:       "LINDEX",
		Arity:      3,
		Syntax:     "key index",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(log N), N elements",
		Summary:    "Returns the element at an index of a list.",
		Run:        onKey(lookupList, cmdLIndex),
	},
	{
		Name:       "LPOS",
		Arity:      -3,
		Syntax:     "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryList,
		Since:      "6.0.6",
		Complexity: "O(N), N elements that are looked at",
		Summary:    "Returns the indexes at which a list has an element.",
		Run:        cmdLPos,
	},
	{
		Name:       "LSET",
		Arity:      4,
		Syntax:     "key index element",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(log N), N elements",
		Summary:    "Replaces the element at an index of a list.",
		Run:        onKey(lookupList, cmdLSet),
		Differs:    "An index beyond 32 bits is out of range. Redis uses its lower 32 bits.",
	},
	{
		Name:       "LINSERT",
		Arity:      5,
		Syntax:     "key (where: BEFORE | AFTER) pivot element",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryList,
		Since:      "2.2.0",
		Complexity: "O(N), N elements before the other one",
		Summary:    "Adds an element before or after another one of a list.",
		Run:        cmdLInsert,
	},
	{
		Name:       "LREM",
		Arity:      4,
		Syntax:     "key count element",
		Flags:      Write,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N), N elements",
		Summary:    "Takes the elements that are equal to one out of a list and returns how many there were.",
		Run:        cmdLRem,
	},
	{
		Name:       "LTRIM",
		Arity:      4,
		Syntax:     "key start:integer stop:integer",
		Flags:      Write,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategoryList,
		Since:      "1.0.0",
		Complexity: "O(N log M), N elements that go or that stay, M of the list",
		Summary:    "Leaves only the elements from one index of a list to another.",
		Run:        cmdLTrim,
	},
}

var (
	errRankZero = resp.NewError("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
		"or use negative to start from the end of the list")
	errCountNegative  = resp.NewError("ERR COUNT can't be negative")
	errMaxLenNegative = resp.NewError("ERR MAXLEN can't be negative")
)

// lookupList returns the list at key, an empty list if the key does not exist, or a WRONGTYPE error.
func lookupList(tx *fsm.Txn, key []byte) (*fsm.ListValue, resp.Reply) {
	row := tx.Lookup(key)
	if row != nil && row.Kind != fsm.List {
		return nil, errWrongType
	}
	return tx.List(key, row), resp.Reply{}
}

func cmdLPush(tx *fsm.Txn, args [][]byte) resp.Reply  { return push(tx, args, true, false) }
func cmdRPush(tx *fsm.Txn, args [][]byte) resp.Reply  { return push(tx, args, false, false) }
func cmdLPushX(tx *fsm.Txn, args [][]byte) resp.Reply { return push(tx, args, true, true) }
func cmdRPushX(tx *fsm.Txn, args [][]byte) resp.Reply { return push(tx, args, false, true) }

func push(tx *fsm.Txn, args [][]byte, head, onlyExisting bool) resp.Reply {
	l, bad := lookupList(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if onlyExisting && l.Len() == 0 {
		return resp.NewInt(0)
	}
	l.Push(head, args[2:]...)
	l.Save()
	tx.Notify(fsm.EventList, pushEvent(head), args[1])
	return resp.NewInt(l.Len())
}

func pushEvent(head bool) string {
	if head {
		return "lpush"
	}
	return "rpush"
}

func popEvent(head bool) string {
	if head {
		return "lpop"
	}
	return "rpop"
}

func cmdLPop(tx *fsm.Txn, args [][]byte) resp.Reply { return pop(tx, args, true) }
func cmdRPop(tx *fsm.Txn, args [][]byte) resp.Reply { return pop(tx, args, false) }

func pop(tx *fsm.Txn, args [][]byte, head bool) resp.Reply {
	if len(args) > 3 {
		return wrongArity(popEvent(head))
	}
	count, bad := parsePopCount(args)
	if bad.IsError() {
		return bad
	}
	l, bad := lookupList(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case l.Len() == 0 && len(args) == 3:
		return resp.NilArray
	case l.Len() == 0:
		return resp.Nil
	case len(args) == 3:
		return popSome(tx, args[1], l, head, count)
	}
	return popOne(tx, args[1], l, head)
}

// popOne removes and returns an element at one end of a list, which must not be empty.
func popOne(tx *fsm.Txn, key []byte, l *fsm.ListValue, head bool) resp.Reply {
	value := l.Pop(head)
	l.Save()
	notifyRemoval(tx, fsm.EventList, popEvent(head), key, l.Len())
	return resp.NewBulk(value)
}

// popSome removes and returns up to count elements at one end of a list.
func popSome(tx *fsm.Txn, key []byte, l *fsm.ListValue, head bool, count int64) resp.Reply {
	count = min(count, l.Len())
	values := elementsOf(tx, key, l, endOf(l, head), count, !head)
	trimEnd(l, head, count)
	l.Save()
	if count > 0 {
		notifyRemoval(tx, fsm.EventList, popEvent(head), key, l.Len())
	}
	return values
}

// endOf returns the index of the first or the last element.
func endOf(l *fsm.ListValue, head bool) int64 {
	if head {
		return 0
	}
	return l.Len() - 1
}

// trimEnd removes count elements from one end of a list, which must contain at least that many.
func trimEnd(l *fsm.ListValue, head bool, count int64) {
	if head {
		l.Trim(count, l.Len())
	} else {
		l.Trim(0, l.Len()-count)
	}
}

// elementsOf returns count elements of the list at key, starting at index from and going backwards if back is set.
func elementsOf(tx *fsm.Txn, key []byte, l *fsm.ListValue, from, count int64, back bool) resp.Reply {
	key = bytes.Clone(key)
	return tx.LongReplyOf(key, resp.Array, count, func(at *fsm.Txn, rank int64, yield func(resp.Reply) bool) {
		if rank == count {
			return
		}
		l, index := l, from+rank
		if at != tx {
			l, _ = lookupList(at, key)
		}
		if back {
			index = from - rank
		}
		l.Each(index, back, func(_ int64, value []byte) bool {
			rank++
			return yield(resp.NewBulk(value)) && rank < count
		})
	})
}

func cmdLMPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys, head, count, bad := parseMPop(args[1:], "LEFT", "RIGHT")
	if bad.IsError() {
		return bad
	}
	return popFirst(tx, keys, head, count)
}

// parseMPop reads the arguments of LMPOP and ZMPOP from numkeys on: the keys, at which of two ends to pop,
// and COUNT, which is 1 by default.
func parseMPop(args [][]byte, firstEnd, secondEnd string) (keys [][]byte, first bool, count int64, bad resp.Reply) {
	keys, args, problem := splitKeys(args)
	switch {
	case problem == numKeysTooMany:
		return nil, false, 0, errSyntax
	case problem != numKeysOK:
		return nil, false, 0, errNumKeys
	case len(args) == 0:
		return nil, false, 0, errSyntax
	}
	first = isOption(args[0], firstEnd)
	switch {
	case !first && !isOption(args[0], secondEnd):
		return nil, false, 0, errSyntax
	case len(args) == 1:
		return keys, first, 1, resp.Reply{}
	case len(args) == 2 || !isOption(args[1], "COUNT"):
		return nil, false, 0, errSyntax
	}
	count, ok := parseInt(args[2])
	if !ok || count < 1 {
		return nil, false, 0, errCountZero
	}
	return keys, first, count, unless(len(args) == 3, errSyntax)
}

// parseEnd parses LEFT or RIGHT.
func parseEnd(arg []byte) (head bool, bad resp.Reply) {
	switch {
	case isOption(arg, "LEFT"):
		return true, resp.Reply{}
	case isOption(arg, "RIGHT"):
		return false, resp.Reply{}
	}
	return false, errSyntax
}

// parseEnds parses the two ends of BLMOVE and LMOVE.
func parseEnds(from, to []byte) (fromHead, toHead bool, bad resp.Reply) {
	fromHead, bad = parseEnd(from)
	if !bad.IsError() {
		toHead, bad = parseEnd(to)
	}
	return fromHead, toHead, bad
}

// popFirst removes elements from the first list that is not empty, and returns its key and the elements.
func popFirst(tx *fsm.Txn, keys [][]byte, head bool, count int64) resp.Reply {
	return popFromFirst(tx, keys, lookupList, func(key []byte, l *fsm.ListValue) resp.Reply {
		return resp.ArrayOf(resp.NewBulk(key), popSome(tx, key, l, head, count))
	})
}

func cmdLMove(tx *fsm.Txn, args [][]byte) resp.Reply {
	fromHead, toHead, bad := parseEnds(args[3], args[4])
	if bad.IsError() {
		return bad
	}
	return moveElement(tx, args[1], args[2], fromHead, toHead)
}

func cmdRPopLPush(tx *fsm.Txn, args [][]byte) resp.Reply {
	return moveElement(tx, args[1], args[2], false, true)
}

// moveElement moves an element from one end of a list to one end of another list, or of the same.
func moveElement(tx *fsm.Txn, source, destination []byte, fromHead, toHead bool) resp.Reply {
	from, bad := lookupList(tx, source)
	switch {
	case bad.IsError():
		return bad
	case from.Len() == 0:
		return resp.Nil
	}
	if string(source) == string(destination) {
		value := from.Pop(fromHead)
		from.Push(toHead, value)
		from.Save()
		tx.Notify(fsm.EventList, pushEvent(toHead), destination)
		tx.Notify(fsm.EventList, popEvent(fromHead), source)
		return resp.NewBulk(value)
	}
	to, bad := lookupList(tx, destination)
	if bad.IsError() {
		return bad
	}
	value := from.Pop(fromHead)
	to.Push(toHead, value)
	to.Save()
	tx.Notify(fsm.EventList, pushEvent(toHead), destination)
	from.Save()
	notifyRemoval(tx, fsm.EventList, popEvent(fromHead), source, from.Len())
	return resp.NewBulk(value)
}

// within converts the indexes of the first and the last element, which count from the end if they are
// negative, to a range [from, to) of a list of this length.
func within(first, last, length int64) (from, to int64) {
	if first < 0 {
		first = max(first+length, 0)
	}
	if last < 0 {
		last += length
	}
	if first > last || first >= length {
		return 0, 0
	}
	return first, min(last, length-1) + 1
}

// lookupRange returns the list of a call with two indexes, and the range [from, to) that they stand for.
func lookupRange(tx *fsm.Txn, args [][]byte) (l *fsm.ListValue, from, to int64, bad resp.Reply) {
	first, last, bad := parseIntPair(args[2:])
	if bad.IsError() {
		return nil, 0, 0, bad
	}
	l, bad = lookupList(tx, args[1])
	if bad.IsError() {
		return nil, 0, 0, bad
	}
	from, to = within(first, last, l.Len())
	return l, from, to, bad
}

func cmdLRange(tx *fsm.Txn, args [][]byte) resp.Reply {
	l, from, to, bad := lookupRange(tx, args)
	if bad.IsError() {
		return bad
	}
	return elementsOf(tx, args[1], l, from, to-from, false)
}

func cmdLTrim(tx *fsm.Txn, args [][]byte) resp.Reply {
	l, from, to, bad := lookupRange(tx, args)
	if bad.IsError() {
		return bad
	}
	if l.Len() == 0 {
		return resp.OK
	}
	l.Touch() // WATCH sees a change even if no element is removed
	l.Trim(from, to)
	l.Save()
	notifyRemoval(tx, fsm.EventList, "ltrim", args[1], l.Len())
	return resp.OK
}

// parseIndex parses a list index, which counts from the end if negative, and reports whether it is in range.
func parseIndex(l *fsm.ListValue, arg []byte) (index int64, found bool, bad resp.Reply) {
	index, ok := parseInt(arg)
	if !ok {
		return 0, false, errNotInteger
	}
	if index < 0 {
		index += l.Len()
	}
	return index, index >= 0 && index < l.Len(), resp.Reply{}
}

func cmdLIndex(_ *fsm.Txn, args [][]byte, l *fsm.ListValue) resp.Reply {
	if l.Len() == 0 {
		return resp.Nil
	}
	index, found, bad := parseIndex(l, args[2])
	switch {
	case bad.IsError():
		return bad
	case !found:
		return resp.Nil
	}
	return resp.NewBulk(l.At(index))
}

func cmdLSet(tx *fsm.Txn, args [][]byte, l *fsm.ListValue) resp.Reply {
	if l.Len() == 0 {
		return errNoSuchKey
	}
	index, found, bad := parseIndex(l, args[2])
	switch {
	case bad.IsError():
		return bad
	case !found:
		return errIndex
	}
	l.Set(index, args[3])
	l.Save()
	tx.Notify(fsm.EventList, "lset", args[1])
	return resp.OK
}

func cmdLInsert(tx *fsm.Txn, args [][]byte) resp.Reply {
	after := int64(0)
	switch {
	case isOption(args[2], "AFTER"):
		after = 1
	case !isOption(args[2], "BEFORE"):
		return errSyntax
	}
	l, bad := lookupList(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case l.Len() == 0:
		return resp.NewInt(0)
	}
	l.Reserve(1, len(args[4])) // like Redis, even if the pivot is not found: it may change the encoding
	at := int64(-1)
	for at = range l.Matches(args[3], 0, false) {
		break
	}
	length := int64(-1)
	if at >= 0 {
		l.Insert(at+after, args[4])
		length = l.Len()
	}
	l.Save()
	if at >= 0 {
		tx.Notify(fsm.EventList, "linsert", args[1])
	}
	return resp.NewInt(length)
}

func cmdLRem(tx *fsm.Txn, args [][]byte) resp.Reply {
	count, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	l, bad := lookupList(tx, args[1])
	if bad.IsError() {
		return bad
	}
	limit := max(count, -count)
	if limit <= 0 { // 0, or the negation of the lowest integer
		limit = math.MaxInt64
	}
	removed := l.Remove(args[3], limit, count < 0)
	l.Save()
	if removed > 0 {
		notifyRemoval(tx, fsm.EventList, "lrem", args[1], l.Len())
	}
	return resp.NewInt(removed)
}

// posOptions are the options of LPOS.
type posOptions struct {
	rank   int64 // return matches from this one on, counted from 1; negative: from the tail
	count  int64 // of matches to return; 0: all
	array  bool  // COUNT was given: return an array
	maxLen int64 // of elements to compare; 0: all
}

func parsePos(args [][]byte) (o posOptions, bad resp.Reply) {
	o.rank = 1
	for i := 0; i < len(args); i += 2 {
		if i+1 == len(args) {
			return o, errSyntax
		}
		n, ok := parseInt(args[i+1])
		switch {
		case isOption(args[i], "RANK"):
			switch {
			case !ok:
				return o, errNotInteger
			case n == math.MinInt64:
				return o, errCountRange
			case n == 0:
				return o, errRankZero
			}
			o.rank = n
		case isOption(args[i], "COUNT"):
			if !ok || n < 0 {
				return o, errCountNegative
			}
			o.count = n
			o.array = true
		case isOption(args[i], "MAXLEN"):
			if !ok || n < 0 {
				return o, errMaxLenNegative
			}
			o.maxLen = n
		default:
			return o, errSyntax
		}
	}
	return o, resp.Reply{}
}

func cmdLPos(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parsePos(args[3:])
	if bad.IsError() {
		return bad
	}
	l, bad := lookupList(tx, args[1])
	if bad.IsError() {
		return bad
	}
	found := positions(l, args[2], o)
	switch {
	case o.array:
		return resp.Sequence(resp.Array, len(found), func(i int) resp.Reply { return resp.NewInt(found[i]) })
	case len(found) > 0:
		return resp.NewInt(found[0])
	}
	return resp.Nil
}

// positions returns the indexes of the matches.
func positions(l *fsm.ListValue, value []byte, o posOptions) (found []int64) {
	skip, limit := max(o.rank, -o.rank)-1, o.count
	if !o.array {
		limit = 1
	}
	for index := range l.Matches(value, o.maxLen, o.rank < 0) {
		if skip > 0 {
			skip--
		} else {
			found = append(found, index)
			if int64(len(found)) == limit {
				break
			}
		}
	}
	return found
}
