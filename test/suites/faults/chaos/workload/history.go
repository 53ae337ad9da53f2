package workload

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A moment is a point in a history. Many share one instant of the fake clock, so seq orders them.
type moment struct {
	seq int64
	at  time.Time
}

var sequence atomic.Int64

func now() moment { return moment{seq: sequence.Add(1), at: time.Now()} }

func (m moment) String() string { return fmt.Sprintf("%s #%d", m.at.Format("15:04:05.000"), m.seq) }

type outcome string

const (
	done    outcome = "done"
	refused outcome = "refused" // certainly not executed
	unknown outcome = "unknown"
)

// A call is a command with its result, or a push, which has no args. It is immutable once it is in a journal.
type call struct {
	client     string
	conn       int // counts the connections of the client
	node       Node
	args       []string
	begin, end moment
	reply      reply
	err        error // why there is no reply
	outcome    outcome

	blocks    time.Duration // how long the command asks to wait
	abandoned bool          // the client chose to disconnect before the reply
	proven    time.Time     // when the connection was last known to work
}

func (k *call) done() bool { return k.outcome == done }

// precedes reports whether k had ended when other began.
func (k *call) precedes(other *call) bool { return k.end.seq < other.begin.seq }

// settledBefore reports whether k had certainly taken effect when other began.
func (k *call) settledBefore(other *call) bool { return k.done() && k.precedes(other) }

// mayAffect reports whether other can have seen an effect of k.
func (k *call) mayAffect(other *call) bool { return k.outcome != refused && !other.precedes(k) }

func (k *call) sharesConn(other *call) bool { return k.client == other.client && k.conn == other.conn }

// mayBeRouted reports whether a call on a key may have been passed to another shard.
func mayBeRouted(k *call, key string) bool {
	return k.node.Shard != homeShard || strings.HasPrefix(key, SpreadPrefix)
}

func (k *call) String() string {
	var words []string
	for _, arg := range k.args {
		words = append(words, abbreviate(arg))
	}
	result := k.reply.String()
	if k.err != nil {
		result = k.err.Error()
	}
	return fmt.Sprintf("%v to %v %s.%d at %s (shard %d): %s => %s (%s)", k.begin, k.end, k.client, k.conn,
		k.node.Addr, k.node.Shard, cmp.Or(strings.Join(words, " "), "push"), result, k.outcome)
}

func abbreviate(s string) string {
	if len(s) <= 48 {
		return s
	}
	return fmt.Sprintf("%q...(%d bytes)", s[:21], len(s))
}

func formatCalls(calls []*call) string {
	calls = filter(calls, func(k *call) bool { return k != nil })
	slices.SortFunc(calls, func(a, b *call) int {
		return cmp.Or(cmp.Compare(a.begin.seq, b.begin.seq), cmp.Compare(a.end.seq, b.end.seq))
	})
	var b strings.Builder
	for _, k := range slices.Compact(calls) {
		fmt.Fprintf(&b, "  %v\n", k)
	}
	return b.String()
}

// violation describes a broken guarantee with the calls that show it. It omits those that are nil.
func violation(what string, evidence ...*call) error {
	return fmt.Errorf("%s:\n%s", what, strings.TrimSuffix(formatCalls(evidence), "\n"))
}

// journal is an append-only list that is safe for concurrent use.
type journal[T any] struct {
	mu      sync.Mutex
	entries []T
}

func (j *journal[T]) add(entry T) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = append(j.entries, entry)
}

// all returns the entries so far, which the caller must not modify.
func (j *journal[T]) all() []T {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clip(j.entries)
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

func groupBy[T any](all []T, key func(T) string) map[string][]T {
	groups := make(map[string][]T)
	for _, v := range all {
		groups[key(v)] = append(groups[key(v)], v)
	}
	return groups
}

func last[T any](all []T, n int) []T { return all[max(0, len(all)-n):] }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
