package command

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

const (
	sortComplexity = "O(N log N), N elements"
	sortDiffers    = "Equal elements keep their order. A sorted set keeps its encoding. An earlier command with a " +
		"number out of range can't make SORT fail."
)

var sortPatterns = KeySpec{
	Flags:   KeyRO | KeyAccess,
	Unknown: true,
	Notes: "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content " +
		"of the key we sort",
}

// sortCommands returns SORT and SORT_RO.
func (t *versionTable) sortCommands() []Spec {
	return []Spec{
		{
			Name:  "SORT",
			Arity: -2,
			Syntax: "key [BY by-pattern=pattern#1] [LIMIT (offset count)] [GET get-pattern=pattern#1]... [order: " +
				"ASC | DESC] [sorting=ALPHA] [STORE destination]",
			Flags: Write | DenyOOM | KeyMisses,
			Keys: Keys{{Flags: KeyRO | KeyAccess, First: 1, Step: 1}, sortPatterns, {
				Flags:   KeyOW | KeyUpdate,
				Unknown: true,
				Notes: "For the optional STORE keyword. It is marked 'unknown' because the keyword can appear " +
					"anywhere in the argument array",
			}},
			Category:      CategoryGeneric,
			ACLCategories: ACLSet | ACLSortedSet | ACLList | ACLDangerous,
			Since:         "1.0.0",
			Complexity:    sortComplexity,
			Summary: "Sorts the elements of a list, a set or a sorted set, by themselves or by the values of other " +
				"keys (BY), and returns or stores them (STORE) or the values of other keys (GET).",
			Run:              t.sort,
			BuildsLargeValue: true,
			BytesNeeded:      sortBytesNeeded,
			WritesWith:       []string{"STORE"},
			KeysOf:           sortKeys,
			Differs:          sortDiffers,
		},
		{
			Name:  "SORT_RO",
			Arity: -2,
			Syntax: "key [BY by-pattern=pattern#1] [LIMIT (offset count)] [GET get-pattern=pattern#1]... [order: " +
				"ASC | DESC] [sorting=ALPHA]",
			Flags:         ReadOnly,
			Keys:          Keys{{Flags: KeyRO | KeyAccess, First: 1, Step: 1}, sortPatterns},
			Category:      CategoryGeneric,
			ACLCategories: ACLSet | ACLSortedSet | ACLList | ACLDangerous,
			Since:         "7.0.0",
			Complexity:    sortComplexity,
			Summary:       "Sorts the elements of a list, a set or a sorted set as SORT does, without STORE.",
			Run:           t.sort,
			KeysOf:        func([][]byte) []Key { return []Key{{Index: 1, Flags: KeyRO | KeyAccess}} },
			Differs:       sortDiffers,
		},
	}
}

var (
	errSortBy  = resp.NewError("ERR BY option of SORT denied due to insufficient ACL permissions.")
	errSortGet = resp.NewError("ERR GET option of SORT denied due to insufficient ACL permissions.")
)

var errSortScore = resp.NewError("ERR One or more scores can't be converted into double")

// sortKeys returns the key and the last STORE of a SORT call. The keys of BY and GET are known only when it runs.
func sortKeys(args [][]byte) []Key {
	o, bad := parseSortOptions(args, true, sortLimits{})
	if bad.IsError() {
		return sortKeysOfRedis(args)
	}
	keys := []Key{{Index: 1, Flags: KeyRO | KeyAccess}}
	if o.store > 0 {
		keys = append(keys, Key{Index: o.store, Flags: KeyOW | KeyUpdate})
	}
	return keys
}

// sortKeysOfRedis returns the keys of SORT as Redis finds them, which treats any argument STORE as the option.
func sortKeysOfRedis(args [][]byte) []Key {
	keys := []Key{{Index: 1, Flags: KeyRO | KeyAccess}}
	for i := 2; i < len(args); i++ {
		switch {
		case isOption(args[i], "LIMIT"):
			i += 2
		case isOption(args[i], "GET"), isOption(args[i], "BY"):
			i++
		case isOption(args[i], "STORE") && i+1 < len(args):
			keys = append(keys[:1], Key{Index: i + 1, Flags: KeyOW | KeyUpdate})
		}
	}
	return keys
}

type sortOptions struct {
	desc, alpha  bool
	unsorted     bool // BY without a star: the elements are not sorted
	start, count int64
	by           []byte
	store        int // index of the destination; 0: there is none
	get          [][]byte
}

// sortLimits restrict the keys that BY and GET may read.
type sortLimits struct {
	user      bool // the user lacks permission to read all keys
	clustered bool // only keys in the sorted key's place may be read
	placement *slots.Placement
	db        int
}

// parseSortOptions parses the options of a call.
func parseSortOptions(call [][]byte, mayStore bool, limits sortLimits) (o sortOptions, bad resp.Reply) {
	o.count = -1
	for at, words := 2, 0; at < len(call); at += words {
		args := call[at:]
		words = 2
		switch {
		case isOption(args[0], "ASC"):
			o.desc = false
			words = 1
		case isOption(args[0], "DESC"):
			o.desc = true
			words = 1
		case isOption(args[0], "ALPHA"):
			o.alpha = true
			words = 1
		case isOption(args[0], "LIMIT") && len(args) > 2:
			o.start, o.count, bad = parseIntPair(args[1:])
			if bad.IsError() {
				return o, bad
			}
			words = 3
		case len(args) == 1:
			return o, errSyntax
		case isOption(args[0], "STORE") && mayStore:
			o.store = at + 1
		case isOption(args[0], "BY"):
			o.by = args[1]
			constant := bytes.IndexByte(cString(o.by), '*') < 0
			if limits.clustered && !constant {
				bad = limits.checkPattern("BY", o.by, call[1])
				if bad.IsError() {
					return o, bad
				}
			}
			if limits.user && !constant {
				return o, errSortBy
			}
			o.unsorted = o.unsorted || constant
		case isOption(args[0], "GET"):
			if limits.clustered && string(cString(args[1])) != "#" {
				bad = limits.checkPattern("GET", args[1], call[1])
				if bad.IsError() {
					return o, bad
				}
			}
			if limits.user {
				return o, errSortGet
			}
			o.get = append(o.get, args[1])
		default:
			return o, errSyntax
		}
	}
	return o, resp.Reply{}
}

// limit applies LIMIT to a number of elements, and returns the range [from, to).
func (o *sortOptions) limit(elements int64) (from, to int64) {
	from = min(max(o.start, 0), elements)
	if o.count < 0 {
		return from, elements
	}
	return from, from + min(o.count, elements-from)
}

func (t *versionTable) sort(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseSortOptions(args, isOption(args[0], "SORT"), sortLimits{
		user:      !t.readsAll(tx, args),
		clustered: tx.Clustered() || tx.Ownership() != nil,
		placement: tx.Placement(),
		db:        tx.DB(),
	})
	if bad.IsError() {
		return bad
	}
	from, bad := lookupSortable(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if o.unsorted && !from.ordered && (o.store > 0 || tx.InScript()) { // the stored order must not depend on the node
		o.unsorted = false
		o.alpha = true
		o.by = nil
	}
	first, end := o.limit(from.count)
	var elements [][]byte
	gathered := tx.Gather()
	if o.unsorted {
		tx.WillVisit(end - first)
		elements = from.slice(first, end, o.desc && from.ordered, &gathered)
	} else {
		tx.WillVisit(from.count)
		all := from.slice(0, from.count, false, &gathered)
		order, ok := o.sort(tx, all, &gathered)
		if !ok {
			return errSortScore
		}
		elements = make([][]byte, end-first)
		for i, place := range order[first:end] {
			elements[i] = all[place.At]
		}
	}
	if o.store == 0 {
		return gathered.Holding(o.show(tx, elements))
	}
	if len(o.get) > 0 {
		var values [][]byte // missing ones are stored as empty strings
		var copies copier
		for value := range o.values(tx, elements) {
			gathered.Add(sliceBytes + int64(len(value)))
			values = append(values, copies.clone(value))
		}
		elements = values
	}
	storeList(tx, args[o.store], elements)
	return resp.NewInt(int64(len(elements)))
}

// show returns the values that GET asks for or, without GET, the elements.
func (o *sortOptions) show(tx *fsm.Txn, elements [][]byte) resp.Reply {
	if len(o.get) == 0 {
		return bulksReply(tx, elements)
	}
	out := tx.NewList()
	for value := range o.values(tx, elements) {
		out.Add(bulkOrNil(value, value != nil))
	}
	return out.Reply(resp.Array)
}

// bulksReply replies with strings that the call has gathered. A read encodes a short reply at once.
func bulksReply(tx *fsm.Txn, texts [][]byte) resp.Reply {
	const encodedMax = 256 << 10 // the encoded copy is not charged to any limit
	size := 0
	for _, text := range texts {
		size += sliceBytes + len(text)
	}
	protocol := tx.Protocol()
	if protocol == 0 || size > encodedMax {
		return resp.Sequence(resp.Array, len(texts), func(i int) resp.Reply { return resp.NewBulk(texts[i]) })
	}
	list := resp.NewList(resp.Array, protocol)
	list.Expect(len(texts))
	for _, text := range texts {
		element := resp.NewBulk(text)
		list.Add(&element)
	}
	return list.Reply(resp.Array)
}

// values iterates over the values that GET asks for. A missing one is nil.
func (o *sortOptions) values(tx *fsm.Txn, elements [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, element := range elements {
			for _, pattern := range o.get {
				value, found := referred(tx, pattern, element)
				if found && value == nil {
					value = []byte{}
				}
				if !yield(value) {
					return
				}
			}
		}
	}
}

// referred returns the value that a pattern of BY or GET stands for. An element replaces the first star. The pattern
// "key->field" stands for a hash field, "#" for the element itself.
func referred(tx *fsm.Txn, pattern, element []byte) (value []byte, found bool) {
	text := cString(pattern)
	if string(text) == "#" {
		return element, true
	}
	star := bytes.IndexByte(text, '*')
	if star < 0 {
		return nil, false
	}
	name := pattern
	field := []byte(nil)
	isField := false
	if arrow := bytes.Index(text[star+1:], []byte("->")); arrow >= 0 && star+1+arrow+2 < len(text) {
		arrow += star + 1
		name = pattern[:arrow]
		field = pattern[arrow+2:]
		isField = true
	}
	key := slices.Concat(name[:star], element, name[star+1:])
	row, _ := whole(tx, key, tx.Lookup(key)) // one that is too long counts as missing
	switch {
	case row == nil:
	case isField && row.Kind == fsm.Hash:
		return tx.Hash(nil, row).Get(field)
	case !isField && row.Kind == fsm.String:
		return row.Value, true
	}
	return nil, false
}

// sortPlace holds the index of an element. Its key is the score, or the first bytes of the weight for ALPHA.
type sortPlace = datatype.Keyed[uint32]

// sort returns the sorted order of the elements, or false if a numeric sort finds a non-numeric weight.
func (o *sortOptions) sort(tx *fsm.Txn, elements [][]byte, gathered *fsm.Gathered) (order []sortPlace, ok bool) {
	const placeBytes = 4 + sliceBytes // its index, and its weight or its place in the result
	gathered.Add(int64(len(elements)) * placeBytes)
	texts := elements // tie-breakers for equal keys
	if o.alpha && o.by != nil {
		texts = make([][]byte, len(elements))
	}
	order = make([]sortPlace, len(elements))
	var copies copier
	for i, element := range elements {
		weight, found := element, true
		if o.by != nil {
			weight, found = referred(tx, o.by, element)
		}
		order[i].At = uint32(i)
		order[i].Key, ok = o.sortKey(weight)
		if !ok {
			return nil, false
		}
		if o.desc {
			order[i].Key = ^order[i].Key
		}
		if found && o.alpha && o.by != nil {
			gathered.Add(int64(len(weight)))
			texts[i] = copies.clone(weight)
		}
	}
	tx.AddCost(int64(len(elements) * bits.Len(uint(len(elements)))))
	datatype.SortKeyed(order, func(a, b sortPlace) int {
		c := o.compare(texts[a.At], texts[b.At])
		if o.desc {
			c = -c
		}
		return cmp.Or(c, cmp.Compare(a.At, b.At)) // equal elements keep their order
	})
	return order, true
}

// sortKey returns the sortPlace key for a weight, or false if the sort is numeric and the weight is not.
func (o *sortOptions) sortKey(weight []byte) (uint64, bool) {
	if !o.alpha {
		score, ok := sortScore(weight)
		return datatype.ScoreOrder(score), ok
	}
	var prefix [8]byte
	copy(prefix[:], cString(weight[:min(len(weight), len(prefix))]))
	return binary.BigEndian.Uint64(prefix[:]), true
}

// compare orders elements with equal scores or, for ALPHA, weights. A missing weight is nil.
func (o *sortOptions) compare(first, second []byte) int {
	switch {
	case !o.alpha:
	case first == nil && second == nil:
		return 0
	case first == nil:
		return -1
	case second == nil:
		return 1
	case o.store == 0: // Redis compares C strings in this case
		return bytes.Compare(cString(first), cString(second))
	}
	return bytes.Compare(first, second)
}

// sortScore parses a number as C's strtod does. The text ends at the first NUL byte, and no text means 0.
func sortScore(b []byte) (float64, bool) {
	if n, ok := parseInt(b); ok {
		return float64(n), true
	}
	b = cString(b)
	if len(b) == 0 {
		return 0, true
	}
	b = bytes.TrimLeft(b, " \t\n\v\f\r")
	const smallest = 0x1p-1022 // the smallest normal number
	inRange := func(f float64) bool { return smallest <= math.Abs(f) && math.Abs(f) <= math.MaxFloat64 }
	if f, err := strconv.ParseFloat(string(b), 64); err == nil && inRange(f) && bytes.IndexByte(b, '_') < 0 {
		return f, true // the usual case
	}
	long, ok := parseFloat(b)
	if !ok {
		return 0, false
	}
	f, accuracy := long.Float64()
	return f, long.IsInf() || inRange(f) || accuracy == 0
}
