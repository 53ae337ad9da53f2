package compat

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/gate"
	"redoubt/internal/resp"
)

// These types are those of fixtures.go in later builds.
type recordedLog struct {
	Name    string
	Seed    uint64
	Admin   bool
	Entries []recordedEntry
}

type recordedEntry struct {
	Time, Ahead int64
	Seed        uint64
	Succeeds    bool
	Batches     []recordedBatch
	Hash        uint64
}

type recordedBatch struct {
	Payload            []byte
	Calls              []fsm.Call
	Atomic             bool
	Watched            []fsm.Watched
	Users              uint64
	Caller             string
	Clustered, HasSlot bool
	Slot               uint16
	Replies            [][]byte
	Outcome            string
}

// TestMakeLogs applies logs and stores them with all replies and hashes.
func TestMakeLogs(t *testing.T) {
	recorded := []recordedLog{recordLarge(t), recordWear(t), recordLimits(t), recordFullEntries(t), recordUpkeep(t), recordCosts(t),
		recordScripts(t), recordDocuments(t), recordSearch(t), recordGarbage(t), recordSharded(t)}
	for seed := range uint64(8) {
		recorded = append(recorded, recordClients(t, seed))
	}
	for seed := range uint64(8) {
		recorded = append(recorded, recordEverything(t, seed))
	}
	file, err := os.Create(filepath.Join(os.Getenv("FIXTURES"), "logs.gob.gz"))
	if err != nil {
		t.Fatal(err)
	}
	packed, _ := gzip.NewWriterLevel(file, gzip.BestCompression)
	if err := errors.Join(gob.NewEncoder(packed).Encode(recorded), packed.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

// shape is the number of elements of a collection, and about their length.
type shape struct {
	name         string
	count, bytes int
}

// Pages have 1 KB, so that both shapes have trees of three levels.
var (
	deep = shape{"deep", 3000, 30}
	wide = shape{"wide", 130, 1500}
)

// grow adds the elements from ARGV[1] to ARGV[2], of ARGV[3] bytes, to collections whose keys begin with ARGV[4].
const grow = `for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
	local text = string.format('%05d', i) .. string.rep('x', ARGV[3] + i % 7)
	redis.call('rpush', ARGV[4] .. 'list', text)
	redis.call('sadd', ARGV[4] .. 'set', text)
	redis.call('zadd', ARGV[4] .. 'zset', i, text)
	redis.call('hset', ARGV[4] .. 'hash', 'f' .. i, text)
	redis.pcall('xadd', ARGV[4] .. 'stream', i .. '-1', 'text', text)
end`

// measured makes a call, and returns its reply and what TIME says afterwards. TIME passes by one microsecond with ten units of cost,
// so that the moments at which it steps give the exact cost. The state keeps a hash of everything that the script has ever returned.
const measured = `local begun = redis.call('time')
local result = {redis.pcall(unpack(ARGV)) or 0}
for i = 1, 10 do
	for j = 1, i do end
	local now = redis.call('time')
	result[i + 1] = (now[1] - begun[1]) * 1000000 + now[2] - begun[2]
end
redis.call('set', 'results', redis.sha1hex((redis.call('get', 'results') or '') .. cmsgpack.pack(result)))
return result`

// once makes a call and nothing else.
const once = `return redis.call(unpack(ARGV))`

// largeCalls has the calls on large collections by their type. KEY is the collection, %n is n percent of the number of its
// elements, and FIELDS%n stands for as many fields of a hash.
var largeCalls = []struct {
	kind  string
	calls []string
}{
	{"list", []string{"LTRIM KEY %10 -%10", "LTRIM KEY 0 9", "LTRIM KEY -10 -1", "LTRIM KEY 1 0", "LTRIM KEY 1 -1", "LPOP KEY %70", "RPOP KEY %70",
		"LPOP KEY %200", "RPOP KEY 3", "LMPOP 2 none KEY LEFT COUNT %40", "LMPOP 1 KEY RIGHT COUNT %100", "BLMPOP 1 1 KEY LEFT COUNT %30",
		"LREM KEY 0 none", "LRANGE KEY 0 -1", "LMOVE KEY KEY LEFT RIGHT", "SORT KEY ALPHA DESC STORE stored", "DEL KEY"}},
	{"zset", []string{"ZREMRANGEBYRANK KEY %10 -%10", "ZREMRANGEBYRANK KEY 0 -1", "ZREMRANGEBYRANK KEY 5 20", "ZREMRANGEBYSCORE KEY -inf %80",
		"ZREMRANGEBYSCORE KEY (%30 +inf", "ZREMRANGEBYSCORE KEY %40 %43", "ZREMRANGEBYLEX KEY [00020 (00100", "ZREMRANGEBYLEX KEY - +",
		"ZPOPMIN KEY %60", "ZPOPMAX KEY %60", "ZPOPMIN KEY %200", "ZPOPMAX KEY 3", "ZMPOP 1 KEY MIN COUNT %30", "BZMPOP 1 1 KEY MAX COUNT %30",
		"ZRANGE KEY 0 -1 WITHSCORES", "ZRANDMEMBER KEY %50", "ZRANGESTORE stored KEY %10 -1", "ZUNIONSTORE stored 2 KEY KEY"}},
	{"set", []string{"SPOP KEY 3", "SPOP KEY %10", "SPOP KEY %55", "SPOP KEY %95", "SPOP KEY %100", "SMEMBERS KEY", "SRANDMEMBER KEY -%150",
		"SINTERSTORE stored KEY KEY", "SDIFFSTORE KEY KEY none"}},
	{"hash", []string{"HGETDEL KEY FIELDS%60", "HGETDEL KEY FIELDS%100", "HGETEX KEY FIELDS%60", "HGETEX KEY PX 900 FIELDS%60",
		"HGETEX KEY PXAT 1 FIELDS%60", "HGETEX KEY PERSIST FIELDS%10", "HPEXPIRE KEY 50 FIELDS%60", "HGETALL KEY", "HRANDFIELD KEY %50 WITHVALUES"}},
	{"stream", []string{"XTRIM KEY MAXLEN 10", "XTRIM KEY MAXLEN ~ 10", "XTRIM KEY MAXLEN 0", "XTRIM KEY MAXLEN %95", "XTRIM KEY MINID %80",
		"XTRIM KEY MINID ~ %80", "XTRIM KEY MAXLEN ~ 10 LIMIT %40", "XTRIM KEY MAXLEN ~ 0 LIMIT 0", "XTRIM KEY MAXLEN 10 DELREF",
		"XTRIM KEY MAXLEN 10 ACKED", "XTRIM KEY MINID ~ %80 DELREF", "XADD KEY MAXLEN 10 * f v", "XADD KEY MAXLEN ~ 100 * f v",
		"XADD KEY MINID %50 * f v", "XADD KEY MINID ~ %90 * f v", "XADD KEY ACKED MAXLEN ~ 5 * f v", "XREADGROUP GROUP ahead c STREAMS KEY >",
		"XREADGROUP GROUP behind c COUNT %50 NOACK STREAMS KEY >", "XREADGROUP GROUP ahead a STREAMS KEY 0",
		"XREADGROUP GROUP ahead c CLAIM 0 STREAMS KEY >", "XAUTOCLAIM KEY ahead c 0 0 COUNT %100", "XAUTOCLAIM KEY ahead c 0 %5 COUNT %10 JUSTID",
		"XCLAIM KEY ahead c 0 %10-1 %20-1", "XGROUP DELCONSUMER KEY ahead a", "XGROUP DESTROY KEY ahead", "XRANGE KEY - +"}},
}

// expand returns the words of one of largeCalls.
func (s shape) expand(template, key string) (words []string) {
	for _, word := range strings.Fields(template) {
		before, after, found := strings.Cut(word, "%")
		digits, rest, dash := strings.Cut(after, "-")
		percent, _ := strconv.Atoi(digits)
		n := s.count * percent / 100
		switch {
		case word == "KEY":
			words = append(words, key)
		case !found:
			words = append(words, word)
		case before == "FIELDS":
			n = min(n, 300)
			words = append(words, "FIELDS", strconv.Itoa(n))
			for i := range n {
				words = append(words, "f"+strconv.Itoa(i+1))
			}
		case dash:
			words = append(words, before+strconv.Itoa(n)+"-"+rest)
		default:
			words = append(words, before+strconv.Itoa(n))
		}
	}
	return words
}

// fill makes the collections of a shape. The stream has a group with pending entries and one that has read nothing.
func (r *recorder) fill(s shape) {
	r.must(call("EVAL", grow, "0", "1", strconv.Itoa(s.count), strconv.Itoa(s.bytes), s.name))
	for _, template := range []string{"XGROUP CREATE KEY ahead 0", "XGROUP CREATE KEY behind 0", "XREADGROUP GROUP ahead a COUNT %30 STREAMS KEY >"} {
		r.must(call(s.expand(template, s.name+"stream")...))
	}
}

// copyOf returns the call that gives the key "work" a collection of a shape.
func copyOf(s shape, kind string) fsm.Call { return call("COPY", s.name+kind, "work", "REPLACE") }

// lag returns calls whose replies and results depend on the counters of the groups of a stream.
func lag(key string) []fsm.Call {
	groups := inScript(measured, "XINFO", "GROUPS", key)
	return []fsm.Call{groups, call("XREADGROUP", "GROUP", "behind", "b", "COUNT", "2", "STREAMS", key, ">"), groups,
		call("XREADGROUP", "GROUP", "behind", "b", "NOACK", "STREAMS", key, ">"), groups,
		call("XAUTOCLAIM", key, "ahead", "d", "0", "0", "COUNT", "5"), inScript(measured, "XINFO", "STREAM", key, "FULL", "COUNT", "2")}
}

// recordLarge makes each of largeCalls on a new copy of its collection, by itself and in a script that measures its cost.
func recordLarge(t *testing.T) recordedLog {
	r := newRecorder(t, "large", 1, gate.Next)
	for _, s := range []shape{deep, wide} {
		r.fill(s)
		for _, of := range largeCalls {
			for _, template := range of.calls {
				words := s.expand(template, "work")
				if r.writes(words) {
					calls := []fsm.Call{copyOf(s, of.kind), call(words...)}
					if of.kind == "stream" {
						calls = append(calls, lag("work")...)
					}
					if reply := r.do(calls...).Replies[1]; reply.IsError() {
						t.Errorf("%s: %s", template, reply.Text)
					}
				}
				r.do(copyOf(s, of.kind), inScript(measured, words...))
			}
		}
	}
	return r.log
}

// recordWear makes largeCalls in a random order on collections that grow in between, so that their pages are of all sizes. The calls
// come by themselves, in transactions, in ONCE, in scripts and in a command of the program.
func recordWear(t *testing.T) recordedLog {
	r := newRecorder(t, "wear", 2, gate.Next)
	random := rand.New(rand.NewPCG(2, 0))
	s, number := deep, 0
	r.must(command.SetCommandsCall(1), call("SESSION", "OPEN", "session"))
	r.fill(s)
	for round := range 25 {
		from := s.count + round*400
		r.must(call("EVAL", grow, "0", strconv.Itoa(from+1), strconv.Itoa(from+400), strconv.Itoa(10+random.IntN(90)), s.name))
		r.do(call("XGROUP", "CREATE", "deepstream", "ahead", "0"))
		for _, of := range slices.Concat(largeCalls, largeCalls) {
			key := s.name + of.kind
			words := shape{count: 100 + random.IntN(1500)}.expand(of.calls[random.IntN(len(of.calls))], key)
			if slices.Contains(words, "*") { // no lower id could follow
				words[slices.Index(words, "*")] = fmt.Sprint(from+400, "-*")
			}
			switch way := random.IntN(5); {
			case way == 0 && r.writes(words):
				r.do(call(words...))
			case way == 1 && r.writes(words):
				number++
				again := call(append([]string{"ONCE", "session", strconv.Itoa(number), strconv.Itoa(number - 1)}, words...)...)
				r.do(again, again)
			case way == 2:
				r.record(&fsm.Request{Atomic: true, Users: fsm.Unchecked, Calls: []fsm.Call{r.asClient(words), call("INCR", "count"),
					r.asClient(words)}})
			case way == 3:
				r.do(call(append([]string{"OWN.CALL"}, words...)...))
			default:
				r.do(inScript(measured, words...))
			}
		}
		r.do(lag("deepstream")[:3]...)
	}
	for _, reading := range []string{"LRANGE deeplist 0 -1", "ZRANGE deepzset 0 -1", "XRANGE deepstream - +", "HGETALL deephash"} {
		words := strings.Fields(reading)
		r.record(&fsm.Request{Atomic: true, Users: fsm.Unchecked, Calls: []fsm.Call{r.asClient(words), call("DEL", words[1])}})
	}
	return r.log
}

// recordLimits runs calls on large collections in scripts that may cost just what they need, and one unit less.
func recordLimits(t *testing.T) recordedLog {
	r, trial := newRecorder(t, "limits", 3, gate.Next), newRecorder(t, "", 3, gate.Next)
	r.log.Admin, trial.follower = true, nil
	limit := func(units int) fsm.Call {
		return command.SetConfigCall(false, "lua-instruction-limit", strconv.Itoa(units))
	}
	s := shape{"deep", 1200, 60}
	r.fill(s)
	trial.fill(s)
	for _, of := range largeCalls {
		for _, template := range of.calls {
			script := inScript(once, s.expand(template, "work")...)
			if strings.Contains(template, "SPOP") || strings.Contains(template, "RAND") || strings.HasPrefix(template, "B") {
				continue // the cost depends on the seed of the entry, or scripts can't make the call
			}
			needed := sort.Search(1<<20, func(units int) bool {
				trial.log.Entries = trial.log.Entries[:0]
				return units > 0 && !trial.do(copyOf(s, of.kind), call("DEL", "stored"), limit(units), script).Replies[3].IsError()
			})
			r.must(copyOf(s, of.kind), call("DEL", "stored"))
			if replies := r.do(limit(needed-1), script, limit(needed), script).Replies; !replies[1].IsError() || replies[3].IsError() {
				t.Errorf("%s does not need %d units: %.100q, %.100q", template, needed, replies[1].Text, replies[3].Text)
			}
		}
	}
	r.record(&fsm.Request{Atomic: true, Users: fsm.Unchecked, Calls: []fsm.Call{limit(5000), call("LPOP", "deeplist", "500"),
		inScript(once, "ZPOPMIN", "deepzset", "1000")}})
	return r.log
}

// recordFullEntries records entries that change just as many bytes as an entry may, and one less. Whether their last call is
// postponed depends on each byte that the calls before it count for.
func recordFullEntries(t *testing.T) recordedLog {
	r, trial := newRecorder(t, "full entries", 4, gate.Next), newRecorder(t, "", 4, gate.Next)
	r.log.Admin, trial.follower = true, nil
	r.fill(deep)
	trial.fill(deep)
	entry := func(r *recorder, filler int) *fsm.Request {
		var copies, calls []fsm.Call
		for i, line := range []string{"list LTRIM KEY %10 -%10", "list LPOP KEY %70", "zset ZREMRANGEBYSCORE KEY -inf %80", "zset ZPOPMAX KEY %60",
			"hash HGETDEL KEY FIELDS%60", "stream XTRIM KEY MAXLEN 10", "stream XTRIM KEY MINID ~ %80", "stream XREADGROUP GROUP ahead c STREAMS KEY >"} {
			kind, template, _ := strings.Cut(line, " ")
			key := "work" + strconv.Itoa(i)
			copies = append(copies, call("COPY", deep.name+kind, key, "REPLACE"))
			calls = append(calls, call(deep.expand(template, key)...))
		}
		r.must(copies...)
		req := r.do(append(calls, call("EVAL", "return redis.call('set', 'filler', string.rep('x', ARGV[1]))", "0", strconv.Itoa(filler)),
			call("INCR", "count"))...)
		r.must(call("DEL", "filler"))
		return req
	}
	entry(r, 1) // a script counts when it is new
	full := sort.Search(16<<20, func(filler int) bool { return entry(trial, filler).Postponed })
	if entry(r, full-1).Postponed || !entry(r, full).Postponed {
		t.Errorf("an entry is not full with %d bytes", full)
	}
	return r.log
}

// recordUpkeep records what nodes log by themselves about large collections: drafts, holds, sweeps and eviction.
func recordUpkeep(t *testing.T) recordedLog {
	r := newRecorder(t, "upkeep", 5, gate.Next)
	r.log.Admin = true
	s := shape{"deep", 1200, 60}
	r.fill(s)
	for i, line := range []string{"COPY deeplist made REPLACE", "SUNIONSTORE made deepset none", "ZRANGESTORE made deepzset 100 -1",
		"COPY deeplist made REPLACE", "COPY deeplist made REPLACE"} {
		name := fmt.Appendf(nil, "%026d", i)
		made, err := r.proposer.Draft(&fsm.Request{Calls: []fsm.Call{call(strings.Fields(line)...)}, Users: fsm.Unchecked}, nil)
		if err != nil || made == nil {
			t.Fatalf("%s: %v, %v", line, made, err)
		}
		for piece := range command.DraftCalls(name, made) {
			r.must(piece)
		}
		switch i {
		case 2:
			r.must(command.HoldKeysCall(name, made.Watched))
			r.do(command.HoldKeysCall([]byte(strings.Repeat("o", 26)), made.Watched))
			r.do(call("INCR", "count"), call("ZPOPMIN", "deepzset", "500"), call("INCR", "count"))
			r.do(inScript(once, "ZREMRANGEBYRANK", "deepzset", "0", "700"))
			r.record(&fsm.Request{Atomic: true, Users: fsm.Unchecked, Calls: []fsm.Call{call("INCR", "count"), call("DEL", "deepzset")}})
		case 3:
			r.must(call("LTRIM", "deeplist", "100", "-1")) // the draft is stale
		case 4:
			r.must(command.HoldKeysCall(name, made.Watched))
			continue // the pieces and the hold expire
		}
		r.record(&fsm.Request{Calls: []fsm.Call{command.CommitDraftCall(name, made)}, Watched: made.Watched, Users: fsm.Unchecked})
		r.do(command.DropDraftCall(name, 0), command.HoldKeysCall(name, nil))
	}
	r.must(call("EVAL", `for i = 1, 700 do redis.call('set', 'short' .. i .. string.rep('k', i % 3 * 300), i, 'px', 1000 + i) end
for i = 1, 900 do redis.call('hpexpire', 'deephash', 1000 + i, 'fields', 1, 'f' .. i) end`, "0"),
		call("COPY", "deepstream", "expiring"), call("PEXPIRE", "expiring", "1500"), call("SESSION", "OPEN", "session", "TTL", "2000"))
	for _, later := range []int64{1300, 1000, 20_000, 24 * 3600_000} {
		for r.now += later; r.proposer.ExpireDue(r.now); {
			r.must(call("SWEEPEXPIRED", "100"))
		}
		r.do(inScript(measured, "DBSIZE"), inScript(measured, "HLEN", "deephash"))
	}
	r.must(call("COPY", "deepzset", "other", "DB", "5"), call("SET", "watched", "0"))
	watch := command.WatchCall(0, [][]byte{[]byte("watched")})
	reply := r.read(watch)
	watched := command.WatchedKeys(&watch, &reply)
	for range 2 {
		r.must(call("SWAPDB", "0", "5"))
		r.do(inScript(measured, "VERSION", "watched"), inScript(measured, "VERSION", "other"), inScript(measured, "RANDOMKEY"), call("SET", "new", "v"))
		r.record(&fsm.Request{Atomic: true, Watched: watched, Users: fsm.Unchecked, Calls: []fsm.Call{call("INCR", "watched")}})
	}
	r.succeeds, r.ahead = true, 5000
	r.do(call("SET", "restored", "v", "PXAT", "4102444800000"), inScript(measured, "VERSION", "restored"), inScript(measured, "PTTL", "restored"))
	r.must(call("EVAL", `for i = 1, 500 do redis.call('set', (i % 2 == 0 and '{tag}' or '') .. i, i, 'ex', 1000 + i) end`, "0"))
	for range 20 {
		r.do(inScript(measured, "RANDOMKEY"))
	}
	var cursor fsm.EvictionCursor
	for i, policy := range []string{"volatile-ttl", "volatile-lru", "volatile-random", "allkeys-lfu", "allkeys-lru", "allkeys-random"} {
		less := []int64{3000, 3000, 3000, 20_000, 100_000, 200_000}[i]
		r.must(command.SetConfigCall(false, "maxmemory", fmt.Sprint(r.proposer.Memory().DataBytes-less), "maxmemory-policy", policy))
		r.do(call("SET", "over", "v"), inScript(once, "LPOP", "deeplist", "10"))
		for try := uint64(0); try < 50 && r.proposer.Memory().Over(); try++ {
			keys, err := r.proposer.EvictionCandidates(&cursor, try, less, 100)
			if err != nil {
				t.Fatal(err)
			}
			if len(keys) > 0 {
				r.must(command.EvictCalls(keys)...)
			}
		}
	}
	return r.log
}

// recordCosts measures the cost of each template of a call, and records the descriptions of all commands.
func recordCosts(t *testing.T) recordedLog {
	r := newRecorder(t, "costs", 6, gate.Next)
	r.log.Admin = true
	r.must(call("EVAL", "redis.call('del', 'none') return redis.sha1hex(cjson.encode(redis.call('command')))", "0"))
	random := readGrammar(t, "random")
	gen := random.generator(0, 5)
	r.must(call("EVAL", grow, "0", "1", "1000", "3", ""), call("RENAME", "hash", "hash1"), call("RENAME", "list", "list1"),
		call("RENAME", "set", "set1"), call("RENAME", "zset", "zset1"), call("RENAME", "stream", "stream1"))
	for _, family := range random.families {
		for _, template := range random.templates[family] {
			if words := plain(gen.expand(family, template)); words[0][0] != '@' && !isHuge(call(words...)) {
				r.do(inScript(measured, words...))
			}
		}
	}
	return r.log
}

// recordClients records random writes of clients.
func recordClients(t *testing.T, seed uint64) recordedLog {
	r := newRecorder(t, "clients", seed, gate.Next)
	l := r.randomLog(readGrammar(t, "random").generator(seed, 4))
	for range 30 {
		req := &fsm.Request{Users: fsm.Unchecked}
		for len(req.Calls) < 8 {
			words := plain(l.gen.call())
			if words[0][0] != '@' && r.writes(words) && !isHuge(call(words...)) {
				req.Calls = append(req.Calls, fsm.Call{DB: l.gen.IntN(2), Args: bytesOf(words)})
			}
		}
		r.now += int64(l.gen.IntN(1000))
		r.record(req)
	}
	return r.log
}

// recordEverything records a log of TestReplicasAgree, which has users, sessions, functions, blocked clients and following. It
// reaches the newest cluster version after some entries.
func recordEverything(t *testing.T, seed uint64) recordedLog {
	r := newRecorder(t, "everything", seed, 1)
	r.log.Admin = true
	l := r.randomLog(readGrammar(t, "random", "replicas").generator(seed, 3))
	r.must(command.SetConfigCall(false, "lua-instruction-limit", "200000")) // some scripts have no end
	for i := range 70 {
		if i == 5 {
			r.must(command.SetVersionCall(gate.Next), command.SetCommandsCall(1))
		}
		r.now += int64(l.gen.IntN(300))
		l.now, l.follows = r.now, seed%7 == 0 && i > 5
		var requests []*fsm.Request
		for len(requests) < 1+l.gen.IntN(3) {
			req := &fsm.Request{Users: fsm.Unchecked}
			switch c, ok := l.call(); {
			case l.follows && l.gen.IntN(2) == 0:
				req.Calls = []fsm.Call{l.followCall()}
			case !ok || c.Read || isHuge(c): // what reads answer is not part of the log
				continue
			default:
				req.Calls = []fsm.Call{c}
				if l.gen.IntN(2) == 0 {
					req.Users, req.Caller = r.proposer.Users().Version, pick(l.gen, []string{"", "default", "bob"})
				}
				if l.gen.IntN(5) == 0 {
					req.Atomic, req.Watched = true, l.watch(pick(l.gen, keysOf(l.gen.family)))
				}
				for range 6 {
					if c, ok := l.call(); ok && !c.Read && !isHuge(c) {
						req.Calls = append(req.Calls, c)
					}
				}
			}
			requests = append(requests, req)
		}
		r.record(requests...)
	}
	return r.log
}

var hugeOffset = regexp.MustCompile(`(?is)(SETBIT|BITFIELD|SETRANGE) .*\d{7}`)

// isHuge says whether a call may make a string of many megabytes, which would slow down each replay.
func isHuge(c fsm.Call) bool { return hugeOffset.Match(bytes.Join(c.Args, []byte(" "))) }

func call(words ...string) fsm.Call { return fsm.Call{Args: bytesOf(words)} }

func inScript(script string, words ...string) fsm.Call {
	return call(append([]string{"EVAL", script, "0"}, words...)...)
}

// recorder applies the entries of a log on two nodes. The proposing one answers the calls. The other one gets only their payloads.
type recorder struct {
	t                  *testing.T
	log                recordedLog
	table              *command.Table
	proposer, follower *fsm.Machine
	now, ahead         int64
	succeeds           bool // for the next entry
}

func newRecorder(t *testing.T, name string, seed uint64, version uint32) *recorder {
	table, err := command.NewTable(command.Spec{Name: "OWN.CALL", Arity: -2, Flags: command.Write, Added: 1,
		Func: func(tx *command.Tx, args [][]byte) resp.Reply {
			reply, _ := tx.Call(args[1:])
			return reply
		}})
	if err != nil {
		t.Fatal(err)
	}
	open := func(cacheBytes int64) *fsm.Machine {
		m, err := fsm.Open(fsm.Options{FS: vfs.NewMem(), Dir: "state", Exec: table.Exec, Logger: quiet{}, CacheBytes: cacheBytes})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	r := &recorder{t: t, log: recordedLog{Name: name, Seed: seed}, table: table, proposer: open(16 << 20), follower: open(1 << 20),
		now: 1_700_000_000_000}
	r.must(command.SetVersionCall(version))
	return r
}

// randomLog returns a source of random calls for the state of the proposer.
func (r *recorder) randomLog(gen *generator) *replicaLog {
	return &replicaLog{t: r.t, gen: gen, asked: &replica{t: r.t, table: r.table, machine: r.proposer}}
}

func (r *recorder) writes(words []string) bool {
	spec := r.table.Find(bytesOf(words))
	return spec != nil && spec.Run != nil && spec.Flags.IsWrite()
}

// asClient returns a call that is not logged if it only reads. Random reads are logged in a script, so that their replies repeat.
func (r *recorder) asClient(words []string) fsm.Call {
	if strings.Contains(words[0], "RAND") {
		return inScript(once, words...)
	}
	return fsm.Call{Args: bytesOf(words), Read: !r.writes(words)}
}

func (r *recorder) read(c fsm.Call) resp.Reply { return r.randomLog(nil).read(c) }

// do records an entry with one request.
func (r *recorder) do(calls ...fsm.Call) *fsm.Request {
	req := &fsm.Request{Calls: calls, Users: fsm.Unchecked}
	r.record(req)
	return req
}

// must is do for calls that have to succeed.
func (r *recorder) must(calls ...fsm.Call) {
	r.t.Helper()
	req := r.do(calls...)
	if i := slices.IndexFunc(req.Replies, resp.Reply.IsError); i >= 0 || len(req.Replies) != len(calls) {
		r.t.Fatalf("%.100q: %v", calls[max(i, 0)].Args, req.Replies)
	}
}

// record applies and records the next entry, a millisecond after the one before.
func (r *recorder) record(requests ...*fsm.Request) {
	r.now++
	index := r.proposer.Applied().Index + 1
	entry := fsm.Entry{Position: fsm.Position{Index: index, Term: 1}, Time: r.now, Ahead: r.ahead, Succeeds: r.succeeds,
		Seed: rand.New(rand.NewPCG(index, r.log.Seed)).Uint64()}
	r.succeeds = false
	record := recordedEntry{Time: entry.Time, Ahead: entry.Ahead, Seed: entry.Seed, Succeeds: entry.Succeeds}
	for _, req := range requests {
		payload := fsm.AppendRequest(nil, req)
		if req.Atomic && r.proposer.Version() >= 2 {
			payload = fsm.AppendTransaction(nil, req)
		}
		entry.Batches = append(entry.Batches, fsm.Batch{Payload: payload, Local: req})
		b := recordedBatch{Payload: payload, Atomic: req.Atomic, Watched: req.Watched, Users: req.Users, Caller: req.Caller,
			Clustered: req.Clustered, HasSlot: req.HasSlot, Slot: req.Slot}
		if slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return c.Read }) {
			b.Calls = req.Calls
		}
		record.Batches = append(record.Batches, b)
	}
	begun := time.Now()
	r.apply(r.proposer, entry)
	for i, req := range requests {
		b := &record.Batches[i]
		b.Outcome = outcome(req)
		for k := range req.Replies {
			reply, err := req.Replies[k].Whole()
			if err != nil {
				r.t.Fatal(err)
			}
			if req.Replies[k] = reply; !req.Refusal.IsError() {
				b.Replies = append(b.Replies, abridge(reply.Append(nil, 3)))
			}
		}
		entry.Batches[i].Local = nil
	}
	record.Hash, _ = r.proposer.Hash(index)
	r.log.Entries = append(r.log.Entries, record)
	if took := time.Since(begun); took > time.Second/2 {
		r.t.Logf("%s %d: entry %d makes each replay slow, by %v", r.log.Name, r.log.Seed, index, took)
	}
	if r.follower == nil {
		return
	}
	r.apply(r.follower, entry)
	if other, ok := r.follower.Hash(index); !ok || other != record.Hash {
		r.t.Fatalf("%s %d: the nodes differ after entry %d: %s", r.log.Name, r.log.Seed, index, describe(&entry))
	}
}

func (r *recorder) apply(m *fsm.Machine, entry fsm.Entry) {
	if err := m.Apply([]fsm.Entry{entry}); err != nil {
		r.t.Fatalf("%v: %s", err, describe(&entry))
	}
}

// outcome and abridge are those of later builds.
func outcome(req *fsm.Request) string {
	switch {
	case req.Stale:
		return "stale"
	case req.Outdated:
		return "outdated"
	case req.Held:
		return "held"
	case req.Postponed:
		return "postponed"
	}
	return req.Refusal.Text
}

func abridge(reply []byte) []byte {
	if len(reply) <= 400 {
		return reply
	}
	return fmt.Appendf(nil, "%s... %d bytes, %.8x", reply[:100], len(reply), sha256.Sum256(reply))
}
