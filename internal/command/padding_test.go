package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Short calls must not make one log entry exhaust the memory of the nodes.
func TestZerosOfAnEntry(t *testing.T) {
	var m *machine
	m = newFirstMachine(t, Spec{
		Name:     "LATER",
		Arity:    -2,
		Flags:    Write,
		Category: CategoryGeneric,
		Since:    "1.0.0",
		Summary:  "Executes a call after others that have made zeros.",
		Run: func(tx *fsm.Txn, args [][]byte) resp.Reply {
			for tx.Pad(1 << 20) {
			}
			return m.table.Exec(tx, args[1:])
		},
	})
	refused := "-" + errPadding.Text
	m.expect(
		"LATER SETRANGE a 2000000 x", refused,
		"LATER SETBIT a 16000000 1", refused,
		"LATER BITFIELD a SET u8 16000000 1", refused,
		"EXISTS a", ":0",
		"SETRANGE a 2000000 x", ":2000001",
		"LATER SETRANGE a 0 y", ":2000001", // needs no padding
		"LATER SETBIT a 8 1", ":0",
		fmt.Sprint("SETVERSION ", gate.NamedLimits), "+OK",
		"LATER SETRANGE b 2000 x", strings.Replace(refused, ":", " (more than 1 GB):", 1),
	)
}
