package node

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/archiver"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/catchup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/disk"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/lane"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/quarantine"
	"redoubt/internal/node/replica"
	"redoubt/internal/node/request"
	"redoubt/internal/node/settings"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/keeper"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/repair"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/system/sizes"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// resignTimeout bounds the wait for another leader when a node stops.
const resignTimeout = 2 * time.Second

// Node is one replica. Its methods are safe for concurrent use.
type Node struct {
	cfg      Config
	platform platform
	id       datadir.Identity // as of Prepare
	table    *command.Table
	life     *lifecycle
	changed  signal      // fires when the leader or the members change
	readOnly atomic.Bool // see Config.ReplicaReadOnly

	// Created by Prepare.
	dir      *datadir.Dir
	space    *disk.Monitor
	marker   *damageMarker
	auditor  auditor
	peers    raftnode.Transport
	state    *replica.Replica
	timings  *timings
	bulk     *bulk.Budget
	offer    *settings.Offer
	joinGate *join.Gate
	hub      *hub
	watchdog *disk.Watchdog
	catchUp  *catchup.Tracker
	relays   *relays
	shard    *shardNode
	keeper   *keeper.Keeper
	link     *link.Link // nil if the node can never be a shard

	// Created by Load, and nil until then.
	log        *raftlog.Log
	group      *raftnode.Group
	versions   *versions
	requests   *request.Executor
	lane       *lane.Lane
	backups    *backup.Manager
	archiver   *archiver.Archiver
	quarantine *quarantine.Keeper
	repairer   *repair.Repairer // nil if link is nil
	reporter   *reporter
	recent     *recentFaults
	raft       *raftCommand

	// Referenced from Prepare on, and connected to the group by Load.
	timestamps readTimestamps
	deliveries deliveries

	answerMu    sync.RWMutex // keeps the log open for an inquiry on a client port, which Close does not wait for
	isLogClosed bool
}

// platform holds the dependencies that the deterministic simulation replaces in order to drive a node from one
// goroutine. Real nodes derive them from Config.Options.
type platform struct {
	fs      vfs.FS
	rand    func() uint64        // for IDs and seeds
	wall    func() time.Time     // the wall clock
	clock   func() time.Duration // monotonic; nil selects the system clock
	boot    func() string        // identifies the current boot of the machine
	listen  func(Config) (raftnode.Transport, error)
	group   func(raftnode.Config) (*raftnode.Group, error)
	waits   request.Waits          // nil: request.Blocking
	archive func(*archiver.Config) // changes the settings of the archiver; may be nil

	deterministic bool // the databases are opened in turn, and Pebble does not compact on its own
	sizes         sizes.Overrides
}

func (c Config) platform() platform {
	env := c.env()
	return platform{
		fs:     env.FS,
		rand:   rand.Uint64,
		wall:   env.Wall,
		boot:   env.Boot,
		listen: listenTCP,
		group:  raftnode.Open,
		sizes:  c.Sizes,
	}
}

// Load opens the data and starts the node. It does not wait for a leader; requests do. If it fails, the node is closed.
// A concurrent Close waits for Load, so that the directory is not unlocked while in use.
func (n *Node) Load() error {
	err := n.life.start(func() ([]task, error) {
		if err := n.rivals(n.identityCopy).Check(n.life.ctx); err != nil {
			return nil, err
		}
		tasks, err := n.load()
		if err != nil {
			return nil, n.marker.loadFailed(n.space.Explain(err))
		}
		tasks = append(tasks, n.rivals(n.ownCopy).Run, n.explainHalts)
		if n.versions.beginBootstrap() {
			tasks = append(tasks, n.versions.endBootstrap)
		}
		if n.link != nil {
			tasks = append(tasks, n.repairer.Run)
			tasks = append(tasks, n.startShardKeeper()...)
			n.link.Start(n.life.ctx)
			if err := n.listenForShards(); err != nil {
				return nil, err
			}
			tasks = append(tasks, n.link.Run, n.watchForShards)
		}
		return append(tasks, n.healingTasks()...), nil
	})
	if err != nil {
		return oneline.Error(errors.Join(err, n.Close()))
	}
	return nil
}

// Close stops the node and makes its state durable, so that the next start has nothing to replay. Requests in flight
// fail. Close may be called more than once.
func (n *Node) Close() error {
	n.life.cancel()
	n.hub.subscribers.close()
	return n.space.Explain(n.life.close())
}

// close shuts the components down in dependency order. The group stops before the tasks are awaited, because that fails
// the proposals on which they are blocked. The state and the log close after all their users. The directory comes last,
// since another process may open the files as soon as it is unlocked.
func (n *Node) close() error {
	stop := n.peers.Close
	if n.group != nil {
		n.archiver.Wait()
		n.backups.Close()
		n.leaveEndpoints()
		stop = n.group.Close
	}
	err := stop()
	n.life.tasks.Wait()
	n.answerMu.Lock()
	n.isLogClosed = true
	n.answerMu.Unlock()
	err = errors.Join(err, n.state.Close())
	if n.log != nil {
		err = errors.Join(err, n.log.Close())
	}
	return errors.Join(err, n.marker.close(), n.dir.Close())
}

// Opened returns a channel that is closed when Load has opened the data. If Load fails, the channel stays open.
func (n *Node) Opened() <-chan struct{} { return n.life.opened.Done() }

// Closing returns a channel that is closed when Close is called.
func (n *Node) Closing() <-chan struct{} { return n.life.ctx.Done() }

// IsClosing reports whether Close was called.
func (n *Node) IsClosing() bool { return n.life.ctx.Err() != nil }

// Go runs f in a goroutine, unless the node is closed. Close waits for f, so f must return after Closing.
func (n *Node) Go(f func()) { n.life.run(f) }

// Failed returns a channel that is closed when the node cannot continue. Err returns the reason.
func (n *Node) Failed() <-chan struct{} { return n.group.Failed() }

// Err returns why the node has failed, or nil.
func (n *Node) Err() error { return oneline.Error(n.marker.runFailed(n.space.Explain(n.group.Err()))) }

// Requests returns the request executor. It is nil before Load.
func (n *Node) Requests() *request.Executor { return n.requests }

// Current reports whether the node is up to date and healthy, and so can accept relayed clients.
func (n *Node) Current() bool {
	return n.catchUp.Current() && n.group.Corrupt() == "" && !n.IsClosing()
}

// AwaitVersions blocks while the cluster version or the custom command version is about to be raised.
func (n *Node) AwaitVersions(ctx context.Context) error {
	if err := n.versions.Await(ctx); err != nil || n.catchUp.Staleness() >= 0 {
		return err
	}
	// A node that has not caught up since startup may not have applied the version change yet.
	return request.ClientError(n.group.ReadBarrier())
}

// Raft executes a subcommand of RAFT. args[0] is RAFT itself.
func (n *Node) Raft(ctx context.Context, args [][]byte) resp.Reply {
	if strings.EqualFold(string(args[1]), "JOIN") && join.IsInquiry(args[2:]) {
		if inquiry.HasQuestion(args[2:]) {
			return n.responder().Reply(ctx, n.joinGate, args[2:])
		}
		return n.answer().Reply(n.joinGate, args[2:])
	}
	if string(args[1]) == command.CheckLogin {
		return n.joinGate.Recheck(args[2:])
	}
	return n.raft.execute(ctx, args)
}

// Table returns the node's command table.
func (n *Node) Table() *command.Table { return n.table }

// HasSecret reports whether the cluster has a secret that joining nodes must prove.
func (n *Node) HasSecret() bool { return n.cfg.Secrets.HasSecret() }

// Version returns the cluster version, which determines how the state machine executes commands.
func (n *Node) Version() uint32 { return n.state.Version() }

// Memory returns the size of the data set and its limit.
func (n *Node) Memory() fsm.Memory { return n.state.Memory() }

// Users returns the users of the cluster, as of the last applied entry.
func (n *Node) Users() *fsm.Users { return n.state.Users() }

// Settings returns the settings of the cluster, as of the last applied entry.
func (n *Node) Settings() fsm.Settings { return n.state.Settings() }

// TimeOfDay returns the cluster's wall-clock time: see raftnode.Group.TimeOfDay.
func (n *Node) TimeOfDay() time.Time { return n.group.TimeOfDay() }

// Changed returns a channel that is closed at the next change of the leader, of this node's role, or of the members.
func (n *Node) Changed() <-chan struct{} { return n.changed.next() }

// Leading reports whether this node believes it is the leader. It is false once the node is closing.
func (n *Node) Leading() bool { return !n.IsClosing() && n.group.View().Leader == n.id.NodeID }

// Lease returns the time left on this node's leader lease, or 0 if it holds none.
func (n *Node) Lease() time.Duration {
	_, left := n.group.LeaderLease()
	return left
}

// HandOver transfers leadership if this node is the leader and there is another voter. The node stops asking for
// leadership afterwards.
func (n *Node) HandOver() {
	if err := n.group.Resign(resignTimeout); err != nil {
		n.cfg.Logger.Warn("failed to hand over leadership", zap.Error(err))
	}
}

func (n *Node) voters() (count int) {
	for _, m := range n.group.Members() {
		if !m.Learner {
			count++
		}
	}
	return count
}

// Snapshot makes a snapshot of this node's state and truncates its log.
func (n *Node) Snapshot(context.Context) error {
	if n.IsClosing() {
		return nodeinfo.ErrClosed
	}
	_, err := n.group.MakeSnapshot()
	return request.ClientError(err)
}

// Backup writes a backup to w. It contains every write that any node acknowledged before the call.
func (n *Node) Backup(ctx context.Context, w io.Writer) (h backup.Header, err error) {
	if ctx.Err() != nil {
		return h, context.Cause(ctx)
	}
	if n.group.Corrupt() != "" {
		return h, nodeinfo.ErrCorrupt
	}
	if err := n.group.BackupBarrier(); err != nil {
		return h, request.ClientError(err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(n.life.ctx, func() { cancel(nodeinfo.ErrClosed) })()
	h, err = n.backups.Write(ctx, w)
	return h, request.ClientError(err)
}
