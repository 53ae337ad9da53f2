package command

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// keySpecs are commands with all kinds of key specs.
var keySpecs = []Spec{
	{Name: "COUNTED", Arity: -4, Keys: Keys{{First: 1, Step: 1}, {First: 3, KeyNum: 2, Step: 1}}},
	{Name: "STORING", Arity: -3, Keys: Keys{{First: 1, Step: 1}, {First: 2, Keyword: "STORE", Step: 1}}},
	{Name: "HALVES", Arity: -3, Keys: Keys{{First: 1, Keyword: "OF", Last: -1, Limit: 2, Step: 1}}},
	{Name: "BACKWARD", Arity: -3, Keys: Keys{{First: -2, Keyword: "OF", Last: -1, Step: 1}}},
	{Name: "HIDDEN", Arity: -2, Keys: Keys{{First: 1, Step: 1}, {Unknown: true}},
		KeysOf: func([][]byte) []Key { return []Key{{Index: 1}, {Index: 2}} }},
	{Name: "OPTIONAL", Arity: -2, Keys: Keys{{First: 1, Step: 1}, {First: 2, Step: 1}, {First: 3, Last: -1, Step: 1}}},
}

func TestCallKeys(t *testing.T) {
	table, err := NewTable(keySpecs...)
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string][]int{
		"GET a": {1}, "MSET a 1 b 2": {1, 3}, "DEL a b c": {1, 2, 3}, "RENAME a b": {1, 2}, "SET a 1 GET": {1},
		"LCS a b LEN": {1, 2}, "OBJECT FREQ a": {2}, "COPY a b REPLACE": {1, 2}, "PING": nil,
		"COUNTED a 2 b c d": {1, 3, 4}, "COUNTED a 1 b": {1, 3}, "COUNTED a 2 b": nil, "COUNTED a 0 b": nil,
		"COUNTED a 9223372036854775807 b": nil, "COUNTED a x b": nil,
		"STORING a b": {1}, "STORING a x store b": {1, 4}, "STORING store a": {1}, "STORING a b STORE": {1},
		"HALVES OF a 1": {2}, "HALVES x OF a b 1 2": {3, 4}, "HALVES OF a b 1": {2}, "HALVES x OF a": nil,
		"HALVES x y":      nil,
		"BACKWARD x OF a": {3}, "BACKWARD x OF a b": {3, 4}, "BACKWARD OF a b": nil, "BACKWARD x y OF": nil,
		"HIDDEN a b": {1, 2}, "OPTIONAL a": {1}, "OPTIONAL a b": {1, 2}, "OPTIONAL a b c d": {1, 2, 3, 4},
		"GEORADIUS a 1 1 1 m STORE b STORE c": {1, 7, 9}, "GEORADIUSBYMEMBER a b 1 m STORE STOREDIST COUNT 1": {1, 6},
		"XREADGROUP COUNT 1 GROUP g streams streams a >": {7}, "XREAD COUNT 1 streams streams a 0 0": {4, 5},
		"SORT a STORE store alpha": {1, 3}, "SORT a STORE b STORE store": {1, 5},
	} {
		args := words(line)
		keys := table.Find(args).CallKeys(args)
		var got []int
		for _, key := range keys {
			got = append(got, key.Index)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v", line, got)
		}
	}
	for line, want := range map[string]bool{
		"MSET {a}1 x {a}2 y": true, "MSET a x b y": false, "COUNTED {a} 2 {a}b {a}c": true, "COUNTED a 1 b": false,
		"STORING a STORE b": false, "HIDDEN a b": false, "HIDDEN {a}1 {a}2": true,
	} {
		args := words(line)
		if _, keyed, same := table.Find(args).CallSlot(args); !keyed || same != want {
			t.Errorf("%s: keyed %v, same slot %v", line, keyed, same)
		}
	}
	args := words("SET a b")
	spec := table.Find(args)
	if n := testing.AllocsPerRun(100, func() { spec.CallSlot(args) }); n != 0 {
		t.Errorf("CallSlot allocates %v times", n)
	}
}

// MIGRATE has no Run, so that test/suites/compat cannot see which keys it uses.
func TestKeysOfMigrate(t *testing.T) {
	options := []string{"COPY", "keys", "KEYS", "AUTH", "auth2", "a", "REPLACE", "keys a b", "@"}
	r := rand.New(rand.NewPCG(1, 1))
	valid := 0
	for range 5000 {
		line := "MIGRATE host port " + []string{"@", "keys"}[r.IntN(2)] + " 0 1"
		for range r.IntN(6) {
			line += " " + options[r.IntN(len(options))]
		}
		args := words(line)
		m, bad := ParseMigrate(args)
		if bad.IsError() {
			continue
		}
		valid++
		var keys [][]byte
		for _, k := range migrateKeys(args) {
			keys = append(keys, args[k.Index])
		}
		if !reflect.DeepEqual(keys, m.Keys) && len(keys)+len(m.Keys) > 0 {
			t.Fatalf("%s: rules check %q, and %q are moved", line, keys, m.Keys)
		}
	}
	if valid < 500 {
		t.Errorf("only %d calls were valid", valid)
	}
}

// Scripts are checked in the log: older nodes have to come to the same results.
func TestKeysInScriptsChangeWithTheVersion(t *testing.T) {
	for _, call := range []string{
		"'PFMERGE','secret'", "'XREADGROUP','COUNT','1','GROUP','g','streams','streams','zz','0'",
		"'GEORADIUS','app:g','1','1','1','m','STORE','app:x','STORE','secret'",
	} {
		m := newFirstMachine(t)
		m.do("ACL SETUSER limited +@all ~app:* ~streams")
		for version, denied := range []bool{false, true} {
			m.caller = ""
			m.do(fmt.Sprintf("SETVERSION %d", version+1))
			m.caller = "limited"
			if got := m.do("EVAL redis.call(" + call + ") 0"); strings.Contains(got,
				"No permissions to access a key") != denied {
				t.Errorf("%s with version %d: %q", call, version+1, got)
			}
		}
	}
}

// TestMissingKeysInVersion1: for the first release, a key that is missing hides the others.
func TestMissingKeysInVersion1(t *testing.T) {
	specs := []Spec{{Name: "FIRST", Arity: -2, Keys: Keys{{First: 1, Step: 1}, {First: 2, Step: 1}}},
		{Name: "LAST", Arity: -2, Keys: Keys{{First: 1, Step: 1}, {Keyword: "OF", First: -1, Last: -1, Step: 1}}}}
	newest, err := NewTable(specs...)
	if err != nil {
		t.Fatal(err)
	}
	old, err := newVersionTable(versions{1, newest.appVersion}, specs, newest.sharedState)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"FIRST a", "LAST a of"} {
		args := words(line)
		if keys, now := old.Find(args).CallKeys(args), newest.Find(args).CallKeys(args); len(keys) != 0 ||
			len(now) != 1 {
			t.Errorf("%s: the keys are %v, and later %v", line, keys, now)
		}
	}
}

func TestMovableKeys(t *testing.T) {
	table, err := NewTable(keySpecs...)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][3]int64{
		"COUNTED": {1, 1, 1}, "STORING": {1, 1, 1}, "HALVES": {}, "HIDDEN": {1, 1, 1},
		"GET": {1, 1, 1}, "MSET": {1, -1, 2}, "RENAME": {1, 2, 1}, "PING": {},
	} {
		spec := table.Lookup([]byte(name))
		got, _ := spec.Keys.legacyRange()
		movable := spec.Run == nil && name != "PING"
		if got != want || (spec.Flags&MovableKeys != 0) != movable {
			t.Errorf("%s: range %v, flags %v", name, got, spec.Flags.Names())
		}
	}
	run := func(*fsm.Txn, [][]byte) resp.Reply { return resp.OK }
	for _, k := range []KeySpec{
		{Unknown: true}, {First: -1, Step: 1}, {First: 1, KeyNum: 1, Step: 1},
		{First: 1, Step: 1, Flags: KeyIncomplete},
	} {
		if _, err := NewTable(Spec{Name: "MINE", Arity: -2, Flags: ReadOnly, Keys: Keys{k}, Run: run}); err == nil {
			t.Errorf("%+v is accepted", k)
		}
	}
}
