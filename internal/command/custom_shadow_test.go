package command

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// counter is a custom command that counts its calls in a key.
func counter(name string, added uint32) Spec {
	return Spec{Name: name, Arity: 2, Flags: Write, Keys: oneKey(KeyRW | KeyUpdate), Added: added,
		Func: func(tx *Tx, args [][]byte) resp.Reply {
			reply, _ := tx.Call([][]byte{[]byte("INCR"), args[1]})
			return reply
		}}
}

// TestProgramShadowsLaterCommands gives a custom command the name of each command that came after the first release. At
// each cluster version it has to do what it does under a name that nobody else has.
func TestProgramShadowsLaterCommands(t *testing.T) {
	const unique = "OWN.UNIQUE"
	transcript := func(name string) (lines []string) {
		m := newFirstMachine(t, counter(name, 0))
		for version := uint32(gate.First); version <= gate.Next; version++ {
			m.calls([]fsm.Call{SetVersionCall(version)})
			for _, call := range [][]string{
				{name, "k"}, {strings.ToLower(name), "k"}, {name},
				{"EVAL", "return redis.call(ARGV[1], 'k')", "0", name},
				{"SESSION", "OPEN", "s"}, {"ONCE", "s", string(resp.Decimal(int64(version))), "0", name, "k"},
				{"EVAL", "return redis.call('command', 'info', ARGV[1])", "0", name},
				{"EVAL", "return redis.call('command', 'getkeys', ARGV[1], 'k')", "0", name},
				{"ACL", "SETUSER", "bob", "reset", "on", "~k", "+" + name}, {"ACL", "DRYRUN", "bob", name, "k"},
				{"ACL", "DRYRUN", "bob", name, "other"},
				{"ACL", "SETUSER", "bob", "-@all", "+@hash", "+@stream", "+@string", "+@admin"},
				{"ACL", "DRYRUN", "bob", name, "k"},
			} {
				lines = append(lines, string(m.write(call...).Append(nil, 3)))
			}
		}
		lines = append(lines, string(m.table.CommandReply(bytesOf("COMMAND", "DOCS", name)).Append(nil, 3)),
			string(resp.Decimal(int64(len(m.table.Prefetches(bytesOf(name, "k")))))))
		namesAndLengths := regexp.MustCompile(`(?i)\$\d+|['\n]` + regexp.QuoteMeta(name) + `['\r]`)
		for i := range lines {
			lines[i] = namesAndLengths.ReplaceAllString(lines[i], "_")
		}
		return lines
	}
	want := transcript(unique)
	if want[0] != ":1\r\n" {
		t.Fatalf("the command answers %q", want[0])
	}
	later := 0
	for _, spec := range newFirstMachine(t).table.All() {
		if spec.Version <= gate.First {
			continue
		}
		later++
		for i, got := range transcript(spec.Name) {
			if got != want[i] {
				t.Errorf("%s: reply %d is %q, want %q", spec.Name, i, got, want[i])
			}
		}
	}
	if later < 20 {
		t.Errorf("only %d commands came later", later)
	}
}

// TestProgramAddsNameOfBuiltIn upgrades one of two nodes to an application with a command whose name the cluster
// already uses.
func TestProgramAddsNameOfBuiltIn(t *testing.T) {
	reading := Spec{
		Name:  "MSETEX",
		Arity: 1,
		Flags: ReadOnly,
		Added: 1,
		Func:  func(*Tx, [][]byte) resp.Reply { return resp.NewInt(7) },
	}
	n := newNodes(t, gate.Next, nil, []Spec{reading})
	call := []string{"MSETEX", "1", "k", "v"}
	if err := n.other.table.CheckWrite(bytesOf(call...)); err != nil {
		t.Errorf("the upgraded node refuses a call of the other one: %v", err)
	}
	for _, reply := range n.write(call, []string{"EVAL", "return redis.call('msetex', 1, 'l', 'w')", "0"}) {
		n.asked.expectText("the built-in command", encoded(reply), ":1\r\n")
	}
	upgraded := newFirstMachine(t, reading)
	upgraded.calls([]fsm.Call{SetVersionCall(gate.Next), SetCommandsCall(1)})
	upgraded.expect("MSETEX", ":7")
}

// TestNamesOfNodesCalls demands that an application cannot have the name of a call that nodes make, unless release
// 870e2c1 has rejected it.
func TestNamesOfNodesCalls(t *testing.T) {
	refused :=
		strings.Fields(`ACTAS ADDTODRAFT CLAIMABLEIN COMMITDRAFT COUNTPROGRAMS EVICT FOLLOWBEGIN FOLLOWCLAIM FOLLOWEND FOLLOWLOAD
		FOLLOWREPORT FOLLOWSTEPS HOLDKEYS LINEUP LOGIN MIGRATEDEL MIGRATEDUMP PEEK REMEMBERSCRIPT SETCOMMANDS SETCONFIG SETPASSWORD SETUNITMB
		SETUSERS SETVERSION SLOTCOUNT SLOTKEYS SWEEPEXPIRED SYNCDUMP TRY WATCHED XREADFROM`)
	for spec := range newFirstMachine(t).table.byName.all {
		if spec.Flags&Internal == 0 {
			continue
		}
		if !slices.Contains(refused, spec.Name) && !strings.HasPrefix(spec.Name, "NODE|") {
			t.Errorf("a program may have a command %s: name this one NODE|%[1]s", spec.Name)
		}
		if _, err := NewTable(counter(spec.Name, 0)); err == nil {
			t.Errorf("a program can replace %s", spec.Name)
		}
	}
}

// TestFingerprintOfRelease pins what nodes of an application compare while it is upgraded from one release of Redoubt
// to the next. It depends on the numbers of the flags and on the fields of KeySpec.
func TestFingerprintOfRelease(t *testing.T) {
	fn := func(*Tx, [][]byte) resp.Reply { return resp.OK }
	table, err := NewTable(
		Spec{Name: "OWN.PUT", Arity: -3, Flags: Write | DenyOOM | NoScript | NoMulti, Func: fn,
			Keys: Keys{{Flags: KeyRW | KeyAccess | KeyUpdate, First: 1, Last: -1, Step: 1}}},
		Spec{Name: "OWN.TREE", Arity: -2, Added: 1, Sub: []Spec{
			{Name: "OWN.TREE GET", Arity: 2, Flags: ReadOnly | Fast, Func: fn},
			{Name: "OWN.TREE WHO", Arity: 2, Flags: AtNode | Admin}}})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := table.Fingerprint("set", 1), "1eab0075ca30e3a3"; got != want {
		t.Errorf("the fingerprint is %s, in release 870e2c1 it was %s", got, want)
	}
}
