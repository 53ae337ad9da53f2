package server

import (
	"context"
	"net"
	"time"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
)

// Engine is the replicated store behind the server: the result of redoubt.Node.Engine. Releases may add methods, so a
// wrapper must embed it. A request's arguments are only valid until it is answered.
type Engine interface {
	// Do executes the calls in order and fills in the replies. If any call writes, the whole request becomes one log
	// entry, unless it changes nothing. Otherwise it is a linearizable read, or a local read if the request or the
	// engine's configuration allows one. Do blocks for a bounded time. On error, the replies are invalid:
	//   - After nodeinfo.ErrNoLeader, ErrStale, ErrClosed, ErrCorrupt or ErrUsersChanged, nothing was executed.
	//   - After nodeinfo.ErrUncertain, the writes may still take effect, and the engine may still use the request.
	//   - Any other error comes from reading the store.
	Do(req *fsm.Request) error
	// TryRead and BeginWrite are non-blocking forms of Do for read-only and writing requests. TryRead also accepts a
	// request for which MayChangeNothing is true. Unless the result is nodeinfo.Done, the caller continues as follows:
	//   - nodeinfo.MustWait: nothing was executed. Pass the request to Do.
	//   - nodeinfo.MustLog: pass the request to BeginWrite.
	//   - nodeinfo.Later: the callback will be called once, and must not block. done receives the error that Do would
	//     return. After ready(nil), call TryRead again with passed set; after an error, pass the request to Do.
	TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress
	BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress
	// AwaitVersions waits for an imminent increase of the cluster version, as after bootstrap or at the end of an
	// upgrade. It returns only those errors of Do that mean nothing was executed.
	AwaitVersions(ctx context.Context) error
	// Observe registers an observer for the entries that this node applies from now on.
	Observe(o fsm.Observer)
	// Broadcast sends a message to all other nodes, which get it at most once and in order. It must not block.
	Broadcast(message []byte)
	// Listen registers the handler for other nodes' broadcasts.
	Listen(h nodeinfo.BroadcastHandler)
	// Deliveries confirms that the other nodes have received published messages.
	Deliveries() nodeinfo.Deliveries
	// Shards returns the link to the other shards. It may be used before Opened.
	Shards() link.Cluster
	Status() nodeinfo.Status
	// BriefStatus is cheap enough to poll. It omits state machine statistics and replication progress.
	BriefStatus() nodeinfo.Status
	// Stalls reports what delayed the node during a wait that has just ended.
	Stalls(wait time.Duration) phase.Times
	// OpeningStall returns the node's id, and how long disk writes have been stalled while it opens its data.
	OpeningStall() (id uint64, stalled time.Duration)
	// RecentLoad reports the costliest calls and their clients.
	RecentLoad() load.Report
	// HasJoined reports whether the node has joined a cluster of other nodes.
	HasJoined() bool
	// OfferSettings gives the node the configured values of cluster-wide settings and users.
	OfferSettings(values map[string]string)
	// Memory returns the size of the data set and its limit. It must not block.
	Memory() fsm.Memory
	// Settings returns the settings of the cluster. It must not block.
	Settings() fsm.Settings
	// Users returns the users in this node's state. It must not block.
	Users() *fsm.Users
	// Version returns the cluster version: see command.Spec.
	Version() uint32
	// View returns which node leads. It is called for each command, and must not block.
	View() nodeinfo.View
	// Members lists the members, without the fields that only the leader knows. It must not block.
	Members() []nodeinfo.Member
	// Progress asks the leader for each member's replication progress.
	Progress(ctx context.Context) ([]nodeinfo.Member, error)
	// Staleness returns an upper bound on this node's lag: it has applied every write acknowledged longer ago than
	// that. The result is negative if the bound is unknown. It must not block.
	Staleness() time.Duration
	// Opened is closed when the node has opened its data, and never if that fails. Until then a server may only be
	// created and relay clients, and Status, Users and Staleness describe an empty node.
	Opened() <-chan struct{}
	// Started is closed when the node knows whether it is behind, at most a second after Opened.
	Started() <-chan struct{}
	// Behind reports whether the node lags so far that another node should serve its clients. Loading reports whether
	// it has been behind ever since startup. Current reports whether it can serve other nodes' clients. None of them
	// blocks.
	Behind() bool
	Loading() bool
	Current() bool
	// Relay connects to another node, which serves a client for as long as carry runs. to is the node's ID, or 0 for
	// any up-to-date node. about is passed to that node's SetRelayed callback. If secret is set, the client's data must
	// only travel over TLS. CanRelay reports whether the last relay attempt found a node, and does not block.
	Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error)
	CanRelay() bool
	// SetRelayed sets the function that accepts the clients that other nodes relay. take owns the connection unless it
	// returns an error.
	SetRelayed(take func(from uint64, about []byte, client net.Conn) error)
	// TimeOfDay returns the time of the cluster, even if the clock of this node is wrong. It must not block.
	TimeOfDay() time.Time
	// SetMaxStaleness limits the staleness of local reads; 0 means no limit.
	SetMaxStaleness(limit time.Duration)
	// ReplicaReadOnly returns the setting replica-read-only, and whether the node rejects writes because of it. It must
	// not block.
	ReplicaReadOnly() (set, refuses bool)
	SetReplicaReadOnly(on bool)
	SetLeaderPriority(priority uint32)
	PeerTLS() redoubt.PeerTLS
	SetPeerTLS(mode redoubt.PeerTLS)
	// Time registers a function that receives the durations of the node's background work. note does not block.
	Time(note func(event nodeinfo.Event, took time.Duration))
	// HasSecret reports whether joining nodes must prove that they know a cluster secret: see command.ProvesSecret.
	HasSecret() bool
	// Raft executes a subcommand of RAFT.
	Raft(ctx context.Context, args [][]byte) resp.Reply
	// Snapshot makes a snapshot of the state and waits for it.
	Snapshot(ctx context.Context) error
	// WaitReplicas waits until n other nodes have persisted all writes acknowledged so far. It returns how many have,
	// even if ctx is done first.
	WaitReplicas(ctx context.Context, n int) (int, error)
	// Synced returns a function that reports whether this node has persisted all writes that it acknowledged before
	// Synced was called. WaitReplicas also waits for that.
	Synced() func() bool
	// Durable returns the index of the last applied entry that a majority has synced.
	Durable() uint64
}
