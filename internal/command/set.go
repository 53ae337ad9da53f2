package command

import (
	"bytes"
	"slices"
	"sort"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var setCommands = []Spec{
	{
		Name:       "SADD",
		Arity:      -3,
		Syntax:     "key member...",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N log M), N members, M of the set",
		Elements:   elementArgs{first: 2, step: 1},
		Summary:    "Adds members to a set and returns how many of them are new.",
		Run:        onKey(lookupSet, cmdSAdd),
	},
	{
		Name:       "SREM",
		Arity:      -3,
		Syntax:     "key member...",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRW | KeyDelete),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N log M), N members, M of the set",
		Elements:   elementArgs{first: 2, step: 1},
		Summary:    "Removes members from a set, which is deleted with the last one, and returns how many there were.",
		Run:        onKey(lookupSet, cmdSRem),
	},
	{
		Name:       "SMOVE",
		Arity:      4,
		Syntax:     "source destination member",
		Flags:      Write | Fast,
		Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(log N), N members",
		Summary:    "Moves a member from a set to another one.",
		Run:        cmdSMove,
	},
	{
		Name:       "SCARD",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Counts the members of a set.",
		Run:        onKey(lookupSet, cmdLen),
	},
	{
		Name:       "SISMEMBER",
		Arity:      3,
		Syntax:     "key member",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(log N), N members",
		Summary:    "Tells whether a set has a member.",
		Run:        onKey(lookupSet, cmdSIsMember),
	},
	{
		Name:       "SMISMEMBER",
		Arity:      -3,
		Syntax:     "key member...",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategorySet,
		Since:      "6.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Summary:    "Tells for each of several members whether a set has it.",
		Run:        onKey(lookupSet, cmdSMIsMember),
	},
	{
		Name:       "SMEMBERS",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N), N members",
		Tips:       tipsUnordered,
		Summary:    "Returns all members of a set.",
		Run:        onKey(lookupSet, cmdSMembers),
	},
	{
		Name:               "SPOP",
		Arity:              -2,
		Syntax:             "key [count]",
		Flags:              Write | Fast,
		Keys:               oneKey(KeyRW | KeyAccess | KeyDelete),
		Category:           CategorySet,
		Since:              "1.0.0",
		Complexity:         "O(N log M), N members, M of the set",
		Tips:               []string{"nondeterministic_output"},
		Summary:            "Removes random members from a set and returns them.",
		Run:                cmdSPop,
		BuildsLargeValueIf: popsMany,
		BytesNeeded:        popBytesNeeded,
	},
	{
		Name:       "SRANDMEMBER",
		Arity:      -2,
		Syntax:     "key [count]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N log M), N members, M of the set",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns random members of a set.",
		Run:        cmdSRandMember,
		Differs:    "A call returns at most a million members with repetitions.",
	},
	{
		Name:       "SSCAN",
		Arity:      -3,
		Syntax:     "key cursor [MATCH pattern] [COUNT count]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategorySet,
		Since:      "2.8.0",
		Complexity: "O(1) a call, O(N) for all, N members",
		Tips:       []string{"nondeterministic_output"},
		Summary:    "Returns some members of a set, and the cursor to get the next ones with.",
		Run:        cmdSScan,
		Differs:    "Cursors stay valid on all nodes, and no member is returned twice.",
	},
	{
		Name:       "SINTER",
		Arity:      -2,
		Syntax:     "key...",
		Flags:      ReadOnly,
		Keys:       allKeys(KeyRO|KeyAccess, 1),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N*M log L), N members of the smallest, M sets, L of the largest",
		Tips:       tipsUnordered,
		Summary:    "Returns the members that all of several sets have.",
		Run:        cmdSInter,
	},
	{
		Name:       "SINTERCARD",
		Arity:      -3,
		Syntax:     "numkeys key... [LIMIT limit]",
		Flags:      ReadOnly,
		Keys:       countedKeys(1, KeyRO|KeyAccess),
		Category:   CategorySet,
		Since:      "7.0.0",
		Complexity: "O(N*M log L), N members of the smallest, M sets, L of the largest",
		Summary:    "Counts the members that all of several sets have, or up to a limit of them.",
		Run:        variant(countMembers, opInter),
	},
	{
		Name:       "SUNIONCARD",
		Arity:      -3,
		Syntax:     "numkeys key... [APPROX] [LIMIT limit]",
		Flags:      ReadOnly,
		Keys:       countedKeys(1, KeyRO|KeyAccess),
		Category:   CategorySet,
		Since:      "8.10.0",
		Version:    gate.Redis810,
		Complexity: "O(N log M), N members in all, M sets",
		Summary:    "Counts the members in the union of several sets, optionally up to a limit.",
		Run:        variant(countMembers, opUnion),
		Origin:     LaterRedis,
		Differs:    "The count is exact even with APPROX.",
	},
	{
		Name:       "SDIFFCARD",
		Arity:      -3,
		Syntax:     "numkeys key... [LIMIT limit]",
		Flags:      ReadOnly,
		Keys:       countedKeys(1, KeyRO|KeyAccess),
		Category:   CategorySet,
		Since:      "8.10.0",
		Version:    gate.Redis810,
		Complexity: "O(N*M log L), N members of the first, M sets, L of the largest",
		Summary:    "Counts the members in the difference of several sets, optionally up to a limit.",
		Run:        variant(countMembers, opDiff),
		Origin:     LaterRedis,
	},
	{
		Name:             "SINTERSTORE",
		Arity:            -3,
		Syntax:           "destination key...",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             storeKeys(KeyRW | KeyUpdate),
		Category:         CategorySet,
		Since:            "1.0.0",
		Complexity:       "O(N*M log L), N members of the smallest, M sets, L of the largest",
		Summary:          "Stores the members that all of several sets have.",
		Run:              cmdSInterStore,
		BuildsLargeValue: true,
		BytesNeeded:      setBytesNeeded(opInter),
	},
	{
		Name:       "SUNION",
		Arity:      -2,
		Syntax:     "key...",
		Flags:      ReadOnly,
		Keys:       allKeys(KeyRO|KeyAccess, 1),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N), N members of all sets",
		Tips:       tipsUnordered,
		Summary:    "Returns the members that any of several sets has.",
		Run:        cmdSUnion,
	},
	{
		Name:             "SUNIONSTORE",
		Arity:            -3,
		Syntax:           "destination key...",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             storeKeys(KeyOW | KeyUpdate),
		Category:         CategorySet,
		Since:            "1.0.0",
		Complexity:       "O(N log N), N members of all sets",
		Summary:          "Stores the members that any of several sets has.",
		Run:              cmdSUnionStore,
		BuildsLargeValue: true,
	},
	{
		Name:       "SDIFF",
		Arity:      -2,
		Syntax:     "key...",
		Flags:      ReadOnly,
		Keys:       allKeys(KeyRO|KeyAccess, 1),
		Category:   CategorySet,
		Since:      "1.0.0",
		Complexity: "O(N log N), N members of all sets",
		Tips:       tipsUnordered,
		Summary:    "Returns the members that only the first of several sets has.",
		Run:        cmdSDiff,
	},
	{
		Name:             "SDIFFSTORE",
		Arity:            -3,
		Syntax:           "destination key...",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             storeKeys(KeyOW | KeyUpdate),
		Category:         CategorySet,
		Since:            "1.0.0",
		Complexity:       "O(N log N), N members of all sets",
		Summary:          "Stores the members that only the first of several sets has.",
		Run:              cmdSDiffStore,
		BuildsLargeValue: true,
		BytesNeeded:      setBytesNeeded(opDiff),
	},
}

// storeKeys indicates that the first argument is the destination, and that all others are sources.
func storeKeys(to KeyFlags) Keys {
	return Keys{{Flags: to, First: 1, Step: 1}, {Flags: KeyRO | KeyAccess, First: 2, Last: -1, Step: 1}}
}

// lookupSet returns the set at key, an empty set if the key does not exist, or a WRONGTYPE error.
func lookupSet(tx *fsm.Txn, key []byte) (*fsm.SetValue, resp.Reply) {
	row := tx.Lookup(key)
	if row != nil && row.Kind != fsm.Set {
		return nil, errWrongType
	}
	return tx.Set(key, row), resp.Reply{}
}

func cmdSAdd(tx *fsm.Txn, args [][]byte, s *fsm.SetValue) resp.Reply {
	s.Expect(args[2], len(args)-2)
	added := countTrue(args[2:], s.Add)
	s.Save()
	if added > 0 {
		tx.Notify(fsm.EventSet, "sadd", args[1])
	}
	return resp.NewInt(added)
}

func cmdSRem(tx *fsm.Txn, args [][]byte, s *fsm.SetValue) resp.Reply {
	return deleteElements(tx, fsm.EventSet, "srem", args[1], s, args[2:])
}

func cmdSMove(tx *fsm.Txn, args [][]byte) resp.Reply {
	if tx.Lookup(args[1]) == nil {
		return resp.NewInt(0)
	}
	from, bad := lookupSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	to, bad := lookupSet(tx, args[2])
	if bad.IsError() {
		return bad
	}
	if bytes.Equal(args[1], args[2]) || !from.Has(args[3]) {
		return boolReply(from.Has(args[3]))
	}
	from.Delete(args[3])
	from.Save()
	notifyRemoval(tx, fsm.EventSet, "srem", args[1], from.Len())
	if to.Len() == 0 {
		to.Expect(args[3], 1)
	}
	added := to.Add(args[3])
	to.Save()
	if added {
		tx.Notify(fsm.EventSet, "sadd", args[2])
	}
	return resp.NewInt(1)
}

// boolReply returns 1 or 0.
func boolReply(yes bool) resp.Reply {
	if yes {
		return resp.NewInt(1)
	}
	return resp.NewInt(0)
}

func cmdSIsMember(_ *fsm.Txn, args [][]byte, s *fsm.SetValue) resp.Reply {
	return boolReply(s.Has(args[2]))
}

func cmdSMIsMember(_ *fsm.Txn, args [][]byte, s *fsm.SetValue) resp.Reply {
	return resp.ArrayFrom(args[2:], func(member []byte) resp.Reply { return boolReply(s.Has(member)) })
}

func cmdSMembers(tx *fsm.Txn, _ [][]byte, s *fsm.SetValue) resp.Reply {
	return allMembers(tx, resp.Set, s)
}

// allMembers returns the members of a stored set.
func allMembers(tx *fsm.Txn, kind resp.Kind, s *fsm.SetValue) resp.Reply {
	key := bytes.Clone(s.Key())
	return tx.LongReplyOf(key, kind, s.Len(), func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		s, _ := lookupSet(tx, key)
		s.From(from, func(member []byte) bool { return yield(resp.NewBulk(member)) })
	})
}

// membersReply returns the members of an iteration.
func membersReply(tx *fsm.Txn, kind resp.Kind, all func(fn func(member []byte) bool)) resp.Reply {
	out := tx.NewList()
	for member := range all {
		out.Add(resp.NewBulk(member))
	}
	return out.Reply(kind)
}

// membersAt returns the members of these ranks of a stored set.
func membersAt(tx *fsm.Txn, kind resp.Kind, s *fsm.SetValue, ranks []int64) resp.Reply {
	key := bytes.Clone(s.Key())
	return tx.LongReplyOf(key, kind, int64(len(ranks)), func(at *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		s := s
		if at != tx {
			s, _ = lookupSet(at, key)
		}
		s.AtRanks(ranks[from:])(func(member []byte) bool { return yield(resp.NewBulk(member)) })
	})
}

// membersExcept returns a stored set's members, skipping the given ascending ranks.
func membersExcept(tx *fsm.Txn, s *fsm.SetValue, ranks []int64) resp.Reply {
	key := bytes.Clone(s.Key())
	return tx.LongReplyOf(key, resp.Set, s.Len()-int64(len(ranks)),
		func(tx *fsm.Txn, from int64, yield func(resp.Reply) bool) {
			passed := sort.Search(len(ranks), func(i int) bool { return ranks[i]-int64(i) > from })
			rank, ahead := from+int64(passed), ranks[passed:]
			s, _ := lookupSet(tx, key)
			s.From(rank, func(member []byte) bool {
				rank++
				if len(ahead) > 0 && ahead[0] == rank-1 {
					ahead = ahead[1:]
					return true
				}
				return yield(resp.NewBulk(member))
			})
		})
}

func cmdSPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 3 {
		return errSyntax
	}
	count, bad := parsePopCount(args)
	if bad.IsError() {
		return bad
	}
	s, bad := lookupSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if len(args) == 3 {
		return popMembers(tx, s, count)
	}
	if s.Len() == 0 {
		return resp.Nil
	}
	return popMembers(tx, s, 1).Elems[0]
}

// popMembers removes and returns random members. If only few of many remain, it moves them to a new set, as
// Redis does: the encoding depends on it.
func popMembers(tx *fsm.Txn, s *fsm.SetValue, count int64) resp.Reply {
	const manyTimes = 5
	n := s.Len()
	if count == 0 || n == 0 {
		return resp.Reply{Kind: resp.Set, Elems: []resp.Reply{}}
	}
	// A reply that may be long is streamed from the stored set as it was before the change. A short reply is collected
	// while members are removed.
	var reply resp.Reply
	before := count > 1 && s.Bulky() && tx.Version() >= gate.BoundedCalls
	gathered := tx.NewList()
	pop := func(member []byte) {
		tx.Replicas().For(s.Key()).Add("SREM", s.Key(), member)
		if !before {
			gathered.Add(resp.NewBulk(member))
		}
	}
	switch fewLeft := (n-count)*manyTimes <= count; {
	case count >= n:
		if before {
			reply = allMembers(tx, resp.Set, s)
		} else {
			reply = membersReply(tx, resp.Set, intsFirst(tx, s.All))
		}
		tx.Delete(s.Key())
		notifyRemoval(tx, fsm.EventSet, "spop", s.Key(), 0)
		return reply
	case fewLeft || count > max(n/popShare, manyRanks) && merges(tx, s):
		left := randomRanks(tx, n, n-count)
		slices.Sort(left)
		if before {
			reply = membersExcept(tx, s, left)
		}
		s.Retain(left, fewLeft, pop)
	case before || count > manyRanks && merges(tx, s):
		ranks := randomRanks(tx, n, count)
		if before {
			reply = membersAt(tx, resp.Set, s, ranks)
		}
		s.DeleteRanks(slices.Sorted(slices.Values(ranks)), pop)
	default:
		members := make([][]byte, 0, count)
		for _, rank := range sample(tx, n, count) {
			members = append(members, s.At(rank))
			pop(members[len(members)-1])
		}
		for _, member := range members {
			s.Delete(member)
		}
	}
	s.Save()
	tx.Notify(fsm.EventSet, "spop", s.Key())
	if !before {
		reply = gathered.Reply(resp.Set)
	}
	return reply
}

// If SPOP removes more than 1/popShare of a large set, it moves the remaining members to new pages, which can be done
// outside the log. Updating the old pages in place would make all nodes wait for the disk page by page.
const popShare = 64

// popsMany reports whether an SPOP may move the remaining members to new pages.
func popsMany(args [][]byte) bool {
	if len(args) != 3 {
		return false
	}
	count, ok := parseInt(args[2])
	return ok && count > manyRanks
}

func cmdSRandMember(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 3 {
		return errSyntax
	}
	count, bad := parseRandomCount(args, "")
	if bad.IsError() {
		return bad
	}
	s, bad := lookupSet(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case len(args) == 3:
		return randomSetMembers(tx, s, count)
	case s.Len() == 0:
		return resp.Nil
	}
	return resp.NewBulk(s.At(int64(tx.Rand() % uint64(s.Len()))))
}

// randomSetMembers returns random members: count different ones or, if count is negative, -count with
// repetitions.
func randomSetMembers(tx *fsm.Txn, s *fsm.SetValue, count int64) resp.Reply {
	switch n := s.Len(); {
	case n == 0 || count == 0:
		return resp.NewArray([]resp.Reply{})
	case count < -randomRepeatsMax:
		return repeatsError(tx)
	case count < 0:
		return repeatedMembers(tx, s, -count)
	case count >= n && tx.CanWrite(): // allMembers looks the key up again, which scripts would pay for
		return membersReply(tx, resp.Array, s.All)
	case count >= n:
		return allMembers(tx, resp.Array, s)
	default:
		return membersAt(tx, resp.Array, s, shownRanks(tx, n, count))
	}
}

// repeatedMembers shuffles at most 1/shuffledShare of a unit's bound in memory.
const shuffledShare = 4

// repeatedMembers returns random members with repetitions. A large sample is read in the order of the set and then
// shuffled, since not all pages may be in memory.
func repeatedMembers(tx *fsm.Txn, s *fsm.SetValue, count int64) resp.Reply {
	tx.WillVisit(count)
	ranks := make([]int64, count)
	for i := range ranks {
		ranks[i] = int64(tx.Rand() % uint64(s.Len()))
	}
	if count <= manyRanks || tx.Version() < gate.RandomInOrder {
		return membersAt(tx, resp.Array, s, ranks)
	}
	var c copier
	members := make([][]byte, 0, count)
	size := int64(0)
	for member := range s.AtRanks(slices.Sorted(slices.Values(ranks))) {
		size += int64(len(member))
		if size > tx.UnitBytes()/shuffledShare && (!tx.CanWrite() || tx.Version() >= gate.BoundedCalls) {
			return membersAt(tx, resp.Array, s, ranks) // few members of this size fit on a page
		}
		members = append(members, c.clone(member))
	}
	for i := range members {
		j := i + int(tx.Rand()%uint64(len(members)-i))
		members[i], members[j] = members[j], members[i]
	}
	return resp.Sequence(resp.Array, len(members), func(i int) resp.Reply { return resp.NewBulk(members[i]) })
}

func cmdSScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	return elementScan(tx, args, lookupSet, func(s *fsm.SetValue, from uint64, show showElement) uint64 {
		return s.Scan(from, func(member []byte) bool { return show(member, nil) })
	})
}
