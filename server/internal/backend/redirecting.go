package backend

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/syntax"
)

var errNotServed = resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN Hash slot not served")

var errHomeKeys = resp.NewFailure(resp.CauseHomeKeys,
	"ERR Cluster clients can use only the spread keys of database 0, and this command "+
		"concerns home keys: send it to the --plain-listen port")

// redirecting serves a Cluster client, with or without shards. It redirects the client to the leader of the shard that
// owns the keys.
type redirecting struct{ local }

func (r redirecting) Admit(e *commands.Entry, db int, args [][]byte) resp.Reply {
	if refusal := r.admitSharded(e, db); refusal.IsError() {
		return refusal
	}
	return r.redirect(e, args, e.Handled)
}

// redirect returns the error with which Redis Cluster rejects or redirects a call. anyNode says that every node of
// the shard executes it, as for shard channels.
//
// While there is no leader, or the leader may be dead, the call is executed here: the engine waits for the next
// leader, and the client sees no error.
func (r redirecting) redirect(e *commands.Entry, args [][]byte, anyNode bool) resp.Reply {
	p := r.placement()
	slot, keyed, same := e.Spec.CallPlace(p, 0, args)
	switch {
	case slot == slots.Home, p != nil && reachesHomeKeys(p, e.Spec, args):
		return errHomeKeys
	case !same:
		return command.ErrCrossSlot
	case keyed && r.isElsewhere(slot):
		return command.Moved(slot)
	case anyNode:
		return resp.Reply{}
	}
	if keyed && (e.Write || !r.conn.IsReadOnly()) {
		view := r.cfg.Node.View()
		addr := view.LeaderAddr
		if r.traits.TLS {
			addr = view.LeaderTLSAddr
		}
		if view.Role != nodeinfo.RoleLeader && view.Leader != 0 && view.Live && addr != "" {
			host, port := syntax.SplitAddr(addr)
			return resp.NewError(fmt.Sprintf("MOVED %d %s:%d", slot, host, port))
		}
	}
	if r.cfg.Node.Version() < gate.ClusterRules {
		return otherDatabase(e.Spec, args)
	}
	return resp.Reply{}
}

// reachesHomeKeys reports whether a call in database 0 would show or delete home keys without naming them.
func reachesHomeKeys(p *slots.Placement, spec *command.Spec, args [][]byte) bool {
	spec, _ = spec.Unwrap(args)
	switch spec.Name {
	case "FLUSHALL":
		return true
	case "DBSIZE", "KEYS", "RANDOMKEY", "SCAN", "CLUSTERSCAN", "FLUSHDB":
		return p.HasHomeKeys(0)
	}
	return spec.Category == command.CategorySearch && len(spec.Keys) == 0
}

// isElsewhere reports whether a slot belongs to another shard, as far as this node knows. Calls on a slot that is
// about to arrive go to the engine, where they wait: the source may already be sending its clients here.
func (r redirecting) isElsewhere(slot uint16) bool {
	v := r.cfg.Shards.View()
	return v != nil && !v.Owned.Has(slot) && (v.In.Phase != shard.Readied || !v.In.Range.Has(slot))
}

// toOwner returns the error that redirects the client to the slot's owner.
func (r redirecting) toOwner(v *shard.View, slot uint16) resp.Reply {
	if slot == slots.Home {
		return errHomeKeys
	}
	addr := r.cfg.Topology.MasterOf(v, v.Owner(slot), r.traits.TLS)
	if addr == "" {
		return errNotServed
	}
	return resp.NewError(fmt.Sprintf("MOVED %d %s", slot, addr))
}

// Reconsider passes a read barrier before a client is sent to another shard. A node that lags would otherwise send it
// back to the shard that has just sent it here, and clients follow only a few redirects. A node without a leader
// names the owner that it knows.
func (r redirecting) Reconsider(refusal resp.Reply) (again, current bool) {
	if !fsm.IsMoved(&refusal) && refusal.Cause != resp.CauseHomeKeys || r.cfg.Node.View().Leader == 0 {
		return false, false
	}
	return true, r.cfg.Engine.Barrier(true) == nil
}

// AdmitTransaction requires all keys in the transaction to share one slot, as Redis does.
func (r redirecting) AdmitTransaction(queue []execute.Queued) resp.Reply {
	first := -1
	for i := range queue {
		q := &queue[i]
		if refusal := r.redirect(q.Entry, q.Args, q.Entry.Handled); refusal.IsError() {
			return refusal
		}
		if slot, keyed, _ := q.Entry.Spec.CallSlot(q.Args); keyed {
			if first >= 0 && int(slot) != first {
				return command.ErrCrossSlot
			}
			first = int(slot)
		}
	}
	return resp.Reply{}
}

func (r redirecting) Forwards(e *commands.Entry) bool { return r.publishesAtHome(e) }

// Begin routes the few calls that involve other shards but that Cluster clients treat as keyless.
func (r redirecting) Begin(e *commands.Entry, db int, args [][]byte) {
	if v := r.beginPlan(e); isRouted(v, e, db, args) {
		r.plan = routeEach
	}
}

func (r redirecting) Joins(e *commands.Entry, db int, args [][]byte) bool {
	return r.plan == runHere && !isRouted(r.batch.View, e, db, args) && !r.needsHandler(e)
}

func (r redirecting) SharesRequest(queue []execute.Queued) bool {
	return r.mayShare(queue) && !r.AdmitTransaction(queue).IsError()
}

func isRouted(v *shard.View, e *commands.Entry, db int, args [][]byte) bool {
	return v != nil && e.MayRoute && router.RoutesForAll(v, callOf(e, db, args))
}

// ignoreRepeated turns the failure of a repeated FUNCTION change into success. A Cluster client sends the change to
// every master and expects each to succeed, but the first has already applied it to all shards.
func (r redirecting) ignoreRepeated(call router.Call, reply resp.Reply) resp.Reply {
	args := call.Args
	wellFormed := len(args) == 3 || len(args) == 4 && syntax.Is(args[1], "RESTORE") && syntax.Is(args[3], "APPEND")
	if !reply.IsError() || reply.Cause != resp.NoCause || !syntax.Is(args[0], "FUNCTION") || !wellFormed {
		return reply
	}
	if success := r.ReadVersions(command.RepeatedCall(args), true); !success.IsNull() {
		return success
	}
	return reply
}

func (r redirecting) Run(seg *execute.Segment) error { return r.runPlan(seg) }

// Handle sends WATCH to the node that will execute the transaction.
func (r redirecting) Handle(e *commands.Entry, _ int, args [][]byte, here func() resp.Reply) resp.Reply {
	if e.Spec.Name == "WATCH" && !r.conn.InMulti() {
		if refusal := r.redirect(e, args, false); refusal.IsError() {
			return refusal
		}
	}
	return here()
}

// otherDatabase rejects calls that involve a database other than 0. From gate.ClusterRules on, the log rejects them
// itself.
func otherDatabase(spec *command.Spec, args [][]byte) resp.Reply {
	spec, args = spec.Unwrap(args)
	switch name := spec.Name; name {
	case "SWAPDB", "MOVE":
		return command.NotInCluster(name + " is")
	case "COPY":
		for i := 3; i+1 < len(args); i++ {
			if db, ok := fsm.ParseInt(args[i+1]); syntax.Is(args[i], "DB") && ok && db > 0 && db < fsm.Databases {
				return syntax.ErrDBRange
			}
		}
	}
	return resp.Reply{}
}
