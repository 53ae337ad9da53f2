package compat

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// replicaLog makes a random log while it is applied: by the node that clients ask, and by others that get only
// what is logged.
type replicaLog struct {
	t       *testing.T
	gen     *generator
	now     int64
	entries []fsm.Entry // without what only the asked node has
	changed []int64     // the bytes that each entry has changed on the asked node
	asked   *replica
	others  []*replica
	cursor  fsm.EvictionCursor
	follows bool // half of the requests are about following a server
}

// entriesOfLog is the length of a log.
const entriesOfLog = 150

func newReplicaLog(t *testing.T, random *grammar, seed uint64) *replicaLog {
	l := &replicaLog{t: t, gen: random.generator(seed, 3), now: 1_700_000_000_000}
	l.asked = newReplica(t, seed, ownCommands(2))
	// One of the others is yet to be upgraded.
	l.others = []*replica{newReplica(t, seed+1<<32, ownCommands(0)), newReplica(t, seed+2<<32, ownCommands(2))}
	return l
}

func (l *replicaLog) run() {
	if l.gen.IntN(2) == 0 { // few logs would get that far step by step
		l.apply(0, &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{command.SetVersionCall(raftnode.VersionMax)}})
	}
	for range entriesOfLog {
		l.now += int64(l.gen.IntN(300))
		l.addEntry()
		if l.gen.IntN(12) == 0 {
			l.compare()
		}
	}
	l.compare()
	want := l.asked.check()
	for _, r := range l.others {
		if r.check() != want {
			l.t.Fatal("equal hashes, and different digests")
		}
	}
}

// compare has the other nodes catch up, and compares the states after each entry.
func (l *replicaLog) compare() {
	l.t.Helper()
	for _, r := range l.others {
		if r.rand.IntN(3) == 0 {
			r.restart()
		}
		r.catchUp(l)
		for i := range l.entries {
			index := uint64(i + 1)
			want, kept := l.asked.machine.Hash(index)
			got, known := r.machine.Hash(index)
			if kept && known && got != want {
				l.t.Fatalf("the states differ after entry %d:\n%s", index, describe(&l.entries[i]))
			}
		}
		if !bytes.Equal(r.stream, l.asked.stream) {
			l.t.Fatal("the nodes have different streams for Redis replicas")
		}
	}
}

// addEntry logs the requests of some clients.
func (l *replicaLog) addEntry() {
	l.t.Helper()
	seed := l.gen.Uint64()
	requests := make([]*fsm.Request, 1+l.gen.IntN(3))
	for i := range requests {
		requests[i] = l.request()
	}
	l.apply(seed, requests...)
}

// apply adds an entry to the log, and has the asked node apply it.
func (l *replicaLog) apply(seed uint64, requests ...*fsm.Request) {
	l.t.Helper()
	entry := fsm.Entry{
		Position: fsm.Position{Index: uint64(len(l.entries) + 1), Term: 1},
		Time:     l.now,
		Seed:     seed,
	}
	local := entry
	for _, req := range requests {
		payload := fsm.AppendRequest(nil, req)
		entry.Batches = append(entry.Batches, fsm.Batch{Payload: payload})
		local.Batches = append(local.Batches, fsm.Batch{Payload: payload, Local: req})
	}
	l.entries = append(l.entries, entry)
	for _, r := range append(l.others, l.asked) {
		r.use(keysOf(l.gen.family))
	}
	if err := l.asked.machine.Apply([]fsm.Entry{local}); err != nil {
		l.t.Fatalf("%v, after\n%s", err, describe(&entry))
	}
	l.changed = append(l.changed, l.asked.machine.LastWork().ChangedBytes)
}

// request returns the request of a client, or one of the nodes' own.
func (l *replicaLog) request() *fsm.Request {
	req := &fsm.Request{Users: fsm.Unchecked, Client: l.gen.Uint64N(3), NoTouch: l.gen.IntN(4) == 0}
	if l.asked.machine.Version() >= gate.Allowances && l.gen.IntN(3) == 0 {
		req.Allowance = l.gen.Int64N(1000)
	}
	if l.follows && l.gen.IntN(2) == 0 {
		req.Calls = []fsm.Call{l.followCall()}
		return req
	}
	if l.gen.IntN(4) == 0 {
		req.Calls = l.ownCalls()
		if len(req.Calls) > 0 {
			return req
		}
	}
	if l.gen.IntN(2) == 0 {
		req.Users, req.Caller = l.asked.machine.Users().Version, pick(l.gen, []string{"", "default", "bob"})
	}
	if l.gen.IntN(2) == 0 {
		req.Trace, req.OnRead = ignored{}, func([]byte, bool) {}
	}
	req.Clustered = l.asked.machine.Version() >= gate.ClusterRules && l.gen.IntN(4) == 0
	if l.gen.IntN(10) == 0 {
		req.Atomic, req.Watched = true, l.watch(pick(l.gen, keysOf(l.gen.family)))
	}
	for len(req.Calls) < 1+l.gen.IntN(5) {
		if call, ok := l.call(); ok {
			req.Calls = append(req.Calls, call)
		}
	}
	return req
}

// ownCalls returns what nodes log by themselves. There may be nothing to do.
func (l *replicaLog) ownCalls() []fsm.Call {
	m := l.asked.machine
	switch {
	case l.gen.IntN(3) == 0 && m.ExpireDue(l.now):
		return []fsm.Call{{Args: bytesOf([]string{"SWEEPEXPIRED", "100"})}}
	case m.Memory().Over():
		keys, err := m.EvictionCandidates(&l.cursor, l.gen.Uint64(), m.Memory().DataBytes-m.Memory().MaxMemory, 10)
		if err != nil {
			l.t.Fatal(err)
		}
		return command.EvictCalls(keys)
	case m.Version() < raftnode.VersionMax && l.gen.IntN(20) == 0:
		return []fsm.Call{command.SetVersionCall(m.Version() + 1)}
	case m.Settings().Commands < 2 && l.gen.IntN(30) == 0:
		l.upgrade()
		return []fsm.Call{command.SetCommandsCall(2)}
	case m.Version() >= 2 && l.gen.IntN(8) == 0: // before, budgets do not end at the same call
		return []fsm.Call{command.SetConfigCall(false, "lua-instruction-limit", strconv.Itoa(500+l.gen.IntN(100_000)))}
	}
	return nil
}

// upgrade starts the node that has an old program with the new one.
func (l *replicaLog) upgrade() {
	r := l.others[0]
	r.catchUp(l)
	r.install(ownCommands(2))
	r.restart()
}

// call returns a random call. ok is false for words that are no call of the keyspace.
func (l *replicaLog) call() (call fsm.Call, ok bool) {
	words := l.gen.call()
	if l.gen.IntN(3) == 0 {
		words = l.gen.expand("replicas", pick(l.gen, l.gen.templates["replicas"]))
	}
	switch words[0] {
	case "@dump":
		words = append([]string{"RESTORE", words[2]}, words[3:]...)
		l.dumped(words, "DUMP", words[1])
	case "@functions":
		words = []string{"FUNCTION", "RESTORE", "@", words[1]}
		l.dumped(words, "FUNCTION", "DUMP")
	default:
		words = plain(words)
	}
	spec := l.asked.table.Find(bytesOf(words))
	if spec == nil || spec.Run == nil {
		return call, false
	}
	write := spec.Flags.IsWrite()
	if spec.Flags&command.NoScript == 0 && l.gen.IntN(3) == 0 {
		words, write = l.inScript(words), true
	}
	call = fsm.Call{DB: l.gen.IntN(2), Args: bytesOf(words), Read: !write}
	_, ok = l.asked.table.Known(call.Args, l.asked.machine.Settings().Commands) // others are not logged
	return call, ok
}

// inScript returns a script that makes a call, now and then until its budget ends, and stores the reply.
func (l *replicaLog) inScript(words []string) []string {
	const script = `local r for i = 1, %s do redis.call('incr', 'count') r = redis.pcall(unpack(ARGV)) end
redis.call('set', 'reply', cmsgpack.pack(r)) return r`
	times := pick(l.gen, []string{"1", "1", "1", "3", "300"})
	return append([]string{"EVAL", strings.Replace(script, "%s", times, 1), "0"}, words...)
}

// dumped replaces the word @ by what the asked node returns.
func (l *replicaLog) dumped(words []string, call ...string) {
	reply := l.read(fsm.Call{Args: bytesOf(call), Read: true})
	for i := range words {
		if words[i] == "@" {
			words[i] = string(reply.Bytes)
		}
	}
}

func (l *replicaLog) read(call fsm.Call) resp.Reply {
	l.t.Helper()
	req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{call}}
	if _, err := l.asked.machine.Read(req, 0); err != nil {
		l.t.Fatal(err)
	}
	return req.Replies[0]
}

func (l *replicaLog) watch(key string) []fsm.Watched {
	call := command.WatchCall(0, [][]byte{[]byte(key)})
	reply := l.read(call)
	return command.WatchedKeys(&call, &reply)
}

// ignored is a tracer.
type ignored struct{}

func (ignored) Begin(int)                              {}
func (ignored) Called(int, int, [][]byte, *resp.Reply) {}

// ownCommands are the commands of a program, up to a version.
func ownCommands(version uint32) []command.Spec {
	incr := func(tx *command.Tx, args [][]byte) resp.Reply { return ownCall(tx, "INCR", string(args[1])) }
	key := command.Keys{{Flags: command.KeyRW | command.KeyUpdate, First: 1, Step: 1}}
	all := []command.Spec{
		{Name: "OWN.TRY", Arity: -2, Flags: command.Write, Func: ownTry},
		{Name: "OWN.NEW", Arity: 2, Flags: command.Write, Keys: key, Added: 1, Func: incr},
		{Name: "OWN.LATER", Arity: 2, Flags: command.Write, Keys: key, Added: 2, Func: incr},
	}
	return all[:1+version]
}

// ownTry executes its arguments as calls. It often fails after it has written.
func ownTry(tx *command.Tx, args [][]byte) resp.Reply {
	reply := resp.OK
	for _, line := range args[1:] {
		switch words := strings.Fields(string(line)); {
		case len(words) == 0 || words[0] == "FAIL":
			return resp.NewError("ERR it fails")
		case words[0] == "PANIC":
			panic("on purpose")
		default:
			reply = ownCall(tx, words...)
		}
	}
	if rand.New(rand.NewPCG(tx.Rand(), 0)).IntN(4) == 0 {
		return resp.NewError("ERR it fails by chance")
	}
	return reply
}

func ownCall(tx *command.Tx, words ...string) resp.Reply {
	reply, err := tx.Call(bytesOf(words))
	if err != nil {
		panic(err)
	}
	return reply
}
