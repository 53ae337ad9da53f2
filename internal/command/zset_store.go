package command

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Errors of the commands that combine sorted sets.
var (
	errWeight = resp.NewError("ERR weight value is not a float")
)

const differsAggregate = "Supports AGGREGATE COUNT from Redis 8.8."

// versionOfAggregate returns the VersionOf of a union or an intersection that has numkeys at this index.
func versionOfAggregate(numKeys int) func(args [][]byte) uint32 {
	return func(args [][]byte) uint32 {
		_, options, _ := splitKeys(args[numKeys:])
		for i := 1; i < len(options); i++ {
			if isOption(options[i-1], "AGGREGATE") && isOption(options[i], "COUNT") {
				return gate.Redis810
			}
		}
		return 0
	}
}

// scoredSet is an input of ZUNION and the like: a sorted set, or a set whose members count with a score of 1.
type scoredSet interface {
	Len() int64
	Score(member []byte) (float64, bool)
	HashWalk() *fsm.HashWalk
	// Ascend calls fn for the members from a rank on, until fn returns false.
	Ascend(from int64, fn func(m fsm.ScoredMember) bool)
}

// equalScores adapts a plain set to the scoredSet interface.
type equalScores struct{ *fsm.SetValue }

func (s equalScores) Score(member []byte) (float64, bool) { return 1, s.Has(member) }

func (s equalScores) Ascend(from int64, fn func(m fsm.ScoredMember) bool) {
	s.From(from, func(member []byte) bool { return fn(fsm.ScoredMember{Member: member, Score: 1}) })
}

// lookupScoredSet returns the set or sorted set at a key, which is empty if there is no such key.
func lookupScoredSet(tx *fsm.Txn, key []byte) (scoredSet, resp.Reply) {
	row := tx.Lookup(key)
	if row != nil && row.Kind == fsm.Set {
		return equalScores{tx.Set(key, row)}, resp.Reply{}
	}
	return zsetOf(tx, key, row)
}

// setOperation describes how to combine the inputs.
type setOperation uint8

const (
	opUnion setOperation = iota
	opInter
	opDiff
)

// driving returns an upper bound on the number of members that the operation looks up in each input.
func (op setOperation) driving(inputs []weighted) int64 {
	switch op {
	case opInter:
		return slices.MinFunc(inputs, byLen).Len()
	case opDiff:
		return inputs[0].Len()
	}
	return math.MaxInt64
}

func byLen(a, b weighted) int { return cmp.Compare(a.Len(), b.Len()) }

// weighted is an input with its weight.
type weighted struct {
	scoredSet
	weight float64
}

// combination is a call of ZUNION, ZINTER, ZDIFF and the like.
type combination struct {
	tx         *fsm.Txn
	name       string
	op         setOperation
	store      bool // the result is stored, not returned
	count      bool // only the size of the result is returned
	inputs     []weighted
	aggregate  func(a, b float64) float64
	unitScores bool // AGGREGATE COUNT: all scores of the inputs count as 1
	withScores bool
	limit      int64 // stop counting at this size; 0 means no limit
}

// parse parses the arguments from numkeys on, and looks up the inputs.
func (c *combination) parse(tx *fsm.Txn, args [][]byte) resp.Reply {
	c.tx = tx
	keys, options, problem := splitKeys(args)
	switch problem {
	case numKeysOK:
	case numKeysNotInteger:
		return errNotInteger
	case numKeysTooMany:
		return errSyntax
	default:
		return errorf("at least 1 input key is needed for '%s' command", c.name)
	}
	for _, key := range keys {
		set, bad := lookupScoredSet(tx, key)
		if bad.IsError() {
			return bad
		}
		c.inputs = append(c.inputs, weighted{set, 1})
	}
	c.aggregate = aggregateSum
	return c.parseOptions(options)
}

func (c *combination) parseOptions(args [][]byte) resp.Reply {
	scores := c.op != opDiff && !c.count
	for len(args) > 0 {
		taken, bad := 2, resp.Reply{}
		switch {
		case scores && len(args) > len(c.inputs) && isOption(args[0], "WEIGHTS"):
			taken = 1 + len(c.inputs)
			bad = c.parseWeights(args[1:taken])
		case scores && len(args) > 1 && isOption(args[0], "AGGREGATE"):
			bad = c.parseAggregate(args[1])
		case !c.store && !c.count && isOption(args[0], "WITHSCORES"):
			taken = 1
			c.withScores = true
		case c.count && len(args) > 1 && isOption(args[0], "LIMIT"):
			var ok bool
			c.limit, ok = parseInt(args[1])
			bad = unless(ok && c.limit >= 0, errLimit)
		default:
			return errSyntax
		}
		if bad.IsError() {
			return bad
		}
		args = args[taken:]
	}
	return resp.Reply{}
}

func (c *combination) parseWeights(args [][]byte) resp.Reply {
	for i, arg := range args {
		var ok bool
		c.inputs[i].weight, ok = parseDouble(arg)
		if !ok {
			return errWeight
		}
	}
	return resp.Reply{}
}

func (c *combination) parseAggregate(arg []byte) resp.Reply {
	c.unitScores = isOption(arg, "COUNT") && c.tx.Version() >= gate.Redis810
	switch {
	case isOption(arg, "SUM"), c.unitScores:
		c.aggregate = aggregateSum
	case isOption(arg, "MIN"):
		c.aggregate = func(a, b float64) float64 {
			if b < a {
				return b
			}
			return a
		}
	case isOption(arg, "MAX"):
		c.aggregate = func(a, b float64) float64 {
			if b > a {
				return b
			}
			return a
		}
	default:
		return errSyntax
	}
	return resp.Reply{}
}

// weigh returns what a member with this score contributes from an input.
func (c *combination) weigh(in weighted, score float64) float64 {
	if c.unitScores {
		return in.weight
	}
	return float64(score * in.weight)
}

// aggregateSum adds scores. The sum of opposite infinities is 0.
func aggregateSum(a, b float64) float64 { return numberOrZero(a + b) }

func numberOrZero(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

// each calls fn with the members of the result, until fn returns false.
func (c *combination) each(fn func(m fsm.ScoredMember) bool) {
	if c.op != opDiff { // Redis adds the scores in this order, too
		slices.SortStableFunc(c.inputs, byLen)
	}
	switch {
	case c.op == opUnion || c.largeInputs():
		c.merge(fn)
	case c.op == opInter:
		c.inter(fn)
	default:
		c.diff(fn)
	}
}

// Looking up each member of the first input in the others takes longer than reading all of them if the first one has
// mergedMin members or more, and the others have less than mergedFactor times as many.
const (
	mergedMin    = 1000
	mergedFactor = 10
)

// largeInputs reports whether it is faster to merge the inputs than to look up the members of the first one. With
// cluster version 1, scripts in the log pay for lookups.
func (c *combination) largeInputs() bool {
	first, others := c.inputs[0].Len(), int64(0)
	for _, in := range c.inputs[1:] {
		others += in.Len()
	}
	return first >= mergedMin && others < mergedFactor*first && (!c.tx.InLog() || c.tx.Version() >= gate.PagesOnce)
}

// merge implements each for any operation, by reading all inputs in order.
func (c *combination) merge(fn func(m fsm.ScoredMember) bool) {
	walks := make([]*fsm.HashWalk, len(c.inputs))
	for i, in := range c.inputs {
		walks[i] = in.HashWalk()
	}
	var last fsm.ScoredMember
	// The first input that has the last member, and how many have it.
	first := 0
	found := 0
	more := true
	end := func() bool {
		switch {
		case found == 0, c.op == opInter && found < len(walks), c.op == opDiff && (first > 0 || found > 1):
			return true
		}
		return fn(last)
	}
	fsm.Merge(walks, func(i int, m fsm.ScoredMember) bool {
		m.Score = c.weigh(c.inputs[i], m.Score)
		if found > 0 && bytes.Equal(m.Member, last.Member) {
			if c.op == opUnion {
				m.Score = numberOrZero(m.Score)
			}
			last.Score = c.aggregate(last.Score, m.Score)
			found++
			return true
		}
		more = end()
		last = fsm.ScoredMember{Member: m.Member, Score: numberOrZero(m.Score)}
		first = i
		found = 1
		return more
	})
	if more {
		end()
	}
}

// inter calls fn for the members that are in all inputs, until fn returns false.
func (c *combination) inter(fn func(m fsm.ScoredMember) bool) {
	first := c.inputs[0]
	first.Ascend(0, func(m fsm.ScoredMember) bool {
		m.Score = numberOrZero(c.weigh(first, m.Score))
		for _, in := range c.inputs[1:] {
			score, found := in.Score(m.Member)
			if !found {
				return true
			}
			m.Score = c.aggregate(m.Score, c.weigh(in, score))
		}
		return fn(m)
	})
}

// diff calls fn for the members that are only in the first input, until fn returns false.
func (c *combination) diff(fn func(m fsm.ScoredMember) bool) {
	c.inputs[0].Ascend(0, func(m fsm.ScoredMember) bool {
		for _, in := range c.inputs[1:] {
			if _, found := in.Score(m.Member); found {
				return true
			}
		}
		return fn(m)
	})
}

// scoredBytes is the per-element overhead of fsm.ScoredMembers.
const scoredBytes = 25

// combine returns the result of a combination.
func combine(tx *fsm.Txn, args [][]byte, c combination) resp.Reply {
	if bad := c.parse(tx, args[1:]); bad.IsError() {
		return bad
	}
	driving := c.op.driving(c.inputs)
	for _, in := range c.inputs {
		tx.WillVisit(min(in.Len(), driving))
	}
	var members fsm.ScoredMembers
	gathered := tx.Gather()
	c.each(func(m fsm.ScoredMember) bool {
		gathered.Add(scoredBytes + int64(len(m.Member)))
		members.Add(m)
		return true
	})
	members.Sort()
	return gathered.Holding(scoredReply(&members, c.withScores))
}

// storeZSet stores a sorted set, or deletes the key if there are no members. It returns the number of members.
func storeZSet(tx *fsm.Txn, key []byte, members *fsm.ScoredMembers, event string) resp.Reply {
	if members.Len() == 0 {
		remove(tx, key)
		return resp.NewInt(0)
	}
	tx.StoreZSet(key, members)
	tx.Notify(fsm.EventZSet, event, key)
	return resp.NewInt(int64(members.Len()))
}

// combineStore stores the result of a combination, and returns its size.
func combineStore(tx *fsm.Txn, args [][]byte, c combination) resp.Reply {
	c.store = true
	if bad := c.parse(tx, args[2:]); bad.IsError() {
		return bad
	}
	return storeZSet(tx, args[1], tx.CollectMembers(c.each), c.name)
}

func cmdZInterCard(tx *fsm.Txn, args [][]byte) resp.Reply {
	c := combination{name: "zintercard", op: opInter, count: true}
	if bad := c.parse(tx, args[1:]); bad.IsError() {
		return bad
	}
	count := int64(0)
	c.each(func(fsm.ScoredMember) bool {
		count++
		return count != c.limit
	})
	return resp.NewInt(count)
}
