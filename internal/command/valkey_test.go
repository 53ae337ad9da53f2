package command

import (
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// The library is compiled before the version rises, and must then behave as on a node that compiles it afterwards.
func TestValkeyAdditionsBeginWithTheirVersion(t *testing.T) {
	const inScript = "EVAL return(redis.pcall(unpack(ARGV))) 0 "
	m := newMachineWith(t, fsm.Options{Version: gate.ValkeyCommands - 1})
	m.expect("SET s foobar", "+OK")
	m.calls([]fsm.Call{{Args: append(words("FUNCTION LOAD"),
		[]byte("#!lua name=l\nredis.register_function('f', function() return server.call('GET', 's') end)"))}})
	m.do("SCRIPT LOAD return(1)")
	cases := []struct{ call, before, after string }{
		{"FCALL f 0", "nonexistent global variable 'server'", "foobar"},
		{"EVAL return(server.call('GET',KEYS[1])) 1 s", "nonexistent global variable 'server'", "foobar"},
		{"EVAL return(type(redis.SERVER_NAME)) 0", "nil", "string"},
		{"EVAL return(type(rawget(getfenv(type),'server'))) 0", "nil", "table"},
		{"SCRIPT SHOW 930269f31393d0be681588b6ab08dccee7d6bb67", "is refused", "return(1)"},
		{inScript + "BITCOUNT s 1", "syntax error", ":22"},
		{inScript + "BITCOUNT missing x", ":0", "not an integer"},
		{inScript + "HSETEX h XX FIELDS 1 f v", "unknown argument: XX", ":0"},
		{inScript + "HSETEX h NX FIELDS 1 f v", "unknown argument: NX", ":1"},
		{inScript + "HSETEX h FIELDS 1 g v NX", "wrong number of arguments", ":0"},
		{inScript + "HSETEX h NX XX FIELDS 1 f v", "unknown argument: NX", "-ERR syntax error\r"},
		{"SCRIPT SHOW x", "is refused", "-NOSCRIPT No matching script.\r"},
		{"ACL SETUSER u +client|capa", "Unknown command", "+OK"},
		{"ACL SETUSER u +script|show", "Unknown command", "+OK"},
	}
	for _, c := range cases {
		if got := m.do(c.call); !strings.Contains(got, c.before) {
			t.Errorf("before the gate, %s: %q, want %q", c.call, got, c.before)
		}
	}
	m.calls([]fsm.Call{SetVersionCall(gate.ValkeyCommands)})
	for _, c := range cases {
		if got := m.do(c.call); !strings.Contains(got, c.after) {
			t.Errorf("%s: %q, want %q", c.call, got, c.after)
		}
	}
}

func TestVersionOfValkeyOptions(t *testing.T) {
	table := newTable(t)
	for call, want := range map[string]uint32{
		"BITCOUNT k 0":                  gate.ValkeyCommands,
		"BITCOUNT k 0 1":                gate.First,
		"HSETEX k EX 1 nx FIELDS 1 f v": gate.ValkeyCommands,
		"HSETEX k FIELDS 1 f v XX":      gate.ValkeyCommands,
		"HSETEX NX FIELDS 1 NX XX":      gate.FieldExpiry,
	} {
		if got := table.Find(words(call)).NeedsVersion(words(call)); got != want {
			t.Errorf("%s needs version %d, want %d", call, got, want)
		}
	}
}
