package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var recoverPopSpec = Spec{
	Name:     "NODE|RECOVER",
	Arity:    2,
	Flags:    Write | Internal | WhileFollowing,
	Version:  gate.RepeatablePops,
	Category: CategoryServer,
	Since:    sinceNextRelease,
	Summary:  "Returns the reply to a routed pop, or ensures that it is never executed.",
	Run:      cmdRecoverPop,
}

// RecoverPopCall returns the call for fsm.RecoverPop. It replies with an array that holds the reply to the
// pop, or is empty if the pop was not executed.
func RecoverPopCall(id fsm.PopID) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte(recoverPopSpec.Name), id.Append(nil)}}
}

func cmdRecoverPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	id := fsm.ParsePopID(args[1])
	if id == nil {
		return errSyntax
	}
	if reply, executed := tx.RecoverPop(id); executed {
		return resp.ArrayOf(reply)
	}
	return resp.ArrayOf()
}

// ReadsValue reports whether a command only reads the values of its keys, with the same result on every node. Such a
// call can be logged like a write, so that its reply is recorded.
func (s *Spec) ReadsValue() bool {
	if s.Flags&(ReadOnly|NoScript|Scan|Internal) != ReadOnly || s.Run == nil {
		return false
	}
	switch s.Category {
	case CategoryString:
		return s.Name == "GET" // the form of MGET's reply depends on which strings a node has cached
	case CategoryHash, CategoryList, CategorySet, CategoryZSet, CategoryStream, CategoryJSON:
		return true
	}
	return s.Category == CategoryGeneric && s.Flags&Fast != 0
}

// CheckLogged is CheckWrite, but also accepts the reads of a routed pop.
func (t *Table) CheckLogged(c fsm.Call) error {
	if c.Pop != nil {
		if spec := t.Find(c.Args); spec != nil && spec.ReadsValue() {
			return nil
		}
	}
	return t.CheckWrite(c.Args)
}
