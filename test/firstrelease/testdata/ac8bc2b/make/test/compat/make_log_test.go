package compat

import (
	"compress/gzip"
	"encoding/gob"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/command"
	"redoubt/fsm"
	"redoubt/resp"
)

// These types are those of ../../../fixtures.go.
type recordedLog struct {
	Seed    uint64
	Entries []recordedEntry
}

type recordedEntry struct {
	Time    int64
	Seed    uint64
	Batches []recordedBatch
	Hash    uint64 // of the state after the entry
}

type recordedBatch struct {
	Payload []byte
	Replies [][]byte // of its calls, by RESP3
}

// TestMakeLogs applies logs of random calls of all types and stores them with all replies and hashes.
func TestMakeLogs(t *testing.T) {
	const logs, entries = 30, 30
	random := readGrammar(t)
	var recorded []recordedLog
	for seed := range uint64(logs) {
		recorded = append(recorded, recordLog(t, random.generator(seed, 4), seed, entries))
	}
	recorded = append(recorded, recordCosts(t, random))
	file, err := os.Create(filepath.Join(os.Getenv("FIXTURES"), "logs.gob.gz"))
	if err != nil {
		t.Fatal(err)
	}
	packed, _ := gzip.NewWriterLevel(file, gzip.BestCompression)
	if err := gob.NewEncoder(packed).Encode(recorded); err != nil {
		t.Fatal(err)
	}
	if err := packed.Close(); err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
}

func recordLog(t *testing.T, gen *generator, seed uint64, entries int) recordedLog {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	r := newRecorder(t, seed)
	for range entries {
		var requests [][]fsm.Call
		for calls := writes(gen, table); len(calls) > 0; {
			n := 1 + gen.IntN(len(calls))
			requests = append(requests, calls[:n])
			calls = calls[n:]
		}
		r.record(int64(gen.IntN(1000)), requests)
	}
	return r.log
}

// costly executes a call until the instructions that a script may take are used up. What is left in the state says how much the call
// costs, and what its errors say.
const costly = `while true do
	redis.call('incr', KEYS[1])
	local reply = redis.pcall(unpack(ARGV))
	if type(reply) == 'table' and reply.err then redis.call('set', KEYS[2], reply.err) end
end`

// recordCosts records scripts that end for their cost, with each template of a call. There are no keys that expire: on which nodes
// looking for them costs something is not certain.
func recordCosts(t *testing.T, random *grammar) recordedLog {
	r := newRecorder(t, 1000)
	calls := []fsm.Call{call("SETCONFIG", "ALWAYS", "lua-instruction-limit", "10000")}
	for i := range 20 {
		for _, words := range [][]string{{"HSET", "hash1"}, {"RPUSH", "list1"}, {"SADD", "set1"}, {"ZADD", "zset1"}} {
			for n := i * 50; n < (i+1)*50; n++ {
				if words[0] != "RPUSH" && words[0] != "SADD" {
					words = append(words, strconv.Itoa(n))
				}
				words = append(words, "member"+strconv.Itoa(n))
			}
			calls = append(calls, call(words...))
		}
	}
	r.record(1, [][]fsm.Call{calls})
	gen := random.generator(0, 5)
	for _, family := range random.families {
		for i, template := range random.templates[family] {
			words := gen.expand(family, template)
			if words[0][0] == '@' {
				words = words[1:]
			}
			text := strings.ToUpper(strings.Join(words, " "))
			if strings.Contains(text, "EXPIRE") || strings.Contains(text, "IDLETIME") || strings.Contains(text, "FREQ") ||
				strings.Contains(text, "RESTORE") || strings.Contains(text, " EX") || strings.Contains(text, " PX") {
				continue
			}
			name := family + strconv.Itoa(i)
			r.record(1, [][]fsm.Call{{call(append([]string{"EVAL", costly, "2", "count:" + name, "error:" + name}, words...)...)}})
		}
	}
	var long [][]fsm.Call // an entry that changes much
	for _, key := range []string{"long1", "long2", "long3", "long4"} {
		long = append(long, []fsm.Call{call("SETRANGE", key, "6000000", "x")})
	}
	r.record(1, long)
	r.record(1, [][]fsm.Call{{call("DEL", "long1", "long2", "long3", "long4")}})
	return r.log
}

func call(words ...string) fsm.Call {
	var c fsm.Call
	for _, word := range words {
		c.Args = append(c.Args, []byte(word))
	}
	return c
}

// recorder applies the entries of a log on two nodes. The proposing one answers the calls. The other one gets only their payloads, as
// today's test does.
type recorder struct {
	t                  *testing.T
	log                recordedLog
	proposer, follower *fsm.Machine
	now                int64
}

func newRecorder(t *testing.T, seed uint64) *recorder {
	return &recorder{t: t, log: recordedLog{Seed: seed}, proposer: openRecorder(t), follower: openRecorder(t), now: 1_700_000_000_000}
}

// record applies and records the next entry, some milliseconds after the one before.
func (r *recorder) record(later int64, requests [][]fsm.Call) {
	r.now += later
	index := uint64(len(r.log.Entries) + 1)
	entry := fsm.Entry{Position: fsm.Position{Index: index, Term: 1}, Time: r.now, Seed: rand.New(rand.NewPCG(index, r.log.Seed)).Uint64()}
	for _, calls := range requests {
		local := &fsm.Request{Calls: calls, Replies: make([]resp.Reply, 0, len(calls))}
		entry.Batches = append(entry.Batches, fsm.Batch{Payload: fsm.AppendCalls(nil, calls), Local: local})
	}
	apply(r.t, r.proposer, entry)
	record := recordedEntry{Time: entry.Time, Seed: entry.Seed}
	for i, batch := range entry.Batches {
		replies := make([][]byte, len(batch.Local.Replies))
		for k, reply := range batch.Local.Replies {
			replies[k] = reply.Append(nil, 3)
		}
		record.Batches = append(record.Batches, recordedBatch{batch.Payload, replies})
		entry.Batches[i].Local = nil
	}
	apply(r.t, r.follower, entry)
	hash, _ := r.proposer.Hash(index)
	if other, ok := r.follower.Hash(index); !ok || other != hash {
		r.t.Fatalf("seed %d: the nodes differ after entry %d: %.300q", r.log.Seed, index, requests[0][0].Args)
	}
	record.Hash = hash
	r.log.Entries = append(r.log.Entries, record)
}

func openRecorder(t *testing.T) *fsm.Machine {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(fsm.Options{FS: vfs.NewMem(), Dir: "state", Exec: table.Exec, Logger: quiet{}, CacheBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func apply(t *testing.T, m *fsm.Machine, entry fsm.Entry) {
	t.Helper()
	if err := m.Apply([]fsm.Entry{entry}, nil); err != nil {
		t.Fatal(err)
	}
}
