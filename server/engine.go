package server

import (
	"context"
	"net"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
)

// Engine is the replicated store behind the server.
type Engine interface {
	// Do executes the calls in their order and fills the replies. If one of them is a write, the whole
	// request is one entry of the log. Otherwise it is a linearizable read, or a local one if the request or
	// the configuration of the engine allows that. Do blocks for a limited time. After an error no reply
	// counts:
	//   - After command.ErrNoLeader, ErrStale, ErrClosed, ErrCorrupt and ErrUsersChanged, nothing was executed.
	//   - After command.ErrUncertain, the writes may take effect, and the engine may still use the request.
	//   - Other errors are those of reading the store.
	Do(req *fsm.Request) error
	// TryRead and BeginWrite are non-blocking forms of Do, for requests of reads alone and for requests with
	// a write. After command.MustWait nothing was done, and the request has to go to Do. After command.Later
	// the function is called once, and must not wait: done with the error of Do; ready when TryRead is to be
	// called again with passed set, or, with an error, when the request has to go to Do.
	TryRead(req *fsm.Request, passed bool, ready func(error)) command.Progress
	BeginWrite(req *fsm.Request, done func(error)) command.Progress
	// Awaited returns for how many more writes the next entry of the log is likely to wait. It must not wait.
	Awaited() int
	// Observe registers the observer of what this node applies from now on.
	Observe(o fsm.Observer)
	// Broadcast sends a message to all other nodes, which get it at most once and in order. It must not wait.
	Broadcast(message []byte)
	// Listen registers the handler of what other nodes broadcast from now on.
	Listen(h command.BroadcastHandler)
	Status() command.Status
	// Memory returns the size of the data set and its limit. It must not wait.
	Memory() fsm.Memory
	// Settings returns those of the cluster. It must not wait.
	Settings() fsm.Settings
	// Users returns the users in the state of this node. It must not wait.
	Users() *fsm.Users
	// Version returns the version of the cluster: see command.Spec.
	Version() uint32
	// View returns who leads. It is called for each command, and must not wait.
	View() command.View
	// Members lists the members without what only the leader knows. It must not wait.
	Members() []command.Member
	// Progress asks the leader how far each member is.
	Progress(ctx context.Context) ([]command.Member, error)
	// Staleness returns how old the state of this node may be: it has every write that was acknowledged
	// longer ago. The result is negative while that is unknown. It must not wait.
	Staleness() time.Duration
	// Opened is closed when the node has its data, and never if it can't open them. Before that, a server may call only
	// New and what relays clients, and Status and Users are those of an empty node.
	Opened() <-chan struct{}
	// Started is closed when the node knows whether it is behind, at most a second later.
	Started() <-chan struct{}
	// Behind reports whether the node lacks so much of the log that another one should serve its clients, and
	// Loading whether it has done so since its start. Current reports whether it can serve the clients of others.
	// None of them waits.
	Behind() bool
	Loading() bool
	Current() bool
	// Relay has the server of another node serve a client while carry runs. about describes the client, for the
	// function that SetRelayed has set there. to is the node, 0 is any that is current. With secret, what the
	// client sends may only travel by TLS. CanRelay reports whether the last client found a node, and does not wait.
	Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error)
	CanRelay() bool
	// SetRelayed sets who takes the clients that other nodes relay. take owns the connection unless it returns an
	// error.
	SetRelayed(take func(from uint64, about []byte, client net.Conn) error)
	// TimeOfDay returns the time that the cluster goes by, also if this node's clock is wrong. It must not wait.
	TimeOfDay() time.Time
	// SetMaxStaleness limits the age of what local reads return; 0 is no limit.
	SetMaxStaleness(limit time.Duration)
	// Time registers a function that gets the durations of what the node does by itself. note does not wait.
	Time(note func(event command.Event, took time.Duration))
	// HasSecret reports whether the cluster has a secret that joining nodes have to prove: see
	// command.ProvesSecret.
	HasSecret() bool
	// Raft executes a subcommand of RAFT.
	Raft(ctx context.Context, args [][]byte) resp.Reply
	// Snapshot makes a snapshot of the state and waits for it.
	Snapshot(ctx context.Context) error
	// WaitReplicas waits until n other nodes have everything on disk that was acknowledged so far. It returns
	// how many have it, also when the context ends first.
	WaitReplicas(ctx context.Context, n int) (int, error)
}
