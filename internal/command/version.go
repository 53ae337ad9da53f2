package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// versionCommands are the commands that nodes log about the cluster version.
var versionCommands = []Spec{
	{
		Name:     "SETVERSION",
		Arity:    2,
		Flags:    Write | Internal | WhileFollowing,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Makes all nodes execute what follows as this cluster version demands.",
		Run:      cmdSetVersion,
	},
	{
		Name:     setUnitMB,
		Arity:    2,
		Flags:    Write | Internal | WhileFollowing,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Sets how many megabytes a call or a transaction may change.",
		Run:      cmdSetUnitMB,
	},
	{
		Name:     "NODE|SUCCEED",
		Arity:    1,
		Flags:    Write | Internal | WhileFollowing,
		Version:  gate.ClockVersions,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Notes that the cluster was restored, if its state does not say so.",
		Run:      cmdSucceed,
	},
}

// SetVersionCall returns the call that raises the cluster version in the state. All members must know it.
func SetVersionCall(version uint32) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("SETVERSION"), resp.Decimal(int64(version))}}
}

func cmdSetVersion(tx *fsm.Txn, args [][]byte) resp.Reply {
	version, ok := parseInt(args[1])
	if !ok || version < gate.First || version > versionLimit {
		return errNotInteger
	}
	tx.SetVersion(uint32(version))
	return resp.OK
}

// SucceedCall returns the call that a restored or recovered cluster logs first: see fsm.Txn.Succeed.
func SucceedCall() fsm.Call { return fsm.Call{Args: [][]byte{[]byte("NODE|SUCCEED")}} }

func cmdSucceed(tx *fsm.Txn, _ [][]byte) resp.Reply {
	tx.Succeed()
	return resp.OK
}

func cmdSetUnitMB(tx *fsm.Txn, args [][]byte) resp.Reply {
	n, ok := parseInt(args[1])
	if !ok || n < 0 || n > 1<<20 {
		return errNotInteger
	}
	s := tx.Settings()
	s.UnitMB = uint32(n)
	tx.SetSettings(s)
	return resp.OK
}

// versionLimit is an upper bound on all future cluster versions.
const versionLimit = 1 << 16
