package router

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

func words(line string) [][]byte { return bytes.Fields([]byte(line)) }

func newTable(t *testing.T) *command.Table {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// atOwnShard has the commands of the keyspace without keys that the node's own shard executes alone, by the reason.
var atOwnShard = map[string][]string{
	"all shards have the same libraries":       {"FUNCTION LIST", "FUNCTION DUMP"},
	"the home changes the users of all shards": {"ACL SETUSER", "ACL DELUSER"},
	"all shards have the same users":           {"ACL DRYRUN", "ACL GETUSER", "ACL LIST", "ACL USERS"},
	"it is refused without a placement":        {"SWAPDB", "FT.CREATE"},
	"no shard has a search index without a placement": {"FT.AGGREGATE", "FT.ALIASADD", "FT.ALIASDEL", "FT.ALIASUPDATE", "FT.ALTER",
		"FT.DROP", "FT.DROPINDEX", "FT.EXPLAIN", "FT.EXPLAINCLI", "FT.SYNADD", "FT.SYNDUMP", "FT.SYNUPDATE",
		"FT.HYBRID", "FT.INFO", "FT.PROFILE", "FT.SEARCH", "FT.TAGVALS", "FT._LIST"},
}

// handledWithKeys has the commands with keys that the server executes itself, and how each reaches its shard.
var handledWithKeys = map[string]string{
	"WATCH": "Client.Watch", "MIGRATE": "Client.Forward", "SPUBLISH": "Client.Forward",
	"SSUBSCRIBE": "subscriptions are made at all shards", "SUNSUBSCRIBE": "subscriptions are made at all shards",
}

// A new command without keys would be executed by one shard alone, unless somebody decides otherwise.
func TestEveryCommandHasAScope(t *testing.T) {
	stated := map[string]bool{}
	for _, names := range atOwnShard {
		for _, name := range names {
			stated[name] = true
		}
	}
	for name, p := range commands {
		stated[name] = p.merge != nil
	}
	for name := range handledWithKeys {
		stated[name] = true
	}
	var specs []*command.Spec
	for _, spec := range newTable(t).All() {
		if spec.Sub == nil {
			specs = append(specs, spec)
		}
		for i := range spec.Sub {
			specs = append(specs, &spec.Sub[i])
		}
	}
	for _, spec := range specs {
		keyed := len(spec.Keys) > 0 || spec.KeysOf != nil
		needed := keyed == (spec.Run == nil) && spec.Name != "SCAN" && !strings.HasSuffix(spec.Name, " HELP")
		if needed != stated[spec.Name] {
			t.Errorf("%s: needs a stated scope: %v; has one: %v", spec.Name, needed, stated[spec.Name])
		}
		delete(stated, spec.Name)
	}
	for name := range stated {
		t.Errorf("%s is no command", name)
	}
}

func TestScope(t *testing.T) {
	table := newTable(t)
	for want, lines := range map[Scope][]string{
		Anywhere:  {"EVAL x 0", "FUNCTION LIST", "ZUNION many a b"},
		BySlot:    {"GET a", "MSET {a}1 x {a}2 y", "ONCE s 1 0 INCR a", "XREAD STREAMS a 0", "OBJECT ENCODING a"},
		CrossSlot: {"MGET a b", "EVAL x 2 a b", "ONCE s 1 0 DEL a b", "SORT a STORE b"},
		AllShards: {"DBSIZE", "script load x", "ONCE s 1 0 FLUSHALL"},
		ByCursor:  {"SCAN 0"},
		AtHome:    {"ONCE s 1 0 EVAL x 0"},
	} {
		for _, line := range lines {
			if got, _ := (Call{Spec: table.Find(words(line)), Args: words(line)}).Scope(nil); got != want {
				t.Errorf("%s: scope %d, want %d", line, got, want)
			}
		}
	}
}

func TestScopeWithHomeKeys(t *testing.T) {
	table, p := newTable(t), &slots.Placement{Prefixes: words("c:")}
	for line, want := range map[string][2]bool{ // in the databases 0 and 1
		"MGET a b":        {true, true},
		"GET c:a":         {false, true},
		"MGET a c:a":      {false, true},
		"EVAL x 0":        {true, true},
		"FT._LIST":        {true, true},
		"FT.SUGLEN c:a":   {false, true},
		"DBSIZE":          {false, true},
		"KEYS c*":         {false, true},
		"SCAN 0 MATCH q*": {true, true},
		"FLUSHALL":        {false, false},
		"SPUBLISH a b":    {false, false},
	} {
		for db := range want {
			scope, slot := Call{Spec: table.Find(words(line)), Args: words(line), DB: db}.Scope(p)
			if got := scope == BySlot && slot == slots.Home; got != want[db] {
				t.Errorf("%s in database %d goes to the home: %v", line, db, got)
			}
		}
	}
}

func TestBatchEndsAfterASlotThatMayLeave(t *testing.T) {
	v := viewOf(1, 100)
	v.Map.Move = moveOf(1, 2, 50, 59)
	for _, c := range []struct {
		slots []uint16
		want  int
	}{{[]uint16{1, 2, 3}, 3}, {[]uint16{1, 50, 50, 51}, 3}, {[]uint16{50, 1}, 1}, {[]uint16{1, 200, 1}, 2}} {
		b := Batch{View: v}
		got := slices.IndexFunc(c.slots, func(slot uint16) bool { return !b.Add(BySlot, slot) })
		if got < 0 {
			got = len(c.slots)
		}
		if got != c.want {
			t.Errorf("%v: %d calls share a request, want %d", c.slots, got, c.want)
		}
	}
}

func TestOwnWritesMayLoseTheirReply(t *testing.T) {
	run := func(*command.Tx, [][]byte) resp.Reply { return resp.OK }
	table, err := command.NewTable(
		command.Spec{Name: "TAKE", Arity: 1, Flags: command.Write, Category: command.CategoryGeneric, Func: run},
		command.Spec{Name: "LOOK", Arity: 1, Flags: command.ReadOnly, Func: run})
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]bool{"TAKE": true, "LOOK": false, "DEL k": false} {
		args := words(line)
		if got := mayLose([]Call{{Spec: table.Find(args), Args: args}}); got != want {
			t.Errorf("%s: %v, want %v", line, got, want)
		}
	}
}
