package server

import (
	"context"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/resp"
)

// REPLICAOF and FAILOVER choose the leader. Operators of Redis call them, and so do Sentinels that watch the nodes as they
// would watch Redis.

var (
	errReplicaOfCluster = resp.NewError("ERR REPLICAOF not allowed in cluster mode.")
	errFailoverCluster  = resp.NewError("ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.")
	errMasterPort       = resp.NewError("ERR Invalid master port")
	errNoFailover       = resp.NewError("ERR No failover in progress.")
	errFailoverReplica  = resp.NewError("ERR FAILOVER is not valid when server is a replica.")
	errFailoverAlone    = resp.NewError("ERR FAILOVER requires connected replicas.")
	errFailoverTarget   = resp.NewError("ERR FAILOVER target HOST and PORT is not a replica.")
	errFailoverOffline  = resp.NewError("ERR FAILOVER target replica is not online.")
	errFailoverTimeout  = resp.NewError("ERR FAILOVER timeout must be greater than 0")
	errFailoverForce    = resp.NewError("ERR FAILOVER with force option requires both a timeout and target HOST and IP.")
)

// replicaOf is REPLICAOF. With the address of another server the cluster follows that, until NO ONE: see follow.go. Otherwise
// NO ONE makes this node the leader. All others replicate the leader already, so that there is nothing to do for a Sentinel that
// points them to it.
func replicaOf(s *session, args [][]byte) resp.Reply {
	noOne := is(args[1], "NO") && is(args[2], "ONE")
	port, ok := parseInt(args[2])
	switch {
	case !noOne && (!ok || port < 0 || port > math.MaxUint16):
		return errMasterPort
	case s.relayed.isCall(): // following was the business of the client's session, which knows who it is
	case noOne:
		if reply := s.endFollowing(); !reply.IsNull() {
			return reply
		}
	case !s.isMember(string(args[1]), port):
		return s.beginFollowing(string(args[1]), port)
	}
	switch {
	case s.relayed.isClient():
		return s.askOwnNode(args)
	case s.server.clusterFace.Load():
		return errReplicaOfCluster
	case noOne:
		return s.transfer(strconv.FormatUint(s.server.nodeID, 10))
	}
	nodes, _ := s.cluster()
	switch leader := masterOf(nodes); {
	case leader == nil:
		return errorf("REPLICAOF: this node replicates the leader of its cluster, which it does not know at the moment")
	case !s.isAt(leader, string(args[1]), port):
		return errorf("REPLICAOF: this node replicates the leader of its cluster, %s, and no other member", leader.addr())
	}
	return resp.OK
}

// resolveTime bounds how long the name of a node is looked up.
const resolveTime = time.Second

// isAt says whether clients reach a node at this address. Sentinels call nodes by their IP addresses.
func (s *session) isAt(p *peer, host string, port int64) bool {
	if int64(p.port) != port || strings.EqualFold(p.host, host) {
		return int64(p.port) == port
	}
	ctx, cancel := context.WithTimeout(s.ctx, resolveTime)
	defer cancel()
	own, _ := net.DefaultResolver.LookupHost(ctx, p.host) // a name that is not found has no addresses
	asked, _ := net.DefaultResolver.LookupHost(ctx, host)
	return slices.ContainsFunc(asked, func(ip string) bool { return slices.Contains(own, ip) })
}

// failoverOptions are those of FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds].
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
		case is(args[i], "TO") && left >= 2 && o.host == "":
			o.host = string(args[i+1])
			o.port, ok = parseInt(args[i+2])
			i += 2
		case is(args[i], "TIMEOUT") && left >= 1 && o.timeout == 0:
			if o.timeout, ok = parseInt(args[i+1]); ok && o.timeout <= 0 {
				return o, errFailoverTimeout
			}
			i++
		case is(args[i], "FORCE") && !o.force:
			o.force = true
		case is(args[i], "ABORT") && !o.abort:
			o.abort = true
		default:
			return o, errSyntax
		}
		if !ok {
			return o, errNotInteger
		}
	}
	if o.abort && len(args) > 2 {
		return o, errSyntax
	}
	return o, refusal
}

// failover is FAILOVER. It answers when another node leads, so that there is never one to abort.
func failover(s *session, args [][]byte) resp.Reply {
	if s.server.clusterFace.Load() {
		return errFailoverCluster
	}
	o, refusal := parseFailover(args)
	nodes, view := s.cluster()
	others := withoutSelf(nodes)
	switch {
	case refusal.IsError():
		return refusal
	case o.abort:
		return errNoFailover
	case view.Role != roleLeader:
		return errFailoverReplica
	case len(others) == 0:
		return errFailoverAlone
	case o.force && (o.host == "" || o.timeout == 0):
		return errFailoverForce
	case o.host == "":
		return s.transfer()
	}
	for i := range others {
		if !s.isAt(&others[i], o.host, o.port) {
			continue
		}
		if others[i].down {
			return errFailoverOffline
		}
		return s.transfer(strconv.FormatUint(others[i].ID, 10))
	}
	return errFailoverTarget
}
