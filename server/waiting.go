package server

import (
	"cmp"
	"context"
	"net"
	"time"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/commands"
)

// NewWaiting returns the server that the redoubt binary runs while its node waits to start. All its sessions are early
// (see loading.go). They tell clients the reason, and answer the inquiries of other nodes.
func NewWaiting(cfg Config, startup command.Desk) (*Server, error) {
	table, err := command.NewTable()
	if err != nil {
		return nil, err
	}
	s := New(cfg, table, waitingEngine{startup: startup})
	s.state.startup = startup
	return s, nil
}

// WaitsFor returns what the node waits for, or "" if the server is not from NewWaiting.
func (s *Server) WaitsFor() string { return s.state.waitsFor() }

// ConfiguredLogins returns the password and the users that the server offers to its engine. Like NewWaiting, it is for
// the redoubt binary.
func (s *Server) ConfiguredLogins() map[string]string { return s.users.StartupValues() }

func (n *nodeState) isWaiting() bool { return n.startup != nil }

func (n *nodeState) waitsFor() string {
	if !n.isWaiting() {
		return ""
	}
	return cmp.Or(n.startup.WaitsFor(), "it looks for its cluster")
}

// loadingError returns the reply to a call that the node cannot execute yet.
func (s *session) loadingError() resp.Reply {
	switch {
	case !s.node.isWaiting():
		return commands.ErrLoading
	case s.Who.Authenticated() || protected.IsLocal(s.Conn.RemoteAddr()):
		return command.NotStarted(s.node.waitsFor())
	}
	return errWaiting
}

var errWaiting = command.NotStarted(command.HiddenReason)

// denial returns the reply to a client that protected mode keeps out. The cluster of a waiting node or of a new shard
// may have a password that admits the client, so the client is told to retry.
func (n *nodeState) denial() resp.Reply {
	switch {
	case n.startup != nil:
		return errWaiting
	case n.shards.Joining(): // isJoining may lock the registry, which the caller may hold
		return commands.ErrLoading
	}
	return protected.ErrDenied
}

// waitingEngine is an Engine that never opens. It implements only the methods that are called before Engine.Opened.
type waitingEngine struct {
	Engine  // nil
	startup command.Desk
}

func (waitingEngine) Opened() <-chan struct{}  { return nil }
func (waitingEngine) Started() <-chan struct{} { return nil }
func (waitingEngine) Behind() bool             { return true }
func (waitingEngine) Loading() bool            { return true }
func (waitingEngine) CanRelay() bool           { return false }
func (waitingEngine) Staleness() time.Duration { return -1 }
func (waitingEngine) Status() nodeinfo.Status  { return nodeinfo.Status{} }
func (waitingEngine) View() nodeinfo.View      { return nodeinfo.View{} }
func (waitingEngine) Users() *fsm.Users        { return fsm.NewUsers(0) }
func (waitingEngine) Shards() link.Cluster     { return link.Off{} }
func (waitingEngine) HasJoined() bool          { return false }
func (e waitingEngine) HasSecret() bool        { return e.startup.HasSecret() }

func (waitingEngine) BriefStatus() nodeinfo.Status          { return nodeinfo.Status{} }
func (waitingEngine) Deliveries() nodeinfo.Deliveries       { return nil }
func (waitingEngine) Stalls(time.Duration) phase.Times      { return phase.Times{} }
func (waitingEngine) OpeningStall() (uint64, time.Duration) { return 0, 0 }
func (waitingEngine) RecentLoad() load.Report               { return load.Report{} }
func (waitingEngine) ReplicaReadOnly() (set, refuses bool)  { return false, false }
func (waitingEngine) PeerTLS() redoubt.PeerTLS              { return redoubt.TLSOff }

func (waitingEngine) SetReplicaReadOnly(bool)                         {}
func (waitingEngine) SetLeaderPriority(uint32)                        {}
func (waitingEngine) SetPeerTLS(redoubt.PeerTLS)                      {}
func (waitingEngine) Observe(fsm.Observer)                            {}
func (waitingEngine) Listen(nodeinfo.BroadcastHandler)                {}
func (waitingEngine) OfferSettings(map[string]string)                 {}
func (waitingEngine) Broadcast([]byte)                                {}
func (waitingEngine) SetMaxStaleness(time.Duration)                   {}
func (waitingEngine) SetRelayed(func(uint64, []byte, net.Conn) error) {}
func (waitingEngine) Time(func(nodeinfo.Event, time.Duration))        {}

func (e waitingEngine) Raft(_ context.Context, args [][]byte) resp.Reply {
	if reply, ok := e.startup.Raft(args); ok {
		return reply
	}
	return errWaiting
}
