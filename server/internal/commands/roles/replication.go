package roles

import (
	"cmp"
	"context"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/syntax"
)

// registerReplication adds the commands of classic replication. REPLICAOF and FAILOVER choose the leader. Operators
// call them, and so do real Sentinels that watch the nodes as if they were Redis servers.
func registerReplication[C Client](r commands.Registrar[C, Client], f *Family) {
	r.Add("ROLE", f.role, commands.AboutNode|commands.ShowsNode|commands.AlsoOnSentinel)
	r.Add("REPLICAOF", f.replicaOf, commands.Slow|commands.AboutNode|commands.RelaysItself)
	r.Add("SLAVEOF", f.replicaOf, commands.Slow|commands.AboutNode|commands.RelaysItself)
	r.Add("FAILOVER", f.failover, commands.Slow|commands.AboutNode)
}

var (
	errReplicaOfCluster = resp.NewError("ERR REPLICAOF not allowed in cluster mode.")
	errFailoverCluster  = resp.NewError(
		"ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.")
	errMasterPort      = resp.NewError("ERR Invalid master port")
	errNoFailover      = resp.NewError("ERR No failover in progress.")
	errFailoverReplica = resp.NewError("ERR FAILOVER is not valid when server is a replica.")
	errFailoverAlone   = resp.NewError("ERR FAILOVER requires connected replicas.")
	errFailoverTarget  = resp.NewError("ERR FAILOVER target HOST and PORT is not a replica.")
	errFailoverOffline = resp.NewError("ERR FAILOVER target replica is not online.")
	errFailoverTimeout = resp.NewError("ERR FAILOVER timeout must be greater than 0")
	errFailoverForce   = resp.NewError(
		"ERR FAILOVER with force option requires both a timeout and target HOST and IP.")
)

// IsForcedCutOver reports whether a call is REPLICAOF NO ONE FORCE. The command table omits FORCE, so that any other
// four-word call is rejected with the same error, and at the same stage, as in Redis.
func IsForcedCutOver(args [][]byte) bool {
	return len(args) == 4 && syntax.Is(args[3], "FORCE") && syntax.Is(args[1], "NO") && syntax.Is(args[2], "ONE") &&
		(syntax.Is(args[0], "REPLICAOF") || syntax.Is(args[0], "SLAVEOF"))
}

// replicaOf implements REPLICAOF. With the address of a foreign server, the cluster follows that server until
// REPLICAOF NO ONE. If the cluster follows no server, NO ONE makes this node the leader. The address of the leader
// is accepted without effect, since every other node replicates the leader already.
func (f *Family) replicaOf(c Client, args [][]byte) resp.Reply {
	noOne := syntax.Is(args[1], "NO") && syntax.Is(args[2], "ONE")
	port, ok := fsm.ParseInt(args[2])
	switch {
	case !noOne && (!ok || port < 0 || port > math.MaxUint16):
		return errMasterPort
	case c.Relayed().IsCall(): // the node that serves the client has dealt with following, since it knows the client
	case noOne:
		if reply := f.endFollowing(c, IsForcedCutOver(args)); !reply.IsNull() {
			return reply
		}
	case !f.isMember(c.Context(), string(args[1]), port):
		return f.beginFollowing(c, string(args[1]), port)
	}
	switch {
	case c.Relayed().IsClient():
		return c.AskOrigin(args[:3]) // FORCE concerns only following, and an older build rejects it
	case f.Modes.Cluster.Load():
		return errReplicaOfCluster
	case noOne:
		return f.transfer(c, f.NodeID)
	}
	nodes := f.cluster(c).Nodes
	switch leader := nodes.Master(); {
	case leader == nil:
		return syntax.Errorf(
			"REPLICAOF: this node replicates the leader of its cluster, which it does not know at the moment")
	case !leader.IsAt(c.Context(), f.Network, string(args[1]), port):
		return syntax.Errorf("REPLICAOF: this node replicates the leader of its cluster, %s, and no other member",
			leader.Addr())
	}
	return resp.OK
}

// failoverOptions holds the arguments of FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds].
type failoverOptions struct {
	host         string
	port         int64
	timeout      int64
	force, abort bool
}

func parseFailover(args [][]byte) (o failoverOptions, refusal resp.Reply) {
	for i := 1; i < len(args); i++ {
		ok := true
		switch left := len(args) - i - 1; {
		case syntax.Is(args[i], "TO") && left >= 2 && o.host == "":
			o.host = string(args[i+1])
			o.port, ok = fsm.ParseInt(args[i+2])
			i += 2
		case syntax.Is(args[i], "TIMEOUT") && left >= 1 && o.timeout == 0:
			o.timeout, ok = fsm.ParseInt(args[i+1])
			if ok && o.timeout <= 0 {
				return o, errFailoverTimeout
			}
			i++
		case syntax.Is(args[i], "FORCE") && !o.force:
			o.force = true
		case syntax.Is(args[i], "ABORT") && !o.abort:
			o.abort = true
		default:
			return o, syntax.ErrSyntax
		}
		if !ok {
			return o, syntax.ErrNotInteger
		}
	}
	if o.abort && len(args) > 2 {
		return o, syntax.ErrSyntax
	}
	return o, refusal
}

// failover implements FAILOVER. It answers only when another node leads, so there is never a failover to abort.
func (f *Family) failover(c Client, args [][]byte) resp.Reply {
	if f.Modes.Cluster.Load() {
		return errFailoverCluster
	}
	o, refusal := parseFailover(args)
	cluster := f.cluster(c)
	others := cluster.Nodes.Others()
	switch {
	case refusal.IsError():
		return refusal
	case o.abort:
		return errNoFailover
	case cluster.View.Role != nodeinfo.RoleLeader:
		return errFailoverReplica
	case len(others) == 0:
		return errFailoverAlone
	case o.force && (o.host == "" || o.timeout == 0):
		return errFailoverForce
	case o.host == "":
		return f.transfer(c)
	}
	for i := range others {
		if !others[i].IsAt(c.Context(), f.Network, o.host, o.port) {
			continue
		}
		if others[i].Down {
			return errFailoverOffline
		}
		return f.transfer(c, others[i].ID)
	}
	return errFailoverTarget
}

// role answers as Redis does: the leader is the master, all other nodes are its replicas, unless master-face is on.
func (f *Family) role(c Client, _ [][]byte) resp.Reply {
	if c.Kind() == emulation.SentinelPort {
		return resp.ArrayOf(resp.NewBulkString("sentinel"), resp.BulkArray([]string{f.MasterName}))
	}
	if f.Source.Shown() {
		return roleFollowing(f.Source.Status())
	}
	cluster := f.cluster(c)
	applied := resp.NewInt(int64(f.Engine.Status().Applied))
	if cluster.View.Role == nodeinfo.RoleLeader || f.Modes.Master.Load() {
		list := []resp.Reply{}
		for _, p := range cluster.Nodes.Others() {
			if !p.Down {
				list = append(list, resp.BulkArray([]string{
					p.Host, strconv.Itoa(p.Port),
					strconv.FormatUint(p.Match, 10),
				}))
			}
		}
		return resp.ArrayOf(resp.NewBulkString("master"), applied, resp.NewArray(list))
	}
	host, port := topology.LeaderAddr(cluster.View)
	state := "connected"
	if cluster.View.Leader == 0 {
		state = "connect"
	}
	return resp.ArrayOf(resp.NewBulkString("slave"), resp.NewBulkString(host), resp.NewInt(int64(port)),
		resp.NewBulkString(state), applied)
}

// isMember reports whether any member of the cluster has an address, for any purpose.
func (f *Family) isMember(ctx context.Context, host string, port int64) bool {
	addrs := slices.Clone(f.Listeners)
	for _, m := range f.Engine.Members() {
		addrs = append(addrs, m.ClientAddr, m.TLSAddr, m.RaftAddr, m.SentinelAddr, m.SentinelTLSAddr)
	}
	return slices.ContainsFunc(addrs, func(addr string) bool {
		var p topology.Node
		p.Host, p.Port = syntax.SplitAddr(addr)
		return p.Host != "" && p.IsAt(ctx, f.Network, host, port)
	})
}

// roleFollowing returns the reply to ROLE while the cluster follows a server.
func roleFollowing(f *following.Following) resp.Reply {
	host, port := syntax.SplitAddr(f.Addr)
	state := cmp.Or(map[string]string{following.StateUp: "connected", following.StateLoading: "sync"}[f.State()],
		"connect")
	return resp.ArrayOf(resp.NewBulkString("slave"), resp.NewBulkString(host), resp.NewInt(int64(port)),
		resp.NewBulkString(state),
		resp.NewInt(f.Copy.Offset()))
}

// beginFollowing makes the cluster follow a server. It first checks that this node can reach the server, since a wrong
// address would otherwise stop all writes.
func (f *Family) beginFollowing(c Client, host string, port int64) resp.Reply {
	addr := net.JoinHostPort(host, strconv.FormatInt(port, 10))
	if isSentinel(c) && !f.Source.Active() {
		return refuseSentinel(c)
	}
	if f.Shards.View() != nil { // the log rejects it too, but only after the server has been contacted
		return following.ErrSharded
	}
	if err := f.Source.Follower.Check(c.Context(), addr); err != nil {
		return syntax.Errorf("REPLICAOF: %s", following.Printable(err.Error()))
	}
	switch reply := commands.ReplyTo(c,
		&fsm.Request{Calls: []fsm.Call{following.BeginCall(addr, f.NodeID, isSentinel(c))}}); {
	case reply.IsError():
		return reply
	case reply.IsNull():
		return refuseSentinel(c)
	case reply.Int == 0:
		return resp.NewSimple("OK Already connected to specified master")
	}
	f.Log.Warn("the cluster follows a server: it refuses writes, and that server's keys will replace its own",
		zap.String("source", addr))
	return resp.OK
}

// endFollowing ends following. The reply is null if the cluster follows no server.
func (f *Family) endFollowing(c Client, force bool) resp.Reply {
	switch {
	case isSentinel(c) && f.Source.Active():
		return refuseSentinel(c)
	case isSentinel(c):
		return resp.Nil
	}
	return f.Source.End(c.Context(), force, func(call fsm.Call) resp.Reply {
		return commands.ReplyTo(c, &fsm.Request{Calls: []fsm.Call{call}})
	})
}

// isSentinel reports whether the client looks like a real Sentinel: it has the name that Sentinels give their
// connections, or it sends REPLICAOF in a transaction, as they do even where they cannot set a name. The Sentinels of
// a source remember its replicas, and would make the cluster follow again after it has taken over.
func isSentinel(c Client) bool {
	name := c.Profile().Get().Name
	return c.HasQueuedCalls() || strings.HasPrefix(name, "sentinel-") && strings.HasSuffix(name, "-cmd")
}

// refuseSentinel rejects the REPLICAOF of a Sentinel. It also disables the CLIENT KILL that comes with it, which would
// disconnect the clients every few seconds.
func refuseSentinel(c Client) resp.Reply {
	c.MarkForeignSentinel()
	return resp.NewError("ERR REPLICAOF: a Sentinel can neither make this cluster follow a server nor end that, " +
		"and neither can a transaction")
}
