package census

import (
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

const (
	// smallTable is the largest number of channels and patterns that a census includes in full. The limit rises to
	// largeTable after largeAfter rollbacks, which happens when a script uses different channels on each run. For
	// finalAfter, see Misses.exhausted.
	smallTable, largeTable = 64, 1 << 16
	largeAfter, finalAfter = 2, 4
	// argumentsMax and argumentBytesMax limit which arguments are speculatively treated as channel names.
	argumentsMax, argumentBytesMax = 4096, 256
	// listsMax and listBytesMax limit the lists of channels in a census.
	listsMax, listBytesMax = 64, 8 << 20
	// scriptTail is how many bytes at the end of a script identify it in a hint.
	scriptTail = 512
	// kindBits is the number of low bits in a hint that hold its set of kinds.
	kindBits = 8
)

// Source provides cluster-wide subscriber information.
type Source interface {
	// Count answers a question of a kind up to Patterns. It does not block.
	Count(kind Kind, name string) int
	// Names answers a Channels or ShardChannels question. It blocks while it queries the other nodes.
	Names(kind Kind, pattern string) []string
	// Table returns subscriber counts for all channels and patterns. ok is false if there are more than about limit
	// channels and patterns.
	Table(limit int) (t Table, ok bool)
	// Hold delays confirming new subscriptions until release is called. This ensures that anything a subscriber writes
	// after its confirmation is ordered after every script that did not count it.
	Hold() (release func())
}

// Taker builds the census for each of a node's proposals. It is safe for concurrent use.
type Taker struct {
	source atomic.Pointer[Source]
	// hints caches, by script hash, the kinds of questions each script has asked. A cache miss costs one extra log
	// entry.
	hints [1024]atomic.Uint64
}

// SetSource sets the source of counts.
func (t *Taker) SetSource(s Source) { t.source.Store(&s) }

// Source returns the source of counts, or nil if the node has no server.
func (t *Taker) Source() Source {
	if s := t.source.Load(); s != nil {
		return *s
	}
	return nil
}

// hint returns a script's cache slot and its current hint.
func (t *Taker) hint(script []byte) (place *atomic.Uint64, value uint64) {
	hash := xxhash.Sum64(script[max(0, len(script)-scriptTail):]) >> kindBits
	place = &t.hints[hash%uint64(len(t.hints))]
	value = place.Load()
	if value>>kindBits != hash {
		return place, hash << kindBits
	}
	return place, value
}

// Note records that a script asks questions of a kind. script is its text, its digest or the name of its function.
func (t *Taker) Note(script []byte, kind Kind) {
	place, value := t.hint(script)
	if value&(1<<kind) == 0 {
		place.Store(value | 1<<kind)
	}
}

// blank is the census for scripts that are expected to ask nothing.
var blank = []byte{0}

// Misses describes the earlier, rolled-back attempts at a request.
type Misses struct {
	Questions  [][]Question // each attempt's unanswered questions, newest attempt first
	OfLastCall int          // number of attempts that failed on the same call as the newest
}

// exhausted reports whether the next census should be final. A missing count can fall back to a guess, so the whole
// request gets finalAfter attempts for counts. A missing list is an error, so each call gets that many attempts until
// the census reaches listsMax.
func (m Misses) exhausted() bool {
	ofCounts := 0
	for _, questions := range m.Questions {
		if slices.ContainsFunc(questions, isCount) {
			ofCounts++
		}
	}
	return max(ofCounts, m.OfLastCall) >= finalAfter || len(m.Questions) >= listsMax
}

func isCount(q Question) bool {
	kind, _ := parse(q)
	return kind <= Patterns
}

// Take returns the census for calls such as EVAL. It blocks only if there are misses.
// release must be called when the proposal has ended.
func (t *Taker) Take(calls [][][]byte, missed Misses) (encoded []byte, release func()) {
	source := t.Source()
	if source == nil {
		return nil, func() {}
	}
	if len(missed.Questions) == 0 &&
		!slices.ContainsFunc(calls, func(args [][]byte) bool { return t.kindsOf(args) != 0 }) {
		return blank, func() {}
	}
	release = source.Hold()
	limit, flags := smallTable, byte(0)
	questions := slices.Concat(missed.Questions...)
	if len(missed.Questions) >= largeAfter && slices.ContainsFunc(questions, isCount) || missed.exhausted() {
		limit = largeTable
	}
	if missed.exhausted() {
		flags |= final
	}
	table, ok := source.Table(limit)
	if ok {
		flags |= complete
		table.Counts[Hash(Patterns, "")] = uint32(len(table.Patterns))
	} else {
		table = countEach(source, slices.Concat(questions, t.expected(calls)))
	}
	return table.encode(flags, listEach(source, questions)), release
}

// kindsOf returns a bit set of the question kinds that a call's script has asked before.
func (t *Taker) kindsOf(args [][]byte) uint8 {
	_, value := t.hint(args[1])
	return uint8(value)
}

// expected predicts the questions that calls will ask, assuming that their keys and arguments include the channel
// names.
func (t *Taker) expected(calls [][][]byte) (questions []Question) {
	for _, args := range calls {
		kinds := t.kindsOf(args)
		for _, arg := range args[3:] {
			for kind := range Patterns {
				if kinds&(1<<kind) != 0 && len(arg) <= argumentBytesMax && len(questions) < argumentsMax {
					questions = append(questions, Ask(kind, arg))
				}
			}
		}
	}
	return questions
}

func countEach(source Source, questions []Question) Table {
	t := Table{Counts: make(map[uint64]uint32, len(questions))}
	for _, q := range questions {
		kind, name := parse(q)
		if kind <= Patterns {
			t.Counts[Hash(kind, name)] = uint32(source.Count(kind, name))
		}
	}
	return t
}

func listEach(source Source, questions []Question) (lists []byte) {
	var listed []Question
	for _, q := range questions {
		kind, pattern := parse(q)
		if kind < Channels || len(listed) == listsMax || slices.Contains(listed, q) {
			continue
		}
		listed = append(listed, q)
		var list []byte
		for _, name := range source.Names(kind, pattern) {
			list = appendText(list, name)
		}
		if len(lists)+len(q)+len(list) <= listBytesMax {
			lists = appendText(appendText(lists, q), list)
		}
	}
	return lists
}
