//go:build nextversion

package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// A build with the tag nextversion has one command of a future cluster version, so that test/suites/releases can try an
// upgrade to it.
func init() {
	stringCommands = append(stringCommands, Spec{
		Name:     "NEXTSET",
		Arity:    3,
		Flags:    Write,
		Category: CategoryString,
		Keys:     Keys{{First: 1, Step: 1}},
		Since:    "next",
		Summary:  "Sets a key, in the next version.",
		Version:  gate.Next + 1,
		Run:      nextSet,
	})
}

func nextSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	putString(tx, args[1], args[2], 0)
	return resp.OK
}
