package command

import (
	"cmp"
	"iter"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// lookupSets returns the sets at keys. A set is empty if there is no such key.
func lookupSets(tx *fsm.Txn, keys [][]byte) ([]*fsm.SetValue, resp.Reply) {
	sets := make([]*fsm.SetValue, 0, len(keys))
	for _, key := range keys {
		s, bad := lookupSet(tx, key)
		if bad.IsError() {
			return nil, bad
		}
		sets = append(sets, s)
	}
	return sets, resp.Reply{}
}

// intsFirst iterates over members as Redis returns them from a set to which they were added one by one: the set is an
// intset, which is sorted, until the first member that is not an integer.
func intsFirst(tx *fsm.Txn, all iter.Seq[[]byte]) iter.Seq[[]byte] {
	maximum := tx.Packing().IntsetEntries // larger sets are hash tables
	return func(yield func([]byte) bool) {
		var ints [][]byte
		more, intset := true, true
		end := func(sorted bool) {
			if sorted {
				slices.SortFunc(ints, compareInts)
			}
			for i := 0; i < len(ints) && more; i++ {
				more = yield(ints[i])
			}
			ints, intset = nil, false
		}
		for member := range all {
			if intset && isNoInt(member) {
				end(true)
			}
			if !intset {
				more = more && yield(member)
			} else {
				ints = append(ints, member)
				if int64(len(ints)) > maximum {
					end(false)
				}
			}
			if !more {
				return
			}
		}
		end(true)
	}
}

func compareInts(a, b []byte) int {
	m, _ := parseInt(a)
	n, _ := parseInt(b)
	return cmp.Compare(m, n)
}

func isNoInt(member []byte) bool {
	_, isInt := parseInt(member)
	return !isInt
}

// smallest returns the set with the fewest members, the first one of several.
func smallest(sets []*fsm.SetValue) *fsm.SetValue {
	return slices.MinFunc(sets, func(a, b *fsm.SetValue) int { return cmp.Compare(a.Len(), b.Len()) })
}

// merges reports whether a set is combined with others in its own order: see fsm.SetValue.Long.
func merges(tx *fsm.Txn, s *fsm.SetValue) bool { return tx.Version() >= gate.PagesOnce && s.Long() }

// lookups returns a membership test for each set but the first. The tests must be called with members in the order of
// the first set.
func lookups(tx *fsm.Txn, sets []*fsm.SetValue) (has []func(member []byte) bool) {
	for _, s := range sets[1:] {
		if merges(tx, sets[0]) {
			has = append(has, s.Finder())
		} else {
			has = append(has, s.Has)
		}
	}
	return has
}

// intersection iterates over the members that are in all sets. It looks up the members of the smallest set in
// the others.
func intersection(tx *fsm.Txn, sets []*fsm.SetValue) iter.Seq[[]byte] {
	sets = slices.Clone(sets)
	slices.SortStableFunc(sets, func(a, b *fsm.SetValue) int { return cmp.Compare(a.Len(), b.Len()) })
	return filterFirst(tx, sets, true)
}

// difference iterates over the members of the first set that are in no other one.
func difference(tx *fsm.Txn, sets []*fsm.SetValue) iter.Seq[[]byte] {
	return filterFirst(tx, sets, false)
}

// filterFirst yields the members of the first set that all other sets have (inOthers), or that none of them has.
func filterFirst(tx *fsm.Txn, sets []*fsm.SetValue, inOthers bool) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		others := lookups(tx, sets)
		sets[0].All(func(member []byte) bool {
			for _, has := range others {
				if has(member) != inOthers {
					return true
				}
			}
			return yield(member)
		})
	}
}

// union iterates over the members of all sets. Members of several sets are repeated.
func union(sets []*fsm.SetValue) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		more := true
		for _, s := range sets {
			s.All(func(member []byte) bool {
				more = yield(member)
				return more
			})
			if !more {
				return
			}
		}
	}
}

// gathering wraps an iterator whose members the caller retains, and aborts the call if they use too much memory.
func gathering(tx *fsm.Txn, all iter.Seq[[]byte]) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		gathered := tx.Gather()
		for member := range all {
			gathered.Add(sliceBytes + int64(len(member)))
			if !yield(member) {
				return
			}
		}
	}
}

// diffByRemoval describes which algorithm Redis uses for SDIFF: removing the members of the other sets from a copy of
// the first one, or looking up the members of the first one in the others. The order and the encoding of the result may
// depend on it.
func diffByRemoval(sets []*fsm.SetValue) bool {
	lookups, steps := int64(0), int64(0)
	for i, s := range sets {
		if i > 0 && s.Len() > 0 && string(s.Key()) == string(sets[0].Key()) {
			return false // Redis knows that the result is empty
		}
		if s.Len() > 0 {
			lookups += sets[0].Len()
			steps += s.Len()
		}
	}
	return lookups/2 > steps
}

func cmdSInter(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[1:])
	if bad.IsError() {
		return bad
	}
	tx.WillVisit(smallest(sets).Len())
	return membersReply(tx, resp.Set, intersection(tx, sets))
}

// members iterates over the result of the operation on sets, in no particular order.
func (op setOperation) members(tx *fsm.Txn, sets []*fsm.SetValue) iter.Seq[[]byte] {
	switch op {
	case opInter:
		return intersection(tx, sets)
	case opDiff:
		return difference(tx, sets)
	}
	return fsm.Union(sets)
}

// countMembers implements SINTERCARD, SUNIONCARD and SDIFFCARD.
func countMembers(tx *fsm.Txn, args [][]byte, op setOperation) resp.Reply {
	keys, options, problem := splitKeys(args[1:])
	switch problem {
	case numKeysOK:
	case numKeysTooMany:
		return errTooManyKeys
	default:
		return errNumKeys
	}
	limit := int64(0)
	for ; len(options) > 0; options = options[1:] {
		if op == opUnion && isOption(options[0], "APPROX") { // an estimate would read the same members
			continue
		}
		if len(options) < 2 || !isOption(options[0], "LIMIT") {
			return errSyntax
		}
		options = options[1:]
		var ok bool
		limit, ok = parseInt(options[0])
		if !ok || limit < 0 {
			return errLimit
		}
	}
	sets, bad := lookupSets(tx, keys)
	if bad.IsError() {
		return bad
	}
	count := int64(0)
	for range op.members(tx, sets) {
		count++
		if count == limit {
			break
		}
	}
	return resp.NewInt(count)
}

func cmdSInterStore(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[2:])
	if bad.IsError() {
		return bad
	}
	out := tx.Set(args[1], nil)
	if merges(tx, smallest(sets)) {
		out.FillSorted(intersection(tx, sets))
		return storeSet(tx, out, "sinterstore")
	}
	// As in Redis, the result has the encoding of the smallest set at first, and becomes an intset if it has
	// only a few integers.
	members := collect(gathering(tx, intersection(tx, sets)))
	if !smallest(sets).Intset() {
		out.KeepOrder()
	}
	out.Fill(slices.Values(members))
	if !slices.ContainsFunc(members, isNoInt) {
		out.ToIntset()
	}
	if tx.Version() < gate.PagesOnce { // it makes the same pages again, under another number
		out.Fill(slices.Values(members))
	}
	return storeSet(tx, out, "sinterstore")
}

// storeSet stores a set, or deletes its key if the set is empty. It returns the number of members.
func storeSet(tx *fsm.Txn, s *fsm.SetValue, event string) resp.Reply {
	if s.Len() == 0 {
		remove(tx, s.Key())
		return resp.NewInt(0)
	}
	s.Save()
	tx.Notify(fsm.EventSet, event, s.Key())
	return resp.NewInt(s.Len())
}

func cmdSUnion(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[1:])
	if bad.IsError() {
		return bad
	}
	for _, s := range sets {
		tx.WillVisit(s.Len())
	}
	if mergesAny(tx, sets) {
		return membersReply(tx, resp.Set, fsm.Union(sets))
	}
	var all members
	gathered := tx.Gather()
	for member := range union(sets) {
		if _, added := all.add(member); added {
			gathered.Add(sliceBytes + int64(len(member)))
		}
	}
	return membersReply(tx, resp.Set, intsFirst(tx, slices.Values(all.all)))
}

func mergesAny(tx *fsm.Txn, sets []*fsm.SetValue) bool {
	return slices.ContainsFunc(sets, func(s *fsm.SetValue) bool { return merges(tx, s) })
}

func cmdSUnionStore(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[2:])
	if bad.IsError() {
		return bad
	}
	out := tx.Set(args[1], nil)
	if mergesAny(tx, sets) {
		out.FillSorted(fsm.Union(sets))
	} else {
		out.Fill(union(sets))
	}
	return storeSet(tx, out, "sunionstore")
}

func cmdSDiff(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[1:])
	if bad.IsError() {
		return bad
	}
	tx.WillVisit(sets[0].Len())
	if !diffByRemoval(sets) || merges(tx, sets[0]) {
		return membersReply(tx, resp.Set, intsFirst(tx, difference(tx, sets)))
	}
	var taken members
	for member := range gathering(tx, union(sets[1:])) {
		taken.add(member)
	}
	return membersReply(tx, resp.Set, func(yield func([]byte) bool) {
		for member := range intsFirst(tx, sets[0].All) {
			if !taken.has(member) && !yield(member) {
				return
			}
		}
	})
}

func cmdSDiffStore(tx *fsm.Txn, args [][]byte) resp.Reply {
	sets, bad := lookupSets(tx, args[2:])
	if bad.IsError() {
		return bad
	}
	out := tx.Set(args[1], nil)
	byRemoval := diffByRemoval(sets)
	switch {
	case merges(tx, sets[0]):
		if byRemoval {
			out.Expect(nil, int(sets[0].Len())) // the result has the encoding of the first set
		}
		out.FillSorted(difference(tx, sets))
	case !byRemoval:
		out.Fill(difference(tx, sets))
	default:
		out.Fill(sets[0].All)
		for member := range union(sets[1:]) {
			out.Delete(member)
		}
	}
	return storeSet(tx, out, "sdiffstore")
}
