package roles

import (
	"slices"

	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/syntax"
)

// registerSentinel adds the subcommands of SENTINEL. Every node is a Sentinel that monitors one master, the leader.
// The other nodes are both the replicas of that master and the other Sentinels.
func registerSentinel[C Client](r commands.Registrar[C, Client], f *Family) {
	r.Mark("SENTINEL", commands.OnlyOnSentinel)
	r.Add("SENTINEL GET-MASTER-ADDR-BY-NAME", f.sentinelAddr, commands.Plain)
	r.Add("SENTINEL IS-MASTER-DOWN-BY-ADDR", f.answer((*topology.Cluster).SentinelIsDown), commands.Plain)
	r.Add("SENTINEL MASTERS", f.answer((*topology.Cluster).SentinelMasters), commands.Plain)
	r.Add("SENTINEL MASTER", f.forMaster(f.answer((*topology.Cluster).SentinelMaster)), commands.Plain)
	r.Add("SENTINEL REPLICAS", f.forMaster(f.answer((*topology.Cluster).SentinelReplicas)), commands.Plain)
	r.Add("SENTINEL SLAVES", f.forMaster(f.answer((*topology.Cluster).SentinelReplicas)), commands.Plain)
	r.Add("SENTINEL SENTINELS", f.forMaster(f.answer((*topology.Cluster).SentinelOthers)), commands.AboutNode)
	r.Add("SENTINEL CKQUORUM", f.forMaster(f.answer((*topology.Cluster).SentinelQuorum)), commands.Plain)
	r.Add("SENTINEL FAILOVER", f.forMaster(f.sentinelFailover), commands.Slow)
	r.Add("SENTINEL MYID", f.nameOf(f.NodeID), commands.AboutNode)
	r.Add("SENTINEL RESET", f.sentinelReset, commands.Plain)
	r.Add("SENTINEL FLUSHCONFIG", commands.AlwaysOK, commands.Plain)
	r.Add("SENTINEL PENDING-SCRIPTS", emptyList, commands.Plain)
	r.Add("SENTINEL MONITOR", sentinelRefused, commands.Plain)
	r.Add("SENTINEL REMOVE", f.forMaster(sentinelRefused), commands.Plain)
	r.Add("SENTINEL SET", f.forMaster(sentinelRefused), commands.Plain)
}

// forMaster wraps the handler of a subcommand whose first argument names a master. There is only one master.
func (f *Family) forMaster(run commands.Handler[Client]) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		if string(args[2]) != f.MasterName {
			return topology.ErrNoMaster
		}
		return run(c, args)
	}
}

// sentinelAddr gives go-redis the steady master, because it resends its writes in flight when the address changes.
func (f *Family) sentinelAddr(c Client, args [][]byte) resp.Reply {
	describe := f.Tracker.Settled
	// With DisableIdentity, its manner gives it away. Other libraries that name none use capitals or RESP2.
	labels := c.Profile().Labels
	if labels.IsGoRedis() || labels.LibName == "" && c.Output().Protocol() == 3 && string(args[0]) == "sentinel" {
		describe = f.Tracker.Steady
	}
	return describe(c.Context(), c.Conn().IsTLS()).SentinelAddr(args)
}

func sentinelRefused(_ Client, args [][]byte) resp.Reply {
	return syntax.Errorf("SENTINEL %s is not supported: the only master is the leader of this cluster", args[1])
}

func (f *Family) sentinelFailover(c Client, _ [][]byte) resp.Reply {
	cluster := f.cluster(c)
	if cluster.View.Leader == 0 {
		return resp.NewError("INPROG Failover already in progress")
	}
	if !slices.ContainsFunc(cluster.Nodes.Replicas(), func(p topology.Node) bool { return p.Voter && !p.Down }) ||
		f.transfer(c).IsError() {
		return resp.NewError("NOGOODSLAVE No suitable replica to promote")
	}
	return resp.OK
}

func (f *Family) sentinelReset(_ Client, args [][]byte) resp.Reply {
	return resp.NewInt(int64(syntax.OneIf(glob.Match(args[2], []byte(f.MasterName), true))))
}

func emptyList(Client, [][]byte) resp.Reply { return resp.NewArray(nil) }
