package following

import (
	"encoding/json"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// The names of the logged commands.
const (
	BeginCommand  = "FOLLOWBEGIN"
	EndCommand    = "FOLLOWEND"
	ClaimCommand  = "FOLLOWCLAIM"
	ReportCommand = "FOLLOWREPORT"
	LoadCommand   = "FOLLOWLOAD"
	StepsCommand  = "FOLLOWSTEPS"
)

// ErrTurnOver is the reply to a node whose turn has ended.
var ErrTurnOver = resp.NewFailure(resp.CauseTurnOver, "ERR the cluster does not follow by this connection any more")

// BeginCall returns the call that makes the cluster follow a server. The given node gets the first turn. The
// reply is 0 if the cluster already follows this address. A call by a Sentinel only redirects a cluster that follows
// some server and has not halted; otherwise it has no effect and the reply is null.
func BeginCall(addr string, node uint64, bySentinel bool) fsm.Call {
	return newCall(BeginCommand, []byte(addr), formatUint(node), strconv.AppendBool(nil, bySentinel))
}

// ErrSharded is the reply to REPLICAOF in a sharded cluster.
var ErrSharded = resp.NewError(
	"ERR REPLICAOF: a sharded cluster cannot follow a server: follow first, and turn sharding on afterwards")

// Begin executes the call built by BeginCall.
func Begin(tx *fsm.Txn, args [][]byte) resp.Reply {
	node, ok := fsm.ParseInt(args[2])
	if !ok {
		return errSyntax
	}
	if tx.Version() < gate.Following { // nodes learn of a new version just before the state records it
		return resp.NewError("ERR the cluster is being upgraded: try again")
	}
	if tx.Ownership() != nil {
		return ErrSharded
	}
	rec := RecordOf(tx.Following())
	addr := Printable(string(args[1]))
	bySentinel := isOption(args[3], "TRUE")
	if bySentinel && (!rec.Active || rec.Halted) {
		return resp.Nil
	}
	if rec.Active && !rec.Halted && rec.Addr == addr {
		return resp.NewInt(0)
	}
	if !rec.Active { // clients may have changed the last copy
		rec = &Following{Active: true, Turn: rec.Turn, Calls: rec.Calls}
	}
	rec.endTurn(tx, uint64(node))
	rec.Addr = addr
	rec.Link = Link{}
	rec.FailedLoads = 0
	rec.Halted = false
	rec.Asked = !bySentinel
	for i := range rec.Copy.Masters {
		rec.Copy.Masters[i].Peers = nil // they may belong to another source
	}
	rec.save(tx)
	return resp.NewInt(1)
}

// EndCall returns the call that stops following. The reply is the Summary, or null if the cluster is not following.
func EndCall() fsm.Call { return newCall("FOLLOWEND") }

// End executes the call built by EndCall.
func End(tx *fsm.Txn, _ [][]byte) resp.Reply {
	rec := RecordOf(tx.Following())
	if !rec.Active {
		return resp.Nil
	}
	rec.endTurn(tx, 0)
	rec.Active = false
	rec.save(tx)
	return resp.NewBulkString(rec.Summary())
}

// ClaimCall returns the call that gives node a turn, provided that Following.Calls still equals calls. The reply is the
// turn number.
func ClaimCall(node, calls uint64) fsm.Call {
	return newCall(ClaimCommand, formatUint(node), formatUint(calls))
}

// Claim executes the call built by ClaimCall.
func Claim(tx *fsm.Txn, args [][]byte) resp.Reply {
	rec := RecordOf(tx.Following())
	node, ok := fsm.ParseInt(args[1])
	if calls, _ := fsm.ParseInt(args[2]); !ok || !rec.Active || rec.Halted || uint64(calls) != rec.Calls {
		return ErrTurnOver
	}
	rec.endTurn(tx, uint64(node))
	rec.Link = Link{Problem: rec.Link.Problem, HeardAt: rec.Link.HeardAt}
	rec.save(tx)
	return resp.NewInt(int64(rec.Turn))
}

// inTurn executes a call whose first argument is the number of a turn, unless that turn is over. run receives the
// remaining arguments, and may change the record.
func inTurn(tx *fsm.Txn, args [][]byte, run func(*fsm.Txn, *Following, [][]byte) resp.Reply) resp.Reply {
	rec := RecordOf(tx.Following())
	if turn, _ := fsm.ParseInt(args[1]); !rec.Active || uint64(turn) != rec.Turn {
		return ErrTurnOver
	}
	rec.Calls++
	reply := run(tx, rec, args[2:])
	rec.save(tx)
	return reply
}

// ReportCall returns the call that records the replication link's status.
func ReportCall(turn uint64, l Link) fsm.Call {
	l.Problem = Printable(l.Problem)
	return newCall(ReportCommand, formatUint(turn), asJSON(l))
}

// Report executes the call built by ReportCall.
func Report(tx *fsm.Txn, args [][]byte) resp.Reply { return inTurn(tx, args, storeReport) }

func storeReport(tx *fsm.Txn, rec *Following, args [][]byte) resp.Reply {
	var l Link
	if json.Unmarshal(args[0], &l) != nil {
		return errSyntax
	}
	if l.Release {
		rec.endTurn(tx, 0)
	}
	l.Release = false
	l.At = tx.ToClock(tx.Now())
	l.HeardAt = max(l.HeardAt, rec.Link.HeardAt)
	rec.Link = l
	if rec.LagMS() == 0 {
		rec.FailedLoads = 0
	}
	return resp.OK
}

// LoadCall returns the call that begins to load a copy of these masters, whose Offset is then -1. The copy
// replaces all keys and libraries when the last master has its ID.
func LoadCall(turn uint64, masters []Master) fsm.Call {
	return newCall(LoadCommand, formatUint(turn), asJSON(masters))
}

// Load executes the call built by LoadCall.
func Load(tx *fsm.Txn, args [][]byte) resp.Reply { return inTurn(tx, args, beginLoad) }

func beginLoad(tx *fsm.Txn, rec *Following, args [][]byte) resp.Reply {
	var masters []Master
	if json.Unmarshal(args[0], &masters) != nil || len(masters) == 0 {
		return errSyntax
	}
	if rec.Load != nil { // the call was repeated
		return resp.OK
	}
	for i := range masters {
		masters[i].ID = ""
		masters[i].Offset = -1
		masters[i].DB = 0
	}
	tx.Stage()
	rec.Load = &Copy{Masters: masters}
	rec.Loads++
	rec.FailedLoads++
	return resp.OK
}
