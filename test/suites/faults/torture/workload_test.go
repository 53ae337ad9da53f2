package torture_test

import (
	"fmt"
	"math/rand"
	"strconv"
	"sync/atomic"
)

// groupOps is the number of requests to a group of keys before the workload moves on to the next group. Short
// histories keep the checker fast.
const groupOps = 80

// workload generates requests of one kind. All its clients use the same group of keys at the same time.
type workload struct {
	name string
	// request returns a request on the keys of a group, with a token that is unique to it. If it returns nil, the
	// client calls steps, which sends several requests that depend on each other.
	request func(rnd *rand.Rand, key []string, token string) [][]string
	steps   func(c *client, group string, key []string, token string)
	all     func(key []string) [][]string // reads all keys of a group; nil: by MGET
	issued  atomic.Int64
	counts  outcomeCounts
}

// group returns the name of the n-th group of keys. It is a hash tag, so the keys share a slot.
func (w *workload) group(n int64) string { return fmt.Sprintf("{%s.%d}", w.name, n) }

// groups returns the number of groups used so far.
func (w *workload) groups() int64 { return (w.issued.Load() + groupOps - 1) / groupOps }

func groupKeys(group string) []string {
	key := make([]string, slots)
	for i := range key {
		key[i] = fmt.Sprintf("%s:%d", group, i)
	}
	return key
}

// next returns a request on the current group or, for one request in 20, a read of any group used so far.
func (w *workload) next(rnd *rand.Rand, token string) (string, [][]string) {
	if rnd.Intn(20) == 0 {
		return w.reread(rnd.Int63n(max(1, w.groups())))
	}
	group := w.group((w.issued.Add(1) - 1) / groupOps)
	return group, w.request(rnd, groupKeys(group), token)
}

// retire makes the workload move on to the next group after a request with an unknown outcome. Such a request may
// take effect at any later time, and the checker has to try every order. Retiring the group limits these requests
// to one per client. Clients still read the group afterwards.
func (w *workload) retire(group string) {
	for {
		n := w.issued.Load()
		used := (n + groupOps - 1) / groupOps
		if group != w.group(used-1) || w.issued.CompareAndSwap(n, used*groupOps) {
			return
		}
	}
}

// recent returns a read of the current group or of one of the three before it.
func (w *workload) recent(rnd *rand.Rand) (string, [][]string) {
	n := max(1, w.groups())
	return w.reread(n - 1 - pick(rnd, 0, 0, rnd.Int63n(min(n, 4))))
}

// reread returns a read of all keys of the n-th group.
func (w *workload) reread(n int64) (string, [][]string) {
	group := w.group(n)
	if w.all != nil {
		return group, w.all(groupKeys(group))
	}
	return group, one(append([]string{"MGET"}, groupKeys(group)...)...)
}

func one(args ...string) [][]string { return [][]string{args} }

// pick returns one of the choices at random.
func pick[T any](rnd *rand.Rand, choices ...T) T { return choices[rnd.Intn(len(choices))] }

func workloads() []*workload {
	return []*workload{
		{name: "register", request: func(rnd *rand.Rand, key []string, token string) [][]string {
			return [][]string{register(rnd, key[0], token)}
		}},
		{name: "compared", request: func(rnd *rand.Rand, key []string, _ string) [][]string {
			return [][]string{compared(rnd, key[0])}
		}},
		{name: "counter", request: func(rnd *rand.Rand, key []string, _ string) [][]string {
			return [][]string{counter(rnd, key[0])}
		}},
		{name: "list", request: func(rnd *rand.Rand, key []string, token string) [][]string {
			return [][]string{list(rnd, key[0], token)}
		}},
		{name: "several", request: func(rnd *rand.Rand, key []string, token string) [][]string {
			return [][]string{several(rnd, key, token)}
		}},
		{name: "expiry", request: func(rnd *rand.Rand, key []string, token string) [][]string {
			return [][]string{expiry(rnd, key[0], token)}
		}},
		{name: "pipeline", request: pipeline},
		{name: "ledger", request: ledgerRequest, steps: ledgerSteps, all: ledgerTotal},
		{name: strained, request: strainedRequest, steps: ledgerSteps, all: ledgerTotal},
		{name: "queue", request: queueRequest, all: queueAll},
	}
}

// register returns a read, a write or a conditional write, as applications use them for locks (SET NX and DEL).
func register(rnd *rand.Rand, key, token string) []string {
	get := []string{"GET", key}
	return pick(rnd, get, get, get, []string{"SET", key, token}, []string{"SET", key, token, "NX"},
		[]string{"SET", key, token, "XX"}, []string{"SET", key, token, "GET"},
		[]string{"SET", key, token, "NX", "GET"}, []string{"GETSET", key, token},
		[]string{"GETDEL", key}, []string{"DEL", key})
}

// compared returns mostly compare-and-set calls. It uses only three values, so that the comparison often succeeds.
func compared(rnd *rand.Rand, key string) []string {
	a, b := strconv.Itoa(rnd.Intn(3)), strconv.Itoa(rnd.Intn(3))
	swap := []string{"SET", key, a, "IFEQ", b}
	return pick(rnd, []string{"GET", key}, []string{"GET", key}, swap, swap, swap, []string{"SET", key, a})
}

func counter(rnd *rand.Rand, key string) []string {
	return pick(rnd, []string{"GET", key}, []string{"INCRBY", key, "1"}, []string{"INCRBY", key, "1"},
		[]string{"INCRBY", key, strconv.Itoa(rnd.Intn(1000))}, []string{"INCRBY", key, strconv.Itoa(-rnd.Intn(1000))})
}

// list appends unique tokens to a string, which reveals lost, duplicated and reordered writes.
func list(rnd *rand.Rand, key, token string) []string {
	push := []string{"APPEND", key, token}
	return pick(rnd, push, push, push, []string{"GET", key}, []string{"STRLEN", key})
}

func several(rnd *rand.Rand, key []string, token string) []string {
	all := append([]string{"MGET"}, key...)
	var set []string
	for _, k := range key {
		set = append(set, k, token)
	}
	a, b := rnd.Intn(slots), rnd.Intn(slots-1)
	if b >= a {
		b++
	}
	return pick(rnd, all, all, all, append([]string{"MSET"}, set...), append([]string{"MSET"}, set[:4]...),
		append([]string{"MSETNX"}, set[4:]...), []string{"SET", key[a], token}, []string{"DEL", key[a], key[b]},
		append([]string{"DEL"}, key...), append([]string{"EXISTS"}, key...), []string{"RENAME", key[a], key[b]})
}

// expiry sets times to live close to the duration of a request, an election or a restart.
func expiry(rnd *rand.Rand, key, token string) []string {
	ms := strconv.Itoa(1 + rnd.Intn(lifeMax(rnd)))
	get := []string{"GET", key}
	return pick(rnd, get, get, get, []string{"PTTL", key}, []string{"PTTL", key},
		[]string{"SET", key, token, "PX", ms}, []string{"SET", key, token, "NX", "PX", ms},
		[]string{"SET", key, token, "NX", "PX", ms}, []string{"PEXPIRE", key, ms},
		[]string{"PERSIST", key}, []string{"EXISTS", key}, []string{"DEL", key})
}

// lifeMax returns an upper limit for a time to live in ms. One in four is longer than a restart takes.
func lifeMax(rnd *rand.Rand) int {
	if rnd.Intn(4) == 0 {
		return longLife
	}
	return 100
}

// longLife is the longest time to live of any key, in ms.
const longLife = 5000

// pipeline returns a few commands that must execute as one unit: only reads, or reads and writes mixed.
func pipeline(rnd *rand.Rand, key []string, token string) [][]string {
	all := append([]string{"MGET"}, key...)
	if rnd.Intn(4) == 0 {
		return [][]string{{"GET", key[0]}, all, {"STRLEN", key[1]}, {"GET", key[2]}}
	}
	out := [][]string{counter(rnd, key[0]), list(rnd, key[1], token)}
	for range rnd.Intn(3) {
		out = append(out, pick(rnd, all, counter(rnd, key[0]), register(rnd, key[2], token), []string{"EXISTS", key[3]},
			[]string{"SET", key[3], token}, []string{"DEL", key[3]}))
	}
	rnd.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}
