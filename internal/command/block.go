package command

import (
	"bytes"
	"math"
	"math/big"
	"math/bits"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/resp"
)

// Blocking commands never block in this package. In the log, a transaction or a script, they take what is available or
// return null. The server parks the client and retries the call when one of its keys may have become ready. See
// Spec.Wait.

// lastKeyBeforeTimeout is the KeySpec.Last of keys that are followed by a timeout.
const lastKeyBeforeTimeout = -2

var blockingListCommands = []Spec{
	{
		Name:       "BLPOP",
		Arity:      -3,
		Syntax:     "key... timeout:double",
		Flags:      Write | Blocking,
		Keys:       Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: lastKeyBeforeTimeout, Step: 1}},
		Category:   CategoryList,
		Since:      "2.0.0",
		Complexity: "O(N + log M), N keys, M elements of the list",
		Summary:    "Takes the first element out of the first list of several that has some, and waits until one has.",
		Run:        cmdBLPop,
		Wait:       waitBeforeLast(fsm.List),
	},
	{
		Name:       "BRPOP",
		Arity:      -3,
		Syntax:     "key... timeout:double",
		Flags:      Write | Blocking,
		Keys:       Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: lastKeyBeforeTimeout, Step: 1}},
		Category:   CategoryList,
		Since:      "2.0.0",
		Complexity: "O(N + log M), N keys, M elements of the list",
		Summary:    "Takes the last element out of the first list of several that has some, and waits until one has.",
		Run:        cmdBRPop,
		Wait:       waitBeforeLast(fsm.List),
	},
	{
		Name:       "BLMOVE",
		Arity:      6,
		Syntax:     moveEndsSyntax + " timeout:double",
		Flags:      Write | DenyOOM | Blocking,
		Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
		Category:   CategoryList,
		Since:      "6.2.0",
		Complexity: "O(log N), N elements",
		Summary: "Takes an element out at an end of a list, adds it at an end of another one, and returns it; " +
			"waits for one.",
		Run:  cmdBLMove,
		Wait: waitForSource,
	},
	blmovemSpec,
	{
		Name:       "BRPOPLPUSH",
		Arity:      4,
		Syntax:     "source destination timeout:double",
		Flags:      Write | DenyOOM | Blocking,
		Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
		Category:   CategoryList,
		Since:      "2.2.0",
		Complexity: "O(log N), N elements",
		Summary: "Takes the last element out of a list, adds it before the first one of another list, and " +
			"returns it; waits for one.",
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`BLMOVE` with the `RIGHT` and `LEFT` arguments",
		Run:             cmdBRPopLPush,
		Wait:            waitForSource,
	},
	{
		Name:       "BLMPOP",
		Arity:      -5,
		Syntax:     "timeout:double numkeys key... (where: LEFT | RIGHT) [COUNT count]",
		Flags:      Write | Blocking,
		Keys:       countedKeys(2, KeyRW|KeyAccess|KeyDelete),
		Category:   CategoryList,
		Since:      "7.0.0",
		Complexity: "O(N + M + log L), N keys, M elements, L of the list",
		Summary:    "Takes elements out of the first list of several that has some, and waits until one has.",
		Run:        cmdBLMPop,
		Wait:       waitBLMPop,
	},
}

var blockingZSetCommands = []Spec{
	{
		Name:       "BZPOPMIN",
		Arity:      -3,
		Syntax:     "key... timeout:double",
		Flags:      Write | Blocking | Fast,
		Keys:       Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: lastKeyBeforeTimeout, Step: 1}},
		Category:   CategoryZSet,
		Since:      "5.0.0",
		Complexity: "O(log N), N members",
		Summary: "Removes the member with the lowest score from the first sorted set of several that there " +
			"is, and waits until there is one.",
		Run:  cmdBZPopMin,
		Wait: waitBeforeLast(fsm.ZSet),
	},
	{
		Name:       "BZPOPMAX",
		Arity:      -3,
		Syntax:     "key... timeout:double",
		Flags:      Write | Blocking | Fast,
		Keys:       Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: lastKeyBeforeTimeout, Step: 1}},
		Category:   CategoryZSet,
		Since:      "5.0.0",
		Complexity: "O(log N), N members",
		Summary: "Removes the member with the highest score from the first sorted set of several that there " +
			"is, and waits until there is one.",
		Run:  cmdBZPopMax,
		Wait: waitBeforeLast(fsm.ZSet),
	},
	{
		Name:       "BZMPOP",
		Arity:      -5,
		Syntax:     "timeout:double numkeys key... (where: MIN | MAX) [COUNT count]",
		Flags:      Write | Blocking,
		Keys:       countedKeys(2, KeyRW|KeyAccess|KeyDelete),
		Category:   CategoryZSet,
		Since:      "7.0.0",
		Complexity: "O(K + M log N), K keys, M members that are removed, N of the sorted set",
		Summary:    "Removes members from the first sorted set of several that there is, and waits until there is one.",
		Run:        cmdBZMPop,
		Wait:       waitBZMPop,
	},
}

// internalBlockingCommands are reads that the server makes for blocked clients.
var internalBlockingCommands = []Spec{
	{
		Name:     "PEEK",
		Arity:    -2,
		Flags:    ReadOnly | Internal,
		Keys:     oneKey(KeyRO),
		Category: CategoryGeneric,
		Since:    "0.3.0",
		Summary:  "Says what there is at a key for those who wait for it.",
		Run:      cmdPeek,
	},
	{
		Name:     "XREADFROM",
		Arity:    -4,
		Flags:    ReadOnly | Internal,
		Category: CategoryStream,
		Since:    "0.3.0",
		Summary:  "Returns the ids from which on a call of XREAD reads.",
		Run:      cmdXReadFrom,
	},
	claimableInSpec,
}

// Waiting describes what a call blocks on.
type Waiting struct {
	Keys [][]byte
	Kind fsm.Kind // the type that one of the keys must have
	// Needs is the minimum number of elements that must be available. 0 is treated as 1.
	Needs int64
	// Takes is the maximum number of elements that the call removes. It is 0 for a call that only reads, such as XREAD.
	Takes int64
	// Target is the key to which the call moves its element, or nil.
	Target []byte
	// Group is the consumer group of XREADGROUP, which also returns when the group is deleted. It is nil for
	// other commands, and so is Consumer.
	Group, Consumer []byte
	Timeout         int64 // in milliseconds; 0: none
	// Claims is set if the call also wakes when an entry has been pending in the group for MinIdle milliseconds.
	Claims  bool
	MinIdle int64
}

var (
	errTimeoutFloat = resp.NewError("ERR timeout is not a float or out of range")
	maxTimeout      = new(big.Float).SetInt64(math.MaxInt64)
	thousand        = big.NewFloat(1000)
)

// parseSeconds parses a timeout in seconds, and returns milliseconds, rounded up.
func parseSeconds(arg []byte, now int64) (ms int64, bad resp.Reply) {
	if ms, ok := parseExactSeconds(arg); ok && ms <= math.MaxInt64-now {
		return ms, resp.Reply{}
	}
	return parseFloatSeconds(arg, now)
}

// parseExactSeconds is the fast path for short decimals that parseFloatSeconds would convert without rounding error.
func parseExactSeconds(arg []byte) (ms int64, ok bool) {
	const wholeDigits, fractionDigits = 9, 3
	whole, fraction, _ := bytes.Cut(arg, []byte("."))
	if len(whole) == 0 || len(whole) > wholeDigits || len(fraction) > fractionDigits {
		return 0, false
	}
	for _, digits := range [...][]byte{whole, fraction, []byte("000")[len(fraction):]} {
		for _, digit := range digits {
			if digit < '0' || digit > '9' {
				return 0, false
			}
			ms = 10*ms + int64(digit-'0')
		}
	}
	// Eighths of a second are exact in binary. Other seconds are off by up to half of their last bit. The product with
	// 1000 rounds that away if its exponent is higher by ten, and then its first ten bits are less than 1000.
	const eighth, firstBits = 125, 10
	return ms, ms%eighth == 0 || ms<<firstBits>>bits.Len64(uint64(ms)) < 1000
}

// parseFloatSeconds implements parseSeconds with Redis's long double arithmetic.
func parseFloatSeconds(arg []byte, now int64) (ms int64, bad resp.Reply) {
	f, ok := parseFloat(arg)
	if !ok {
		return 0, errTimeoutFloat
	}
	f.Mul(f, thousand)
	if f.Cmp(maxTimeout) > 0 {
		return 0, errTimeoutRange
	}
	if f.IsInf() {
		return 0, errTimeoutMinus
	}
	ms, accuracy := f.Int64()
	if accuracy == big.Below && ms < math.MaxInt64 {
		ms++
	}
	switch {
	case ms < 0:
		return 0, errTimeoutMinus
	case ms > math.MaxInt64-now:
		return 0, errTimeoutRange
	}
	return ms, resp.Reply{}
}

// waitBeforeLast returns the Wait of a command that has keys and then a timeout, and removes one element.
func waitBeforeLast(kind fsm.Kind) func(args [][]byte) (Waiting, bool) {
	return func(args [][]byte) (Waiting, bool) {
		last := len(args) - 1
		ms, bad := parseSeconds(args[last], 0)
		return Waiting{Keys: args[1:last], Kind: kind, Takes: 1, Timeout: ms}, !bad.IsError()
	}
}

func waitForSource(args [][]byte) (Waiting, bool) {
	last := len(args) - 1
	for _, end := range args[3:last] { // of BLMOVE
		if _, bad := parseEnd(end); bad.IsError() {
			return Waiting{}, false
		}
	}
	ms, bad := parseSeconds(args[last], 0)
	return Waiting{Keys: args[1:2], Kind: fsm.List, Takes: 1, Target: args[2], Timeout: ms}, !bad.IsError()
}

func waitBLMPop(args [][]byte) (Waiting, bool) {
	keys, _, count, bad := parseMPop(args[2:], "LEFT", "RIGHT")
	ms, late := parseSeconds(args[1], 0)
	return Waiting{Keys: keys, Kind: fsm.List, Takes: count, Timeout: ms}, !bad.IsError() && !late.IsError()
}

func waitBZMPop(args [][]byte) (Waiting, bool) {
	keys, _, count, bad := parseMPop(args[2:], "MAX", "MIN")
	ms, late := parseSeconds(args[1], 0)
	return Waiting{Keys: keys, Kind: fsm.ZSet, Takes: count, Timeout: ms}, !bad.IsError() && !late.IsError()
}

// waitXRead is the Wait of XREAD and XREADGROUP, which block only with the option BLOCK.
func waitXRead(args [][]byte) (Waiting, bool) {
	o, bad := parseXRead(0, math.MaxUint32, args, isOption(args[0], "XREADGROUP"))
	w := Waiting{
		Keys:     o.keys,
		Kind:     fsm.Stream,
		Group:    o.group,
		Consumer: o.consumer,
		Timeout:  o.timeout,
		Claims:   o.claims,
		MinIdle:  o.minIdle,
	}
	if o.group != nil {
		w.Takes = 1
	}
	return w, o.blocks && !bad.IsError()
}

// MayDeliver reports whether any of the calls may hand stored elements to a worker, so that its reply can be far longer
// than the call.
func MayDeliver(calls []fsm.Call) bool {
	const readGroup = "XREADGROUP"
	for i := range calls {
		c, name := &calls[i], calls[i].Args[0]
		takes := c.Takes && !onlyRecords(name)
		runsCode := c.Script || c.Custom
		if takes || runsCode || string(name) == "TRY" || len(name) == len(readGroup) && isOption(name, readGroup) {
			return true
		}
	}
	return false
}

// MayRemoveNew reports whether a call is likely to remove or consume any of the n elements most recently added to its
// keys. It returns false for trims by age and trims to a greater length.
func (s *Spec) MayRemoveNew(args [][]byte, n int) bool {
	switch s.Name {
	case "FLUSHALL", "FLUSHDB", "XREADGROUP", "XGROUP SETID":
		return true
	case "LTRIM":
		return trimsListBelow(args, int64(n))
	case "XADD", "XTRIM":
		return trimsStreamBelow(args, int64(n))
	}
	return s.takes
}

// AsksForLast reports whether an XREAD call uses the ID $, meaning the last entry at the time of the first attempt.
// Before the call is retried, $ must be replaced with that entry's ID.
func AsksForLast(args [][]byte) bool {
	w, ok := waitXRead(args)
	if !ok || w.Group != nil {
		return false
	}
	for _, id := range args[len(args)-len(w.Keys):] {
		if string(cString(id)) == "$" {
			return true
		}
	}
	return false
}

// XReadFrom returns a call that resolves the ids of an XREAD call.
func XReadFrom(call fsm.Call) fsm.Call {
	call.Args = append([][]byte{[]byte("XREADFROM")}, call.Args[1:]...)
	return call
}

func cmdXReadFrom(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseXRead(tx.Now(), tx.Version(), args, false)
	if bad.IsError() {
		return bad
	}
	if bad := o.resolve(tx); bad.IsError() {
		return bad
	}
	return resp.ArrayFrom(o.ids, idReply)
}

// GroupGone is the new-entry count reported for a missing consumer group. It is large enough to wake every reader, so
// that each receives its error.
const GroupGone = math.MaxInt64

// PeekCall returns a call that reports a key's type and its element count or, for a consumer group, its number of
// undelivered entries. For a group, a third value is 1 if CLAIM would start with an entry released by XNACK.
func PeekCall(db int, key string, group []byte) fsm.Call {
	args := [][]byte{[]byte("PEEK"), []byte(key)}
	if group != nil {
		args = append(args, group)
	}
	return fsm.Call{DB: db, Args: args, Read: true}
}

func cmdPeek(tx *fsm.Txn, args [][]byte) resp.Reply {
	kind, count := fsm.Kind(0), int64(0)
	if row := tx.Lookup(args[1]); row != nil {
		kind = row.Kind
		if length := registry.Of(kind).Len; length != nil {
			count = length(fsm.StoreOf(tx), args[1], row)
		}
	}
	if len(args) == 2 {
		return resp.ArrayOf(resp.NewInt(int64(kind)), resp.NewInt(count))
	}
	count, released := peekGroup(tx, args[1], args[2])
	return resp.ArrayOf(resp.NewInt(int64(kind)), resp.NewInt(count), resp.NewInt(released))
}

func peekGroup(tx *fsm.Txn, key, name []byte) (unread, released int64) {
	s, g, _ := lookupGroup(tx, key, name)
	if g == nil {
		return GroupGone, 0
	}
	for p := range g.Idle() {
		if p.IsReleased() {
			released = 1
		}
		break
	}
	_, delivered := s.Ranks(fsm.StreamID{}, g.LastID)
	return s.Len() - delivered, released
}

func cmdBLPop(tx *fsm.Txn, args [][]byte) resp.Reply { return blockingPop(tx, args, true) }
func cmdBRPop(tx *fsm.Txn, args [][]byte) resp.Reply { return blockingPop(tx, args, false) }

func blockingPop(tx *fsm.Txn, args [][]byte, head bool) resp.Reply {
	last := len(args) - 1
	if _, bad := parseSeconds(args[last], tx.Now()); bad.IsError() {
		return bad
	}
	return popFromFirst(tx, args[1:last], lookupList, func(key []byte, l *fsm.ListValue) resp.Reply {
		return resp.ArrayOf(resp.NewBulk(key), popOne(tx, key, l, head))
	})
}

func cmdBLMove(tx *fsm.Txn, args [][]byte) resp.Reply {
	fromHead, toHead, bad := parseEnds(args[3], args[4])
	if bad.IsError() {
		return bad
	}
	if _, bad := parseSeconds(args[5], tx.Now()); bad.IsError() {
		return bad
	}
	return moveElement(tx, args[1], args[2], fromHead, toHead)
}

func cmdBRPopLPush(tx *fsm.Txn, args [][]byte) resp.Reply {
	if _, bad := parseSeconds(args[3], tx.Now()); bad.IsError() {
		return bad
	}
	return moveElement(tx, args[1], args[2], false, true)
}

func cmdBLMPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys, head, count, bad := parseMPop(args[2:], "LEFT", "RIGHT")
	if bad.IsError() {
		return bad
	}
	if _, bad := parseSeconds(args[1], tx.Now()); bad.IsError() {
		return bad
	}
	return popFirst(tx, keys, head, count)
}

func cmdBZPopMin(tx *fsm.Txn, args [][]byte) resp.Reply { return blockingZPop(tx, args, false) }
func cmdBZPopMax(tx *fsm.Txn, args [][]byte) resp.Reply { return blockingZPop(tx, args, true) }

func blockingZPop(tx *fsm.Txn, args [][]byte, highest bool) resp.Reply {
	last := len(args) - 1
	if _, bad := parseSeconds(args[last], tx.Now()); bad.IsError() {
		return bad
	}
	return popFromFirst(tx, args[1:last], lookupZSet, func(key []byte, z *fsm.ZSetValue) resp.Reply {
		m := popScored(tx, key, z, highest)
		return resp.ArrayOf(resp.NewBulk(key), resp.NewBulk(m.Member), resp.NewDouble(m.Score))
	})
}

func cmdBZMPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys, highest, count, bad := parseMPop(args[2:], "MAX", "MIN")
	if bad.IsError() {
		return bad
	}
	if _, bad := parseSeconds(args[1], tx.Now()); bad.IsError() {
		return bad
	}
	return zpopFirst(tx, keys, highest, count)
}

// Blocked clients are served in log order, regardless of which node they are connected to. To publish that order, a
// blocking call is logged wrapped in TRY, or in LINEUP if other clients already wait for the same key. A call that
// would find nothing skips the log (idle.go). See docs/internals/design/clients.md#blocking-commands.

// queueArgs is the index of the blocking call in a TRY or LINEUP call.
const queueArgs = 3

// queueCommands are the commands that nodes log for clients that may have to wait.
func queueCommands(t *versionTable) []Spec {
	return []Spec{
		{
			Name:      "TRY",
			Arity:     -queueArgs - 1,
			Flags:     Write | Internal | WhileFollowing,
			Category:  CategoryGeneric,
			Since:     "0.5.0",
			Summary:   "Executes a blocking call, and informs all nodes whether the client has to wait.",
			Run:       t.try,
			Wrapped:   t.blockingCall,
			wrappedAt: queueArgs,
		},
		{
			Name:      "LINEUP",
			Arity:     -queueArgs - 1,
			Flags:     Write | Internal | WhileFollowing,
			Category:  CategoryGeneric,
			Since:     "0.5.0",
			Summary:   "Informs all nodes that a client waits, without executing the call.",
			Run:       t.lineUp,
			Wrapped:   t.blockingCall,
			wrappedAt: queueArgs,
		},
	}
}

// TryCall returns the call to log in place of a blocking one. The client is identified by its node and by a client
// number that is unique on that node.
func TryCall(call fsm.Call, node, number uint64) fsm.Call {
	return queueCall("TRY", call, node, number)
}

// LineUpCall returns a call that only announces that the client waits. With number 0 it has no effect.
func LineUpCall(call fsm.Call, node, number uint64) fsm.Call {
	call.Pop = nil // its reply must not replace the recorded one of an attempt that is logged before it
	return queueCall("LINEUP", call, node, number)
}

// WaitingCall returns the blocking call wrapped by TryCall or LineUpCall.
func WaitingCall(call fsm.Call) fsm.Call {
	call.Args = call.Args[queueArgs:]
	return call
}

func queueCall(name string, call fsm.Call, node, number uint64) fsm.Call {
	args := make([][]byte, queueArgs, queueArgs+len(call.Args))
	args[0] = []byte(name)
	args[1] = strconv.AppendUint(nil, node, 10)
	args[2] = strconv.AppendUint(nil, number, 10)
	call.Args = append(args, call.Args...)
	return call
}

// blockingCall finds the command inside a TRY or LINEUP call. The reply is the error if it does not write or does not
// block.
func (t *versionTable) blockingCall(args [][]byte) (*Spec, resp.Reply) {
	spec, bad := t.Resolve(args[queueArgs:])
	switch {
	case bad.IsError():
		return nil, bad
	case spec.Wait == nil || !spec.Flags.IsWrite():
		return nil, errorf("'%s' is not a command that writes and may wait", spec.fullName)
	}
	return spec, resp.Reply{}
}

func (t *versionTable) try(tx *fsm.Txn, args [][]byte) resp.Reply {
	spec, bad := t.blockingCall(args)
	if bad.IsError() {
		return bad
	}
	reply := writeRefusal(tx)
	if !tx.RefusesWrites() {
		reply = spec.runAndReplicate(tx, args[queueArgs:])
	}
	reportQueue(tx, spec, args, reply.IsNull())
	return reply
}

func (t *versionTable) lineUp(tx *fsm.Txn, args [][]byte) resp.Reply {
	spec, bad := t.blockingCall(args)
	if bad.IsError() {
		return bad
	}
	if tx.RefusesWrites() {
		return writeRefusal(tx)
	}
	reportQueue(tx, spec, args, true)
	return resp.Nil
}

// reportQueue announces that a client has started or stopped waiting.
func reportQueue(tx *fsm.Txn, spec *Spec, args [][]byte, waits bool) {
	node, err := strconv.ParseUint(string(args[1]), 10, 64)
	number, bad := strconv.ParseUint(string(args[2]), 10, 64)
	if err != nil || bad != nil || number == 0 {
		return
	}
	l := fsm.WaitEvent{Node: node, Number: number}
	if waits {
		var w Waiting
		w, l.Waiting = spec.Wait(args[queueArgs:])
		if !l.Waiting {
			return // an invalid call, which gets an error reply
		}
		// The arguments stay valid after the call, but the slice that holds them is reused.
		l.Keys = slices.Clone(w.Keys)
		l.Kind = w.Kind
		l.Needs = w.Needs
		l.Takes = w.Takes
		l.Group = w.Group
	}
	tx.NoteWait(l)
}
