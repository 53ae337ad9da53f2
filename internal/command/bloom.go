package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

const bloomItemComplexity = "O(K*log(B)), K hashes of all parts, B bits"

var bloomCommands = asBloomCommands([]Spec{
	{
		Name:       "BF.RESERVE",
		Arity:      -4,
		Syntax:     "key error_rate:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Complexity: "O(1)",
		Summary:    "Creates an empty Bloom filter for a rate of false positives and a number of items.",
		Run:        cmdBloomReserve,
		Differs: fmt.Sprintf("A filter is limited to %d GB and %d sub-filters. All-zero regions are not stored.",
			bloomtype.BytesMax>>30, bloomtype.PartsMax),
	},
	{
		Name:       "BF.ADD",
		Arity:      3,
		Syntax:     "key item",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Complexity: bloomItemComplexity,
		Summary:    "Adds an item to a Bloom filter, and says whether the item was certainly new.",
		Run:        cmdBloomAdd,
	},
	{
		Name:       "BF.MADD",
		Arity:      -3,
		Syntax:     "key item...",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Complexity: bloomItemComplexity + ", for each item",
		Summary:    "Adds items to a Bloom filter, and says of each whether it was certainly new.",
		Run:        cmdBloomMAdd,
	},
	{
		Name:  "BF.INSERT",
		Arity: -4,
		Syntax: "key [CAPACITY capacity:integer] [ERROR error:double] [EXPANSION expansion:integer] " +
			"[NOCREATE] [NONSCALING] ITEMS item...",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Complexity: bloomItemComplexity + ", for each item",
		Summary:    "BF.MADD, with options for a filter that does not exist yet.",
		Run:        cmdBloomInsert,
		Differs:    "Options must be spelled out: Redis looks only at their first letters.",
	},
	{
		Name:       "BF.EXISTS",
		Arity:      3,
		Syntax:     "key item",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: bloomItemComplexity,
		Summary:    "Says whether an item may be in a Bloom filter.",
		Run:        cmdBloomExists,
	},
	{
		Name:       "BF.MEXISTS",
		Arity:      -3,
		Syntax:     "key item...",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: bloomItemComplexity + ", for each item",
		Summary:    "Says of each item whether it may be in a Bloom filter.",
		Run:        cmdBloomMExists,
	},
	{
		Name:       "BF.CARD",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: "O(1)",
		Summary:    "Returns how many items a Bloom filter has taken as new.",
		Run:        onKey(lookupBloom, cmdBloomCard),
	},
	{
		Name:       "BF.INFO",
		Arity:      -2,
		Syntax:     "key [single_value: CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: "O(1)",
		Summary:    "Describes a Bloom filter.",
		Run:        cmdBloomInfo,
		Differs:    "Size is the filter's size in Redis. MEMORY USAGE reports its actual size.",
	},
	{
		Name:       "BF.DEBUG",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: "O(N), N parts",
		Summary:    "Describes each part of a Bloom filter.",
		Run:        onKey(existingBloom, cmdBloomDebug),
	},
	{
		Name:       "BF.SCANDUMP",
		Arity:      3,
		Syntax:     "key iterator:integer",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Complexity: "O(N), N bytes of the chunk",
		Summary:    "Returns the next iterator and a chunk of a Bloom filter, for BF.LOADCHUNK.",
		Run:        onKey(existingBloom, cmdBloomScanDump),
	},
	{
		Name:       "BF.LOADCHUNK",
		Arity:      4,
		Syntax:     "key iterator:integer data",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Complexity: "O(N*log(B)), N bytes of the chunk, B bits",
		Summary:    "Restores a chunk of a Bloom filter that BF.SCANDUMP has returned.",
		Run:        cmdBloomLoadChunk,
	},
})

// asBloomCommands fills in what the commands have in common.
func asBloomCommands(specs []Spec) []Spec {
	for i := range specs {
		s := &specs[i]
		s.Category = CategoryBloom
		s.Origin = LaterRedis
		s.Version = gate.Documents
		s.Since = "8.0.0"
	}
	return specs
}

// The bounds of arguments. A higher error rate than bloomErrorRateMax counts as that rate.
const (
	bloomCapacityMax  = 1 << 30
	bloomExpansionMax = 32768
	bloomErrorRateMax = 0.25
)

// bloomChunkBytes is the most that BF.SCANDUMP returns at a time.
const bloomChunkBytes = 16 << 20

var (
	errBloomMissing  = resp.NewError("ERR not found")
	errBloomFull     = resp.NewError("ERR non scaling filter is full")
	errBloomNoGrowth = resp.NewError("ERR problem inserting into filter")
	errBloomTooLarge = resp.NewError("ERR Insufficient memory to create filter")
	errBloomData     = resp.NewError("ERR received bad data")
)

func withBloomLimits(tx *fsm.Txn, failure resp.Reply) resp.Reply {
	return withLimit(tx, failure, "a filter has at most %d GB in %d sub-filters",
		bloomtype.BytesMax>>30, bloomtype.PartsMax)
}

// lookupBloom returns the filter at a key, or nil.
func lookupBloom(tx *fsm.Txn, key []byte) (*bloomtype.Filter, resp.Reply) {
	switch row := tx.LookupHeader(key); {
	case row == nil:
		return nil, resp.Reply{}
	case row.Kind != bloomtype.Kind:
		return nil, errWrongType
	default:
		return bloomtype.Open(fsm.StoreOf(tx), key, row), resp.Reply{}
	}
}

// existingBloom is lookupBloom with an error for a missing key.
func existingBloom(tx *fsm.Txn, key []byte) (*bloomtype.Filter, resp.Reply) {
	f, bad := lookupBloom(tx, key)
	if f == nil && !bad.IsError() {
		return nil, errBloomMissing
	}
	return f, bad
}

// bloomOptions configure the filter that a command creates if its key does not exist.
type bloomOptions struct {
	errorRate            float64
	capacity, expansion  int64
	nonScaling, noCreate bool
}

var bloomDefaults = bloomOptions{errorRate: 0.01, capacity: 100, expansion: 2}

func (o *bloomOptions) errorRateFits() bool { return o.errorRate > 0 && o.errorRate < 1 }
func (o *bloomOptions) capacityFits() bool  { return o.capacity >= 1 && o.capacity <= bloomCapacityMax }
func (o *bloomOptions) expansionFits() bool {
	return o.expansion >= 0 && o.expansion <= bloomExpansionMax
}

// create returns a new filter, which is not saved yet.
func (o *bloomOptions) create(tx *fsm.Txn, key []byte) (*bloomtype.Filter, resp.Reply) {
	if o.noCreate {
		return nil, errBloomMissing
	}
	scales := !o.nonScaling && o.expansion != 0
	h, ok := bloomtype.NewHeader(uint64(o.capacity), min(o.errorRate, bloomErrorRateMax), uint32(o.expansion), scales)
	if !ok {
		return nil, withBloomLimits(tx, errBloomTooLarge)
	}
	return bloomtype.New(fsm.StoreOf(tx), key, h), resp.Reply{}
}

// parseBloomReserve parses the arguments after the key. Like Redis, it ignores unknown options.
func parseBloomReserve(args [][]byte) (o bloomOptions, bad resp.Reply) {
	o, ok := bloomDefaults, false
	if len(args) > 5 {
		return o, wrongArity("bf.reserve")
	}
	o.errorRate, ok = parseDouble(args[0])
	if !ok {
		return o, errorf("bad error rate")
	}
	if !o.errorRateFits() {
		return o, errorf("error rate must be in the range (0.000000, 1.000000)")
	}
	o.capacity, ok = parseInt(args[1])
	if !ok {
		return o, errorf("bad capacity")
	}
	if !o.capacityFits() {
		return o, errorf("capacity must be in the range [1, %d]", bloomCapacityMax)
	}
	find := func(option string) int {
		return slices.IndexFunc(args, func(arg []byte) bool { return isOption(arg, option) })
	}
	o.nonScaling = find("NONSCALING") >= 0
	at := find("EXPANSION")
	if at < 0 {
		return o, resp.Reply{}
	}
	if at == len(args)-1 {
		return o, errorf("no expansion")
	}
	o.expansion, ok = parseInt(args[at+1])
	switch {
	case !ok:
		return o, errorf("bad expansion")
	case o.nonScaling && o.expansion != 0:
		return o, resp.NewError("Nonscaling filters cannot expand")
	case !o.expansionFits():
		return o, errorf("expansion must be in the range [0, %d]", bloomExpansionMax)
	}
	return o, resp.Reply{}
}

func cmdBloomReserve(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseBloomReserve(args[2:])
	if bad.IsError() {
		return bad
	}
	f, bad := lookupBloom(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case f != nil:
		return errorf("item exists")
	}
	f, bad = o.create(tx, args[1])
	if bad.IsError() {
		return bad
	}
	f.Save()
	tx.Notify(fsm.EventModule, "bf.reserve", args[1])
	return resp.OK
}

// addToBloom adds the items at the end of args to the call's filter, and calls answer with the reply for each. It stops
// after the first item that a full, non-scaling filter rejects.
func addToBloom(tx *fsm.Txn, args [][]byte, o *bloomOptions, items [][]byte, answer func(resp.Reply)) (bad resp.Reply) {
	key := args[1]
	f, bad := lookupBloom(tx, key)
	if f == nil && !bad.IsError() {
		f, bad = o.create(tx, key)
	}
	if bad.IsError() {
		return bad
	}
	changed := false // a new filter always takes its first item
	// Replicas repeat the call without the other items, because they would count a rejected one as an error.
	repeated, omits := args, tx.Replicas() != nil && tx.Version() >= gate.FaithfulEffects
	if omits {
		repeated = slices.Clone(args[:len(args)-len(items)])
	}
	for _, item := range items {
		added, err := f.Add(item)
		if errors.Is(err, bloomtype.ErrFull) {
			answer(errBloomFull)
			break
		}
		changed = changed || added
		if added && omits {
			repeated = append(repeated, item)
		}
		if err != nil {
			answer(withBloomLimits(tx, errBloomNoGrowth))
		} else {
			answer(resp.NewBool(added))
		}
	}
	if changed {
		if tx.InStyle(replication.ByCall, f.Save) {
			repeatAtReplicas(tx, tx.DB(), repeated)
		}
		tx.Notify(fsm.EventModule, "bf.add", key)
	}
	return resp.Reply{}
}

func cmdBloomAdd(tx *fsm.Txn, args [][]byte) (reply resp.Reply) {
	if bad := addToBloom(tx, args, &bloomDefaults, args[2:], func(r resp.Reply) { reply = r }); bad.IsError() {
		return bad
	}
	return reply
}

func addAllToBloom(tx *fsm.Txn, args [][]byte, o *bloomOptions, items [][]byte) resp.Reply {
	replies := tx.NewList()
	replies.Expect(len(items))
	if bad := addToBloom(tx, args, o, items, replies.Add); bad.IsError() {
		return bad
	}
	return replies.Reply(resp.Array)
}

func cmdBloomMAdd(tx *fsm.Txn, args [][]byte) resp.Reply {
	return addAllToBloom(tx, args, &bloomDefaults, args[2:])
}

func cmdBloomInsert(tx *fsm.Txn, args [][]byte) resp.Reply {
	o := bloomDefaults
	for rest := args[2:]; len(rest) > 0; rest = rest[1:] {
		switch option := rest[0]; {
		case isOption(option, "NOCREATE"):
			o.noCreate = true
		case isOption(option, "NONSCALING"):
			o.nonScaling = true
		case !slices.ContainsFunc([]string{"ITEMS", "ERROR", "CAPACITY", "EXPANSION"}, func(name string) bool {
			return isOption(option, name)
		}):
			return resp.NewError("Unknown argument received")
		case len(rest) == 1:
		case isOption(option, "ITEMS"):
			return addAllToBloom(tx, args, &o, rest[1:])
		default:
			rest = rest[1:]
			if bad := o.set(option, rest[0]); bad.IsError() {
				return bad
			}
		}
	}
	return wrongArity("bf.insert")
}

// set parses the value of an option of BF.INSERT.
func (o *bloomOptions) set(option, value []byte) (bad resp.Reply) {
	ok := false
	switch {
	case isOption(option, "ERROR"):
		o.errorRate, ok = parseDouble(value)
		if !ok || !o.errorRateFits() {
			return resp.NewError("Bad error rate")
		}
	case isOption(option, "CAPACITY"):
		o.capacity, ok = parseInt(value)
		if !ok || !o.capacityFits() {
			return resp.NewError("Bad capacity")
		}
	default:
		o.expansion, ok = parseInt(value)
		if !ok || !o.expansionFits() {
			return resp.NewError("Bad expansion")
		}
	}
	return resp.Reply{}
}

// cmdBloomExists treats a key of another type as an empty filter, as Redis does. So does cmdBloomMExists.
func cmdBloomExists(tx *fsm.Txn, args [][]byte) resp.Reply {
	f, _ := lookupBloom(tx, args[1])
	return resp.NewBool(f != nil && f.Has(args[2]))
}

func cmdBloomMExists(tx *fsm.Txn, args [][]byte) resp.Reply {
	f, _ := lookupBloom(tx, args[1])
	replies := tx.NewList()
	replies.Expect(len(args) - 2)
	for _, item := range args[2:] {
		replies.Add(resp.NewBool(f != nil && f.Has(item)))
	}
	return replies.Reply(resp.Array)
}

func cmdBloomCard(_ *fsm.Txn, _ [][]byte, f *bloomtype.Filter) resp.Reply {
	if f == nil {
		return resp.NewInt(0)
	}
	return resp.NewInt(int64(f.Items()))
}

func cmdBloomInfo(tx *fsm.Txn, args [][]byte) resp.Reply {
	const filterOverhead, partOverhead = 32, 64 // bytes that Redis uses in addition to the bit arrays
	if len(args) > 3 {
		return wrongArity("bf.info")
	}
	f, bad := existingBloom(tx, args[1])
	if bad.IsError() {
		return bad
	}
	parts, expansion := int64(len(f.Parts)), resp.Nil
	if f.Scales() {
		expansion = resp.NewInt(int64(f.Expansion))
	}
	var all []resp.Reply
	for _, field := range []struct {
		option, name string
		value        resp.Reply
	}{
		{"CAPACITY", "Capacity", resp.NewInt(int64(f.Capacity()))},
		{"SIZE", "Size", resp.NewInt(filterOverhead + partOverhead*parts + int64(f.Bytes()))},
		{"FILTERS", "Number of filters", resp.NewInt(parts)},
		{"ITEMS", "Number of items inserted", resp.NewInt(int64(f.Items()))},
		{"EXPANSION", "Expansion rate", expansion},
	} {
		pair := []resp.Reply{resp.NewSimple(field.name), field.value}
		if len(args) == 3 && isOption(args[2], field.option) {
			return resp.NewEither(resp.ArrayOf(field.value), resp.NewMap(pair))
		}
		all = append(all, pair...)
	}
	if len(args) == 3 {
		return resp.NewError("Invalid information value")
	}
	return resp.NewMap(all)
}

func cmdBloomDebug(tx *fsm.Txn, _ [][]byte, f *bloomtype.Filter) resp.Reply {
	const lineCost = 10
	tx.AddCost(lineCost * int64(len(f.Parts)))
	lines := []string{fmt.Sprintf("size:%d", f.Items())}
	for _, p := range f.Parts {
		lines = append(lines, fmt.Sprintf("bytes:%d bits:%d hashes:%d hashwidth:%d capacity:%d size:%d ratio:%.6g",
			p.Bytes, cmp.Or(p.Bits, p.UsedBits()), p.Hashes, f.HashWidth(), p.Capacity, p.Items, p.ErrorRate))
	}
	return resp.BulkArray(lines)
}

// cmdBloomScanDump returns the header for the iterator 0. Any other iterator is an offset in the bit array plus one.
func cmdBloomScanDump(tx *fsm.Txn, args [][]byte, f *bloomtype.Filter) resp.Reply {
	iterator, ok := parseInt(args[2])
	if !ok {
		return resp.NewError("Second argument must be numeric")
	}
	if iterator == 0 {
		return resp.ArrayOf(resp.NewInt(1), resp.NewBulk(f.Append(nil)))
	}
	offset := uint64(iterator - 1) // far past the end if the iterator is negative
	size := min(int64(f.Remaining(offset)), fsm.StoreOf(tx).Scaled(bloomChunkBytes))
	if size == 0 {
		return resp.ArrayOf(resp.NewInt(0), resp.NewBulkString(""))
	}
	tx.BoundReply(size)
	return resp.ArrayOf(resp.NewInt(iterator+size), resp.NewBulk(f.Read(offset, uint64(size))))
}

func cmdBloomLoadChunk(tx *fsm.Txn, args [][]byte) resp.Reply {
	iterator, ok := parseInt(args[2])
	if !ok {
		return errorf("Second argument must be numeric")
	}
	f, bad := lookupBloom(tx, args[1])
	switch data, size := args[3], int64(len(args[3])); {
	case bad.IsError():
		return bad
	case f == nil && iterator != 1:
		return errBloomMissing
	case f == nil:
		h, ok := bloomtype.ParseHeader(data)
		if !ok {
			return errBloomData
		}
		f = bloomtype.New(fsm.StoreOf(tx), args[1], h)
	case iterator <= 0 || iterator < size:
		return errBloomData
	default:
		offset := uint64(iterator - size - 1) // the iterator is that of the next chunk
		if room := f.Remaining(offset); room == 0 {
			return errorf("invalid offset - no link found")
		} else if uint64(size) > room {
			return errorf("invalid chunk - Too big for current filter")
		}
		f.Write(offset, data)
	}
	f.Save()
	tx.Notify(fsm.EventModule, "bf.loadchunk", args[1])
	return resp.OK
}
