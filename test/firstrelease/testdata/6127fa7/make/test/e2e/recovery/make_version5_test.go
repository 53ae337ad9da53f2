package recovery_test

import (
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// fillVersion5 starts the replication stream, and stores rules and a library that need cluster version 5.
func fillVersion5(t *testing.T, addr string) {
	const library = "#!lua name=valkey\nserver.register_function('name', function() return server.SERVER_NAME end)"
	harness.DoAll(t, harness.Dial(t, addr), append([][]string{{"FUNCTION", "LOAD", library}}, callsOf(
		"ACL SETUSER observer on >secret +hotkeys +client|capa +script|show",
		"CONFIG SET replicate-for valkey-9+modules",
		"HSETEX conditional NX FIELDS 1 f v")...)...)
}

// askVersion5 records reads of what fillVersion5 has made.
func askVersion5(t *testing.T, addr string) []recordedCall {
	return recordCalls(&nodetest.Process{T: t, Addr: addr},
		callsOf("ACL GETUSER observer", "CONFIG GET replicate-for", "HGETALL conditional"))
}
