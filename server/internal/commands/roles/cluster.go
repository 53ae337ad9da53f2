package roles

import (
	"bytes"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/syntax"
)

// registerCluster adds the commands of Redis Cluster.
func registerCluster[C Client](r commands.Registrar[C, Client], f *Family, help commands.Handler[Client]) {
	r.Mark("CLUSTER", commands.AboutNode)
	r.Add("CLUSTER INFO", inCluster(f.answer((*topology.Cluster).ClusterInfo)), commands.Plain)
	r.Add("CLUSTER NODES", inCluster(f.answer((*topology.Cluster).ClusterNodes)), commands.Plain)
	r.Add("CLUSTER SLOTS", inCluster(f.answer((*topology.Cluster).ClusterSlots)), commands.Plain)
	r.Add("CLUSTER SHARDS", inCluster(f.answer((*topology.Cluster).ClusterShards)), commands.Plain)
	r.Add("CLUSTER REPLICAS", inCluster(f.answer((*topology.Cluster).ClusterReplicas)), commands.Plain)
	r.Add("CLUSTER SLAVES", inCluster(f.answer((*topology.Cluster).ClusterReplicas)), commands.Plain)
	r.Add("CLUSTER LINKS", inCluster(f.answer((*topology.Cluster).ClusterLinks)), commands.Plain)
	r.Add("CLUSTER COUNT-FAILURE-REPORTS", inCluster(f.answer((*topology.Cluster).ClusterFailureReports)),
		commands.Plain)
	r.Add("CLUSTER KEYSLOT", f.withSlots(keySlot), commands.Plain)
	r.Add("CLUSTER COUNTKEYSINSLOT", f.withSlots(f.countKeysInSlot), commands.Slow|commands.AboutData)
	r.Add("CLUSTER GETKEYSINSLOT", f.withSlots(f.getKeysInSlot), commands.Slow|commands.AboutData)
	r.Add("CLUSTER SLOT-STATS", f.withSlots(f.slotStats), commands.Slow|commands.AboutData)
	r.Add("CLUSTER MYID", inCluster(f.nameOf(f.NodeID)), commands.Plain)
	r.Add("CLUSTER MYSHARDID", inCluster(f.nameOf(0)), commands.Plain)
	r.Add("CLUSTER FAILOVER", inCluster(f.clusterFailover), commands.Slow)
	r.Add("CLUSTER SAVECONFIG", inCluster(commands.AlwaysOK), commands.Plain)
	r.Add("CLUSTER HELP", inCluster(help), commands.Plain)
	r.AddRest("CLUSTER", inCluster(f.notForClusters), commands.Plain)

	// In Redis, ASKING allows a call on a slot that is being moved, but here a slot has one owner at any time.
	r.Add("ASKING", inCluster(commands.AlwaysOK), commands.Plain)
	r.Add("READONLY", setReadOnly(true), commands.Plain)
	r.Add("READWRITE", setReadOnly(false), commands.Plain)
}

// inCluster wraps the handler of a command that is rejected unless cluster-face is on. Redis rejects even CLUSTER HELP.
func inCluster(run commands.Handler[Client]) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		if !c.SpeaksCluster() {
			return command.ErrNoCluster
		}
		return run(c, args)
	}
}

// withSlots is like inCluster, but also admits the standalone clients of a sharded cluster.
func (f *Family) withSlots(run commands.Handler[Client]) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		if !c.SpeaksCluster() && f.Shards.View() == nil {
			return command.ErrNoCluster
		}
		return run(c, args)
	}
}

var (
	errSlot        = resp.NewError("ERR Invalid slot")
	errSlotOrCount = resp.NewError("ERR Invalid slot or number of keys")
)

// clusterFailover implements CLUSTER FAILOVER, which makes this node the leader.
func (f *Family) clusterFailover(c Client, args [][]byte) resp.Reply {
	switch {
	case len(args) > 3, len(args) == 3 && !syntax.Is(args[2], "FORCE") && !syntax.Is(args[2], "TAKEOVER"):
		return syntax.ErrSyntax
	case f.Engine.View().Role == nodeinfo.RoleLeader:
		return syntax.Errorf("You should send CLUSTER FAILOVER to a replica")
	}
	return f.transfer(c, f.NodeID)
}

// slotCall asks the engine about the keys of a slot in database 0.
func slotCall(c Client, args ...[]byte) resp.Reply {
	return commands.ReplyTo(c, &fsm.Request{Calls: []fsm.Call{{Args: args, Read: true}}, Local: c.ReadsLocally()})
}

func (f *Family) notForClusters(c Client, args [][]byte) resp.Reply {
	if f.Shards.View() != nil {
		return syntax.Errorf("CLUSTER %s is not supported: SHARD administers the slots, and RAFT the nodes of a shard",
			bytes.ToUpper(args[1]))
	}
	return syntax.Errorf("CLUSTER %s is not supported: all slots belong to one shard, and RAFT administers its nodes",
		bytes.ToUpper(args[1]))
}

// setReadOnly returns the handler of READONLY or READWRITE.
func setReadOnly(on bool) commands.Handler[Client] {
	return func(c Client, _ [][]byte) resp.Reply {
		c.SetReadOnly(on)
		return resp.OK
	}
}

func keySlot(_ Client, args [][]byte) resp.Reply { return resp.NewInt(int64(fsm.Slot(args[2]))) }

func (f *Family) countKeysInSlot(c Client, args [][]byte) resp.Reply {
	slot, ok := fsm.ParseInt(args[2])
	switch {
	case !ok:
		return syntax.ErrNotInteger
	case slot < 0 || slot >= fsm.Slots:
		return errSlot
	case !c.SpeaksCluster():
		return f.countAtOwner(c, uint16(slot))
	}
	return slotCall(c, []byte("SLOTCOUNT"), args[2])
}

func (f *Family) getKeysInSlot(c Client, args [][]byte) resp.Reply {
	slot, ok := fsm.ParseInt(args[2])
	count, countOK := fsm.ParseInt(args[3])
	switch {
	case !ok || !countOK:
		return syntax.ErrNotInteger
	case slot < 0 || slot >= fsm.Slots || count < 0:
		return errSlotOrCount
	case !c.SpeaksCluster():
		return f.keysAtOwner(c, uint16(slot), count)
	}
	return slotCall(c, []byte("SLOTKEYS"), args[2], args[3])
}
