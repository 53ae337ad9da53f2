package command

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// ownCommands are custom commands.
func ownCommands() []Spec {
	one := oneKey(KeyRW | KeyUpdate)
	return []Spec{
		// calls, each an argument; the last words are FAIL, PANIC or KEEP
		{Name: "OWN.TRY", Arity: -2, Flags: Write, Func: tryAll},
		{Name: "OWN.PUT", Arity: 3, Flags: Write | DenyOOM, Keys: one, Summary: "Puts.",
			Func: func(tx *Tx, args [][]byte) resp.Reply {
				return call(tx, "SET", args[1], args[2])
			}},
		{Name: "OWN.LOOK", Arity: 2, Flags: ReadOnly, Keys: oneKey(KeyRO | KeyAccess),
			Func: func(tx *Tx, args [][]byte) resp.Reply {
				return resp.ArrayOf(call(tx, "GET", args[1]), call(tx, "DEL", args[1]), resp.NewInt(tx.Now()),
					resp.NewInt(int64(tx.DB())),
					resp.NewInt(map[bool]int64{true: 1}[tx.Writes()]))
			}},
		{Name: "OWN.LOOP", Arity: 1, Flags: Write, Func: func(tx *Tx, _ [][]byte) resp.Reply {
			return call(tx, "OWN.LOOP")
		}},
		{Name: "OWN.NEW", Arity: 2, Flags: Write, Keys: one, Added: 2, Func: func(tx *Tx, args [][]byte) resp.Reply {
			return call(tx, "INCR", args[1])
		}},
		{Name: "OWN.RAW", Arity: 2, Flags: Write, Keys: one, Run: func(tx *fsm.Txn, args [][]byte) resp.Reply {
			tx.Put(args[1], fsm.Row{Kind: fsm.String, Value: []byte("x")})
			return errSyntax
		}},
	}
}

// call executes a command in a transaction that has not ended.
func call(tx *Tx, name string, args ...[]byte) resp.Reply {
	reply, err := tx.Call(append([][]byte{[]byte(name)}, args...))
	if err != nil {
		panic(err)
	}
	return reply
}

// tryAll executes each argument as a call.
func tryAll(tx *Tx, args [][]byte) resp.Reply {
	for _, line := range args[1:] {
		words := strings.Fields(string(line))
		switch words[0] {
		case "FAIL":
			return resp.NewError("REFUSED on purpose")
		case "PANIC":
			panic("on purpose")
		}
		rest := make([][]byte, 0, len(words))
		for _, w := range words[1:] {
			rest = append(rest, []byte(w))
		}
		call(tx, words[0], rest...)
	}
	return resp.NewBulkString("kept")
}

// randomLine returns a random command on one of a few keys. It may create a large collection.
func randomLine(r *rand.Rand) string {
	key, n := fmt.Sprint("k", r.IntN(6)), r.IntN(400)
	switch r.IntN(16) {
	case 0:
		return fmt.Sprintf("SET %s %d", key, n)
	case 1:
		return fmt.Sprintf("SET %s %d PX %d", key, n, 1+n)
	case 2:
		return "DEL " + key
	case 3:
		return fmt.Sprintf("RENAME %s k%d", key, r.IntN(6))
	case 4:
		return fmt.Sprintf("COPY %s k%d REPLACE", key, r.IntN(6))
	case 5:
		return fmt.Sprintf("EXPIRE %s %d", key, 1+n)
	case 6:
		return fmt.Sprintf("LPOP %s %d", key, 1+n)
	case 7:
		return fmt.Sprintf("SREM %s %d %d", key, n, n+1)
	case 8:
		return [...]string{"FLUSHDB", "SWAPDB 0 1", "CONFIG GET x", "NONE"}[r.IntN(4)]
	case 9:
		return fmt.Sprintf("ZADD %s %d %d", key, n, n)
	}
	verb := [...]string{"SADD", "RPUSH", "HSET", "ZADD"}[r.IntN(4)]
	line := verb + " " + key
	for i := range n {
		switch verb {
		case "SADD", "RPUSH":
			line += fmt.Sprintf(" %d%s", i, strings.Repeat("x", 40))
		default:
			line += fmt.Sprintf(" %d %d", i, i)
		}
	}
	return line
}

// Calls that fail after they have written must leave nothing behind, also inside successful ones: the state is the same
// as without them.
func TestAttemptsLeaveNothing(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 1))
		with, without := newMachine(t, ownCommands()...), newMachine(t, ownCommands()...)
		for range 40 {
			var tried, plain []fsm.Call
			add := func(calls *[]fsm.Call, words ...string) {
				c := fsm.Call{}
				for _, w := range words {
					c.Args = append(c.Args, []byte(w))
				}
				*calls = append(*calls, c)
			}
			for range 1 + r.IntN(4) {
				vain := []string{"OWN.TRY"}
				for range r.IntN(5) {
					vain = append(vain, randomLine(r))
				}
				add(&tried, append(vain, [...]string{"FAIL", "PANIC"}[r.IntN(2)])...)
				kept := []string{randomLine(r), randomLine(r)}
				add(&plain, "OWN.TRY", kept[0], kept[1])
				add(&tried, "OWN.TRY", kept[0], "OWN.RAW k1", kept[1])
				add(&tried, "OWN.RAW", "k2")
			}
			with.calls(tried)
			without.calls(plain)
			if a, b := with.digest(), without.digest(); a != b {
				t.Fatalf("seed %d: what was undone has left something behind after %v", seed, tried)
			}
		}
	}
}

// calls executes calls in one entry that another node has proposed.
func (m *machine) calls(calls []fsm.Call) {
	m.t.Helper()
	m.index++
	m.now++
	entry := fsm.Entry{Position: fsm.Position{Index: m.index, Term: 1}, Time: m.now, Seed: m.index,
		Batches: []fsm.Batch{{Payload: fsm.AppendCalls(nil, calls)}}}
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		m.t.Fatal(err)
	}
}

// TestArgumentsOfOwnCommands: an application that changes the arguments of its command does not change the log.
func TestArgumentsOfOwnCommands(t *testing.T) {
	m := newMachine(t, Spec{Name: "OWN.SHOUT", Arity: 2, Flags: Write, Func: func(_ *Tx, args [][]byte) resp.Reply {
		args[1][0] = 'X'
		return resp.NewBulk(args[1])
	}})
	payload := fsm.AppendCalls(nil, []fsm.Call{{Args: words("OWN.SHOUT x")}})
	before := string(payload)
	m.index++
	entry := fsm.Entry{
		Position: fsm.Position{Index: m.index, Term: 1},
		Time:     m.now,
		Batches:  []fsm.Batch{{Payload: payload}},
	}
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil || string(payload) != before {
		t.Errorf("%q has become %q, %v", before, payload, err)
	}
}

func TestCustomCommands(t *testing.T) {
	m := newMachine(t, ownCommands()...)
	var observed []string
	m.table.OnPanic(func(command string, value any, stack []byte) {
		observed = append(observed, fmt.Sprint(command, " ", value, " ", strings.Contains(string(stack), "tryAll")))
	})
	m.expect(
		"OWN.PUT a 1", "+OK",
		"GET a", "$1\r\n1",
		"OWN.LOOK a",
		"*5\r\n$1\r\n1\r\n-ERR a command that only reads can't call one that writes\r\n:1700000000000\r\n:0\r\n:0",
		"OWN.TRY FAIL", "-REFUSED on purpose",
		"OWN.TRY PANIC", "-ERR internal error: 'own.try' panicked, and has written nothing",
		"OWN.LOOP", "-ERR commands call each other without end",
		"OWN.RAW b", "-ERR syntax error",
		"EXISTS b", ":0",
		"OWN.NEW n", "-ERR 'own.new' is refused until every node of the cluster runs a build that knows it",
		"SETCOMMANDS 2", "+OK",
		"OWN.NEW n", ":1",
		"ONCE s 1 0 OWN.NEW n",
		"-NOSESSION There is no such session: it was never opened, was closed, or has expired; nothing was executed",
	)
	if fmt.Sprint(observed) != "[the program's command OWN.TRY on purpose true]" {
		t.Errorf("reported panics: %q", observed)
	}
	got, err := m.try([][]byte{
		[]byte("EVAL"), []byte("redis.call('own.put', KEYS[1], 'lua') return redis.call('own.new', 'n')"),
		[]byte("1"), []byte("a"),
	})
	if err != nil || got.Int != 2 || m.do("GET a") != "$3\r\nlua\r\n" {
		t.Errorf("from a script: %+v, %v", got, err)
	}
	if got := m.table.CommandReply(words("COMMAND GETKEYS OWN.PUT key value")); string(got.Append(nil,
		2)) != "*1\r\n$3\r\nkey\r\n" {
		t.Errorf("COMMAND GETKEYS: %q", got.Append(nil, 2))
	}
	docs := string(m.docs("OWN.PUT"))
	if !strings.Contains(docs, "custom") || !strings.Contains(docs, "Puts.") {
		t.Errorf("COMMAND DOCS: %q", docs)
	}
}

func (m *machine) docs(name string) []byte {
	reply := m.table.CommandReply([][]byte{[]byte("COMMAND"), []byte("DOCS"), []byte(name)})
	return reply.Append(nil, 3)
}

// TestPanicsOfBuiltInCommandsAreUndone checks that a mistake in a command is an error, wherever it is called.
func TestPanicsOfBuiltInCommandsAreUndone(t *testing.T) {
	m := newFirstMachine(t, ownCommands()...)
	m.do(fmt.Sprint("SETVERSION ", gate.Next))
	m.do("SETCOMMANDS 2")
	m.table.Lookup([]byte("set")).Run = func(*fsm.Txn, [][]byte) resp.Reply { panic("a mistake of ours") }
	for _, call := range [][]string{
		{"SET", "a", "1"},
		{"OWN.PUT", "a", "1"},
		{"EVAL", "redis.call('append', 'b', 1) redis.pcall('set', 'a', 1) return 1", "0"},
	} {
		reply, err := m.try(bytesOf(call...))
		if err != nil || !strings.HasPrefix(reply.Text, "ERR internal error: this call has failed on all nodes") {
			t.Errorf("%q: got %q, %v", call, reply.Text, err)
		}
	}
	m.expect("DBSIZE", ":0")
}

func TestCustomSpecsAreChecked(t *testing.T) {
	fn := func(*Tx, [][]byte) resp.Reply { return resp.Reply{} }
	for name, spec := range map[string]Spec{
		"taken":       {Name: "SET", Arity: 1, Flags: Write, Func: fn},
		"space":       {Name: "A B", Arity: 1, Flags: Write, Func: fn},
		"no function": {Name: "X", Arity: 1, Flags: Write},
		"no flag":     {Name: "X", Arity: 1, Func: fn},
		"internal":    {Name: "X", Arity: 1, Flags: Write | Internal, Func: fn},
		"far too new": {Name: "X", Arity: 1, Flags: Write, Func: fn, Added: addedMax + 1},
		"two functions": {Name: "X", Arity: 1, Flags: Write, Func: fn,
			Run: func(*fsm.Txn, [][]byte) resp.Reply { return resp.OK }},
	} {
		if _, err := NewTable(spec); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestFingerprints(t *testing.T) {
	print := func(name string, version uint32, specs ...Spec) string {
		t.Helper()
		table, err := NewTable(specs...)
		if err != nil {
			t.Fatal(err)
		}
		return table.Fingerprint(name, version)
	}
	fn := func(*Tx, [][]byte) resp.Reply { return resp.Reply{} }
	spec := Spec{Name: "X", Arity: 2, Flags: Write, Keys: oneKey(KeyRW), Func: fn}
	later := Spec{Name: "Y", Arity: 1, Flags: Write, Func: fn, Added: 1}
	want := print("", 0, spec)
	if print("", 0, later, spec) != want || print("", 1, spec) != want {
		t.Error("a later command changes the fingerprint of an earlier version")
	}
	arity := spec
	flags := spec
	keys := spec
	arity.Arity = 3
	flags.Flags = Write | Fast
	keys.Keys = oneKey(KeyRO)
	for what, other := range map[string]string{
		"nothing": print("", 0), "name": print("v2", 0, spec), "arity": print("", 0, arity),
		"flags": print("", 0, flags), "keys": print("", 0, keys), "later": print("", 1, spec, later),
	} {
		if other == want {
			t.Errorf("%s: the same fingerprint", what)
		}
	}
}

func TestLimitOfMessagesIsNoPanicOfTheProgram(t *testing.T) {
	for name, send := range map[string]func(*Tx, string, string){"Publish": (*Tx).Publish, "Notify": (*Tx).Notify} {
		flood := Spec{Name: "OWN.FLOOD", Arity: 1, Flags: Write, Func: func(tx *Tx, _ [][]byte) resp.Reply {
			send(tx, "name", strings.Repeat("m", 2<<20))
			return resp.OK
		}}
		m := newMachineWith(t, fsm.Options{Version: gate.BoundedMessages, Halvings: 7}, flood)
		m.table.OnPanic(func(who string, _ any, _ []byte) { t.Errorf("%s: %s has panicked", name, who) })
		m.expect("SETCONFIG ALWAYS notify-keyspace-events KEd", "+OK")
		got := m.do("OWN.FLOOD")
		if !strings.HasPrefix(got, "-ERR this would publish more") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
