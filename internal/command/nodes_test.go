package command

import (
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// nodes are the state machines of a cluster: that of the node which clients ask, and that of another one.
type nodes struct {
	t     *testing.T
	asked *machine
	other *machine
}

// newNodes returns nodes at the newest cluster version, whose applications have different commands.
func newNodes(t *testing.T, version uint32, asked, other []Spec) *nodes {
	n := &nodes{t: t, asked: newFirstMachine(t, asked...), other: newFirstMachine(t, other...)}
	if version > 1 {
		n.do(&fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{SetVersionCall(version)}})
	}
	return n
}

// write applies an entry with these calls. The other node gets what is in the log.
func (n *nodes) write(calls ...[]string) []resp.Reply {
	n.t.Helper()
	req := &fsm.Request{Users: fsm.Unchecked}
	for _, words := range calls {
		args := bytesOf(words...)
		req.Calls = append(req.Calls, n.asked.table.Find(args).CallOf(0, args))
	}
	return n.do(req)
}

// do applies an entry with a request, and compares the states.
func (n *nodes) do(req *fsm.Request) []resp.Reply {
	n.t.Helper()
	m, payload := n.asked, fsm.AppendRequest(nil, req)
	if req.Atomic && m.fsm.Version() >= 2 {
		payload = transactionPayload(req)
	}
	m.index++
	entry := fsm.Entry{Position: fsm.Position{Index: m.index, Term: 1}, Time: m.now, Seed: m.index,
		Batches: []fsm.Batch{{Payload: payload, Local: req}}}
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		n.t.Fatal(err)
	}
	entry.Batches = []fsm.Batch{{Payload: entry.Batches[0].Payload}}
	if err := n.other.fsm.Apply([]fsm.Entry{entry}); err != nil {
		n.t.Fatal(err)
	}
	asked, _ := m.fsm.Hash(m.index)
	if other, _ := n.other.fsm.Hash(m.index); asked != other {
		n.t.Errorf("the states differ after %q", req.Calls[0].Args)
	}
	return req.Replies
}

// TestFirstUserInTransaction changes the rights of the caller inside a transaction, in a cluster without users.
func TestFirstUserInTransaction(t *testing.T) {
	n := newNodes(t, 1, nil, nil)
	replies := n.do(&fsm.Request{Atomic: true, Caller: "default", Calls: []fsm.Call{
		{Args: bytesOf("ACL", "SETUSER", "default", "-set")}, {Args: bytesOf("SET", "k", "v")}}})
	n.asked.expectText("a call that is not allowed any more", replies[1].Text[:6], "NOPERM")
}

// TestBudgetOfScriptThatCounts lets only one node find out when the first key expires, as a leader does. Without the
// cost of looking for expired keys, the script would end within its budget there.
func TestBudgetOfScriptThatCounts(t *testing.T) {
	n := newNodes(t, 2, nil, nil)
	n.write([]string{"SET", "later", "v", "EX", "10000"}, []string{"SET", "soon", "v", "PX", "5"})
	n.asked.now += 10
	for n.asked.fsm.ExpireDue(n.asked.now) {
		n.write([]string{"SWEEPEXPIRED", "100"})
	}
	replies := n.write([]string{"EVAL", "for i = 1, 20000 do redis.call('incr', 'n') redis.call('dbsize') end", "0"})
	if !replies[0].IsError() {
		t.Errorf("a script that counts too often answered %q", encoded(replies[0]))
	}
}

// TestNewerCommandsAreUnknown upgrades one of two nodes, of the application or of its build. Until the cluster has the
// new version, everything in the log has to find the same commands on both.
func TestNewerCommandsAreUnknown(t *testing.T) {
	fn := func(*Tx, [][]byte) resp.Reply { return resp.OK }
	own := Spec{Name: "OWN.ALL", Arity: -2, Sub: []Spec{{Name: "OWN.ALL OLD", Arity: 2, Flags: Write, Func: fn}}}
	older := []Spec{own}
	own.Sub = append(slices.Clone(own.Sub), Spec{Name: "OWN.ALL LATER", Arity: 2, Flags: Write, Added: 1, Func: fn})
	newer := []Spec{own, {Name: "OWN.NEW", Arity: 2, Flags: Write, Keys: oneKey(KeyRW | KeyUpdate), Added: 1, Func: fn},
		{Name: "OWN.NEXT", Arity: 1, Flags: Write, Version: 3, Func: fn}}
	n := newNodes(t, 2, newer, older)
	unknown := "redis.call('set', 'text', tostring(%s)) return redis.call('get', 'text')"
	for what, script := range map[string]string{
		"a call":          "redis.pcall('own.new', 'k').err",
		"a later build":   "redis.pcall('own.next').err",
		"a subcommand":    "redis.pcall('own.all', 'later').err",
		"acl_check_cmd":   "select(2, pcall(redis.acl_check_cmd, 'own.new', 'k'))",
		"COMMAND COUNT":   "redis.call('command', 'count')",
		"COMMAND LIST":    "#redis.call('command', 'list', 'filterby', 'aclcat', 'write')",
		"COMMAND INFO":    "#redis.call('command', 'info', 'own.all')[1][10]",
		"COMMAND GETKEYS": "redis.pcall('command', 'getkeys', 'own.new', 'k').err",
	} {
		if reply := n.write([]string{"EVAL", strings.Replace(unknown, "%s", script, 1), "0"})[0]; reply.IsError() {
			t.Errorf("%s: %s", what, reply.Text)
		}
	}
	n.write([]string{"ACL", "SETUSER", "bob", "+own.new"})
	n.write([]string{"ACL", "SETUSER", "bob", "on", "nopass", "+@write", "-own.all|later"})
	n.write([]string{"SESSION", "OPEN", "s"})
	n.write([]string{"ONCE", "s", "1", "0", "EVAL", "return redis.call('own.new', 'k')", "0"})
	if reply := n.write([]string{"EVAL", "return redis.call('own.all', 'old')", "0"})[0]; reply.IsError() {
		t.Errorf("a command that both have: %s", reply.Text)
	}
}

// TestNewerOptionsAreUnknown calls a command with an option that came with a later version than the command.
func TestNewerOptionsAreUnknown(t *testing.T) {
	versionOf := func(args [][]byte) uint32 { return map[bool]uint32{true: 3}[len(args) > 1] }
	m := newFirstMachine(t, Spec{Name: "OWN.PUT", Arity: -1, Flags: Write, VersionOf: versionOf,
		Func: func(*Tx, [][]byte) resp.Reply { return resp.OK }})
	m.expect("OWN.PUT", "+OK", "OWN.PUT NEW", "-ERR syntax error", "SETVERSION 3", "+OK", "OWN.PUT NEW", "+OK")
}

// TestUseOfKeysIsNoState asks scripts and commands that write for what each node knows by itself.
func TestUseOfKeysIsNoState(t *testing.T) {
	n := newNodes(t, 1, ownCommands(), ownCommands())
	n.write([]string{"SET", "k", "v"})
	n.asked.fsm.SetClock(1)
	n.asked.fsm.SetClock(100_000)
	for _, call := range [][]string{
		{"EVAL", "return redis.call('set', 'x', redis.call('object', 'idletime', 'k'))", "0"},
		{"OWN.TRY", "OBJECT IDLETIME k"},
	} {
		n.write(call)
	}
	reply := n.write([]string{"EVAL", "redis.call('incr', 'n') return redis.call('object', 'idletime', 'k')", "0"})[0]
	if !strings.HasPrefix(reply.Text, "ERR Each node has its own idle times") {
		t.Errorf("a script that writes gets %q", encoded(reply))
	}
	if reply := n.asked.read("EVAL", "return redis.call('object', 'idletime', 'k')", "0"); reply.Int < 99 {
		t.Errorf("a script that reads gets %q", encoded(reply))
	}
}

// TestDescriptionsOfFirstVersion: scripts can store what COMMAND returns, also while nodes of the first release execute
// the same log. The sums are those of that release. A change of a command's description needs a version.
func TestDescriptionsOfFirstVersion(t *testing.T) {
	m := newFirstMachine(t)
	for call, want := range map[string]string{
		"'command'":          "eff46e38e2929a1735e1bb74335d89c4ea17ea43",
		"'command', 'count'": "d1c879f9a5f161de4aaa887f5d6791cc137fc1bf",
		"'command', 'docs'":  "8ca6f42bd8e7844c20f62c1ffcb9db5ff899ed15",
		"'command', 'list'":  "2de231ef1af18b682bcec20c131c6832f2330a23",
	} {
		script := "return redis.sha1hex(cmsgpack.pack(redis.call(" + call + ")))"
		m.expectText(call, encoded(m.write("EVAL", script, "0")), "$40\r\n"+want+"\r\n")
	}
	m.write("SETVERSION", "2")
	m.expectText("texts", m.write("EVAL", "return redis.call('command', 'docs', 'get')", "0").Text[:13],
		"ERR The texts")
}

// TestStringsThatOneNodeHasInTheEngine: a node that has a long string in the engine alone does not load it as a whole.
// Scripts and transactions must get the same as on a node that still has it in memory.
func TestStringsThatOneNodeHasInTheEngine(t *testing.T) {
	n := newNodes(t, 2, nil, nil)
	n.write([]string{"SET", "k", strings.Repeat("t", 2<<20)}, []string{
		"SETRANGE", "c", "0", strings.Repeat("c", 1<<20),
	})
	if err := n.asked.fsm.Flush(); err != nil {
		t.Fatal(err)
	}
	n.write([]string{"EVAL", "return redis.call('set', 'u', redis.call('memory', 'usage', 'k'))", "0"})
	// What scripts read is not a part of the replies that a transaction may hold in memory.
	n.do(&fsm.Request{Users: fsm.Unchecked, Atomic: true, Calls: []fsm.Call{
		{Args: bytesOf("EVAL", "for i = 1, 64 do redis.call('get', 'k') end", "0")},
		{Args: bytesOf("SET", "c", "v", "GET")}}})
}

// TestStringsAboveTheDefaultLimit: with a higher proto-max-bulk-len, SET stores strings that commands could not build.
// All nodes have to read them, also one that has them in the engine alone.
func TestStringsAboveTheDefaultLimit(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	n := newNodes(t, 2, nil, nil)
	n.write([]string{"SET", "k", strings.Repeat("t", MaxStringBytes+1)})
	if err := n.asked.fsm.Flush(); err != nil {
		t.Fatal(err)
	}
	n.write([]string{"EVAL", "return redis.call('set', 'n', #(redis.pcall('get', 'k').err or 'none'))", "0"})
	if reply := n.write([]string{"SET", "k", "v", "IFNE", "other"})[0]; reply.IsError() {
		t.Error(reply.Text)
	}
}

// TestCallsCostAlike: scripts pay for their commands, so a command must cost the same on a node that has all values in
// memory and on one that has them in the engine alone.
func TestCallsCostAlike(t *testing.T) {
	var inMemory, inEngine *machine
	cost := Spec{Name: "OWN.COST", Arity: -2, Flags: Write, Run: func(tx *fsm.Txn, args [][]byte) resp.Reply {
		before := tx.Cost()
		inMemory.table.Find(args[1:]).Run(tx, args[1:])
		return resp.NewInt(tx.Cost() - before)
	}}
	inMemory, inEngine = newFirstMachine(t, cost), newFirstMachine(t, cost)
	for _, m := range []*machine{inMemory, inEngine} {
		m.expect("SETVERSION 2", "+OK")
		storeSources(func(args ...string) { m.write(args...) })
	}
	reads := []string{
		"GET text", "MGET text bits", "GETRANGE text 9 99999", "STRLEN text", "DIGEST text", "LCS text short",
		"BITCOUNT text",
		"BITPOS text 0", "BITFIELD text GET u8 #5", "GETBIT text 77", "DUMP text", "MEMORY USAGE text",
		"SORT ints BY nosort GET text* GET tex*",
		"HGETALL hash", "SMEMBERS s1", "ZRANGE zset 0 -1", "LRANGE list 0 -1", "XRANGE stream - +", "SET text v IFEQ x",
		"GETEX text PERSIST",
	}
	for _, line := range append(reads, draftedCalls...) {
		if err := inEngine.fsm.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, want := inEngine.do("OWN.COST "+line), inMemory.do("OWN.COST "+line); got != want {
			t.Errorf("%s costs %q with all values in the engine, %q in memory", line, got, want)
		}
	}
}

func transactionPayload(req *fsm.Request) []byte {
	head, rest := fsm.SplitRequest(nil, req, true)
	return append(head, slices.Concat(rest...)...)
}
