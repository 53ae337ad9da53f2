package fsm_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

var workspaceSeeds = flag.Uint64("workspace-seeds", 12, "how many random logs are applied with and without a workspace")

// TestWorkspaceChangesNoResult applies random logs on two machines. The second has no workspace, and is also spared
// the calls of attempts that are undone if the seed is odd. That checks the rollback, which both machines share.
func TestWorkspaceChangesNoResult(t *testing.T) {
	tier.E2E(t)
	met := map[string]bool{}
	for seed := range *workspaceSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			with, without := newLogRun(t, seed, met), newLogRun(t, seed, met)
			fsm.DropWorkspace(without.machine)
			without.skipsUndone = !without.bounded
			for step := range 60 {
				got, want := with.step(), without.step()
				for i := range got {
					if got[i] != want[i] {
						t.Fatalf("step %d:\n got %.500q\nwant %.500q", step, got[i], want[i])
					}
				}
			}
			if _, err := with.machine.Check(func() error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
	for what, ok := range met {
		if !ok && !t.Failed() {
			t.Errorf("the logs had no %s", what)
		}
	}
}

// In these calls, K is the key, O another key of its type, V a value, N a small number, M a member, and I an id.
var (
	typeCalls = [][]string{
		{"LPUSH K V", "RPUSH K V", "RPUSH K V V V V V V V V V V V V", "LPOP K", "RPOP K", "LPOP K N", "LINDEX K 0",
			"LINDEX K -1", "LRANGE K 0 -1", "LMOVE K K LEFT RIGHT", "LMOVE K O RIGHT RIGHT", "LSET K 0 V",
			"LTRIM K N -1"},
		{"XADD K * f V", "XADD K MAXLEN ~ 150 * f V", "XADD K * f V M V", "XREVRANGE K + - COUNT 2", "XRANGE K - +",
			"XGROUP CREATE K g 0", "XREADGROUP GROUP g c COUNT 1N STREAMS K >", "XTRIM K MAXLEN 1N",
			"XREAD STREAMS K O 0 0", "XPENDING K g - + 1000"},
		{"HSET K M V", "HSET K tag M", "HSET K M V M V M V M V", "HGET K M", "HDEL K M M M", "HGETALL K",
			"HINCRBY K n 1", "HPEXPIRE K 1N FIELDS 1 M", "FT.SEARCH index * NOCONTENT"},
		{"ZADD K N M", "ZADD K N V", "ZADD K N M N M N M N V", "ZINCRBY K 1 M", "ZREM K M M", "ZPOPMIN K N",
			"ZRANGE K 0 -1 WITHSCORES", "ZUNIONSTORE K 5 K O O O O"},
		{"SADD K M", "SADD K N", "SADD K V V V V", "SREM K M", "SMOVE K O M", "SMEMBERS K", "SUNION K O"},
		{"keep 6 XGROUP CREATE K g 0 MKSTREAM 5 XADD K 0-* f V", "XREADGROUP GROUP g N COUNT 2 STREAMS K >",
			"XACK K g I I I I", "XPENDING K g - + 1000", "XPENDING K g", "XINFO STREAM K FULL", "XINFO CONSUMERS K g",
			"XAUTOCLAIM K g M 0 I COUNT 5", "XGROUP DELCONSUMER K g N", "XGROUP SETID K g I",
			"XREADGROUP GROUP g N COUNT 5 CLAIM 0 STREAMS K >"},
	}
	keyCalls = []string{
		"DEL K", "RENAME K O", "COPY K O REPLACE", "MOVE K 1", "PEXPIRE K 1N", "SET K V PX 9", "DUMP K", "SCAN 0",
		"SWAPDB 0 1", "sweep", "evict K", "hold K", "FT.CREATE index PREFIX 1 key2 SCHEMA tag TAG",
		"FT.DROPINDEX index", "undo 1 FLUSHDB", "undo 3 SWAPDB 0 2", "undo 2 FT.DROPINDEX index",
	}
)

// callsScript runs the calls in its arguments, each of which follows its number of words.
const callsScript = `local out, i = {}, 1
while ARGV[i] do
	out[#out+1] = redis.pcall(unpack(ARGV, i+1, i+ARGV[i]))
	i = i + ARGV[i] + 1
end
return out`

// A logRun applies the random log of a seed.
type logRun struct {
	t       *testing.T
	random  *rand.Rand
	table   *command.Table
	machine *fsm.Machine
	met     map[string]bool
	index   uint64
	watched []fsm.Watched
	key     int // of the current calls

	bounded     bool // the limits are low, and the costs are compared
	skipsUndone bool
}

func newLogRun(t *testing.T, seed uint64, met map[string]bool) *logRun {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	r := &logRun{t: t, random: rand.New(rand.NewPCG(seed, 0)), table: table, met: met, bounded: seed%2 == 0}
	o := fsm.Options{
		FS:            vfs.NewMem(),
		Dir:           "state",
		CacheBytes:    16 << 10 << (seed % 3 * 5),
		MemTableBytes: 4 << 20,
		Version:       min(gate.Next, uint32(1+seed%7)),
		Exec:          r.exec,
		Panicked:      func(cause any, stack []byte) { t.Errorf("%v\n%s", cause, stack) },
	}
	if r.bounded {
		o.Halvings = uint8(7 + seed%5)
	}
	if r.machine, err = fsm.Open(o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.machine.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// exec adds commands for what clients cause only indirectly.
func (r *logRun) exec(tx *fsm.Txn, args [][]byte) resp.Reply {
	switch name := string(args[0]); name {
	case "keep", "undo":
		return r.attempt(tx, name == "keep", args[1:])
	case "fail":
		tx.CutOff(resp.NewError("ERR undone"))
	case "sweep":
		return resp.NewInt(int64(tx.Sweep(10, true)))
	case "watch":
		r.watched = []fsm.Watched{tx.Watch(args[1])}
	case "hold", "release":
		var keys []fsm.Watched
		for _, key := range args[1:] {
			keys = append(keys, tx.Watch(key))
		}
		tx.Hold(fsm.DraftName(strings.Repeat("x", 32)), keys)
	case "evict":
		r.table.Exec(tx, command.SetConfigCall(false, "maxmemory", "1", "maxmemory-policy", "allkeys-lru").Args)
		if row := tx.Peek(args[1]); row != nil {
			tx.Evict(args[1], row.Version)
			r.meet("eviction", tx.Peek(args[1]) == nil)
		}
		r.table.Exec(tx, command.SetConfigCall(false, "maxmemory", "0").Args)
	default:
		return r.table.Exec(tx, args)
	}
	return resp.OK
}

// attempt runs calls that have the form of those of callsScript.
func (r *logRun) attempt(tx *fsm.Txn, keep bool, args [][]byte) resp.Reply {
	var replies []resp.Reply
	if keep || !r.skipsUndone {
		tx.Attempt(func() bool {
			for len(args) > 0 {
				n, _ := strconv.Atoi(string(args[0]))
				replies = append(replies, r.exec(tx, args[1:1+n]))
				args = args[1+n:]
			}
			return keep
		})
	}
	if !keep && !r.bounded {
		return resp.OK
	}
	return resp.Reply{Kind: resp.Array, Elems: replies}
}

func (r *logRun) meet(what string, ok bool) { r.met[what] = r.met[what] || ok }

func (r *logRun) oneIn(n int) bool { return r.random.IntN(n) == 0 }

// call returns a random call. Most calls add to the same key as the previous one.
func (r *logRun) call(depth int) (args [][]byte) {
	if r.oneIn(25) {
		r.key = r.random.IntN(2 * len(typeCalls))
	}
	lines := typeCalls[r.key/2]
	switch {
	case depth < 3 && r.oneIn(8):
		args = [][]byte{[]byte([]string{"keep", "undo"}[r.random.IntN(2)])}
		if r.oneIn(4) {
			args = [][]byte{[]byte("EVAL"), []byte(callsScript), []byte("0")}
		}
		for range r.random.IntN(8) {
			inner := r.call(depth + 1)
			args = append(append(args, fmt.Append(nil, len(inner))), inner...)
		}
		return args
	case depth == 0 && r.oneIn(80):
		lines = []string{"watch K", "fail"}
	case r.oneIn(80):
		lines = keyCalls
	case !r.oneIn(4):
		lines = lines[:3]
	}
	line := lines[r.random.IntN(len(lines))]
	if !r.bounded && line == "hold K" { // a held key would fail only the attempts that are not skipped
		line = "sweep"
	}
	for word := range strings.FieldsSeq(line) {
		args = append(args, r.word(word))
	}
	return args
}

func (r *logRun) word(word string) []byte {
	switch word {
	case "K":
		return fmt.Appendf(nil, "key%d:%d", r.key/2, r.key%2)
	case "O":
		return fmt.Appendf(nil, "key%d:%d", r.key/2, r.random.IntN(2))
	case "N", "1N":
		return fmt.Appendf(nil, "%s%d", word[:len(word)-1], r.random.IntN(30))
	case "I":
		return fmt.Appendf(nil, "0-%d", r.random.IntN(100))
	case "M":
		return fmt.Appendf(nil, "m%d", r.random.IntN(300))
	case "V":
		size := 1 + r.random.IntN(20)
		if r.oneIn(40) {
			size *= 20
		}
		return bytes.Repeat(fmt.Append(nil, r.random.IntN(100_000)), size)
	}
	return []byte(word)
}

func (r *logRun) request() *fsm.Request {
	req := &fsm.Request{Users: fsm.Unchecked, Atomic: r.oneIn(4)}
	if req.Atomic && r.oneIn(3) {
		req.Watched = r.watched
	}
	if r.bounded && r.oneIn(8) {
		req.Room = func(_, _ int64) bool { return false } // reads are deferred
	}
	req.Calls = []fsm.Call{{Args: [][]byte{[]byte("release")}}}
	for range r.random.IntN(40) {
		args := r.call(0)
		spec := r.table.Find(args)
		req.Calls = append(req.Calls, fsm.Call{Args: args, Read: spec != nil && spec.Flags&command.ReadOnly != 0})
	}
	return req
}

// step applies a few entries at once, and describes their results. It encodes the replies only then, as a server does.
func (r *logRun) step() (results []string) {
	entries := make([]fsm.Entry, 1+r.random.IntN(2))
	for i := range entries {
		r.index++
		e := &entries[i]
		*e = fsm.Entry{Position: fsm.Position{Index: r.index, Term: 1}, Time: 1e12 + 5*int64(r.index), Seed: r.index}
		for range 1 + r.random.IntN(3) {
			req := r.request()
			payload, _ := fsm.SplitRequest(nil, req, req.Atomic) // no argument is long enough to be split off
			e.Batches = append(e.Batches, fsm.Batch{Payload: payload, Local: req})
		}
	}
	if err := r.machine.Apply(entries); err != nil {
		r.t.Fatal(err)
	}
	for _, e := range entries {
		for _, b := range e.Batches {
			results = append(results, r.describe(b.Local)...)
		}
		hash, _ := r.machine.Hash(e.Index)
		results = append(results, fmt.Sprint("hash ", hash))
	}
	if work := r.machine.LastWork(); r.bounded {
		results = append(results, fmt.Sprint("work ", work.Cost, work.ReadCost, work.ChangedBytes))
	}
	return results
}

func (r *logRun) describe(req *fsm.Request) []string {
	r.meet("postponed request", req.Postponed && !req.Held)
	r.meet("held key", req.Held)
	r.meet("changed watched key", req.Stale)
	r.meet("undone transaction", req.Refusal.IsError())
	results := []string{fmt.Sprint(len(req.Replies), req.Postponed, req.Held, req.Stale, req.Refusal.Text)}
	for i := range req.Replies {
		reply := &req.Replies[i]
		r.meet("streamed reply", reply.Stream != nil)
		results = append(results, fmt.Sprintf("%s: %s", req.Calls[i].Args[0], reply.Append(nil, 3)))
	}
	return results
}
