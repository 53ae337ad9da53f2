// Package redoubt embeds a replicated, durable store with Redis data types in a Go application. A [Node] is one
// replica. The nodes of a cluster order all writes through Raft and store their state in Pebble.
//
//	node, err := redoubt.Open(redoubt.Config{DataDir: "data"})
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//	visits, err := node.Do(ctx, "INCR", "visits").Int()
//
// # Guarantees
//
// By default, a write is acknowledged only after a majority of the voters have synced it to disk, and a read observes
// every write that was acknowledged before the read began. Config.AppendFsync and Config.Reads can relax these
// guarantees. A write that fails with [ErrUncertain] may or may not take effect, so retry it only if it is idempotent.
//
// # Overview
//
// [Node.Do] executes a single command and returns a [Reply]. [Node.Pipeline] batches commands, [Node.Atomic] and
// [Node.Watch] provide transactions, and [Node.Subscribe] receives published messages. All of them work on any node:
// followers forward writes to the leader.
//
// An application can define its own replicated commands ([Command]), react to leadership and membership changes
// ([Hooks]), and run a background job on one node at a time ([Node.WhileLeader]). [Node.Backup], [Restore], [Archive]
// and [Survivor] cover backups and disaster recovery.
//
// A Node listens only for its peers. To serve Redis clients as well, pass its [Engine] to package server. See
// docs/guides/embed-a-node.md for a guide.
package redoubt

import (
	"context"
	"errors"
	"slices"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/storage/damage"
	"redoubt/raftnode"
)

// These errors are returned by Node.Do and the other methods that execute commands. Test for them with errors.Is. A
// command that was executed and failed returns an Error instead.
var (
	// ErrNoLeader means that no leader was found within Config.RequestTimeout. Nothing was executed.
	ErrNoLeader = nodeinfo.ErrNoLeader
	// ErrUncertain means that the outcome of a write is unknown. The write may have been executed, or may still be.
	ErrUncertain = nodeinfo.ErrUncertain
	// ErrClosed means that the node is closing or has failed. Nothing was executed.
	ErrClosed = nodeinfo.ErrClosed
	// ErrCorrupt means that this node's state is corrupt. Nothing was executed.
	ErrCorrupt = nodeinfo.ErrCorrupt
	// ErrTooOld means that a local read was rejected because this node's state may be older than Config.MaxStaleness.
	ErrTooOld = nodeinfo.ErrStale
	// ErrNotEnabled means that the command was not executed because some node may not support it yet (see
	// Command.Added). A new cluster can also return this error briefly, so retry the command.
	ErrNotEnabled = errors.New("the command is refused until every node knows it")
	// ErrTxDone means that a Tx was used concurrently, or after its Command had returned.
	ErrTxDone = command.ErrTxDone
)

// ErrDamaged matches errors from Open and Node.Err that report a damaged data directory. With Config.SelfHeal, closing
// and reopening the node rebuilds its data from the other members.
var ErrDamaged = damage.Err

// RemovedError is returned by Open and Node.Err if the node was removed from its cluster. Use errors.As with a
// *RemovedError.
type RemovedError = raftnode.RemovedError

// CopyError is returned by Open and Node.Err if the data directory is a copy, and the original is in use or has been
// used since the copy was made. Use errors.As with a *CopyError.
type CopyError = raftnode.CopyError

// ReplacedError is returned by Open and Node.Err if another data directory has replaced this one in the cluster. Use
// errors.As with a *ReplacedError.
type ReplacedError = raftnode.ReplacedError

// Node is one replica of the store. It is safe for concurrent use.
//
// Create a Node with Open, or with Prepare followed by Load, and watch Failed while it runs. Close alone is always
// safe. For a planned stop that keeps the cluster available, call AwaitSpare, HandOver and Close, in that order.
type Node struct {
	node  *node.Node
	hooks Hooks
}

// Open starts a node, creating its data directory if necessary. It does not wait for an election; the first commands
// do. Open may block if the node has no data and must hear from its peers first. Use PrepareContext to bound that wait.
func Open(cfg Config) (*Node, error) {
	n, err := Prepare(cfg)
	if err != nil {
		return nil, err
	}
	if err := n.Load(); err != nil {
		return nil, err
	}
	return n, nil
}

// Prepare performs the fast first phase of Open and leaves opening the data to Load. Between the two calls, the
// application can attach a server, which relays its clients to other nodes while Load runs. Until Load returns, only
// Load, Close and the methods used by package server may be called.
func Prepare(cfg Config) (*Node, error) {
	inner, err := node.Prepare(cfg.resolve())
	if err != nil {
		return nil, err
	}
	return &Node{node: inner, hooks: cfg.Hooks}, nil
}

// PrepareContext is like Prepare, but stops waiting for other nodes or for the archive (see Config.SelfHeal) when ctx
// is done. The node logs what it is waiting for. ctx has no effect once PrepareContext has returned.
func PrepareContext(ctx context.Context, cfg Config) (*Node, error) {
	inner, err := node.PrepareContext(ctx, cfg.resolve())
	if err != nil {
		return nil, err
	}
	return &Node{node: inner, hooks: cfg.Hooks}, nil
}

// Load opens the data of a prepared node and starts it. If Load fails, the node is closed.
func (n *Node) Load() error {
	if err := n.node.Load(); err != nil {
		return err
	}
	n.node.Go(n.runHooks)
	return nil
}

// Join adds a node to a running cluster and creates its data directory. Call Open afterwards.
//
// seeds lists the client addresses of existing members; a host name may resolve to several. Join keeps trying them
// until one admits the node or ctx is done. It does nothing if the directory already belongs to a node, and an
// interrupted Join can be resumed by calling it again.
func Join(ctx context.Context, cfg Config, seeds []string) error {
	return node.Join(ctx, cfg.resolve(), seeds)
}

// Close stops the node and flushes its state, so that no log replay is needed at the next startup. In-flight commands
// fail with ErrClosed or ErrUncertain. Close does not transfer leadership; see HandOver. It is idempotent.
func (n *Node) Close() error { return n.node.Close() }

// AwaitSpare announces that this node is about to stop, and waits until that is safe because the other members form a
// working majority. The node keeps serving meanwhile. AwaitSpare also returns nil if waiting cannot help, for example
// with fewer than three voters.
//
// Call HandOver and Close next even if AwaitSpare fails, because other nodes that are waiting to stop no longer count
// this one as available.
func (n *Node) AwaitSpare(ctx context.Context) error { return n.node.AwaitSpare(ctx) }

// HandOver transfers leadership away from this node, if it is the leader, and waits briefly for the transfer. Calling
// it before Close saves the cluster an election timeout. The node then ignores its Config.LeaderPriority for five
// minutes.
func (n *Node) HandOver() { n.node.HandOver() }

// Failed returns a channel that is closed when the node cannot continue, because of a disk error, damaged data or its
// removal from the cluster. Err reports the cause. The application should close the node, then exit or reopen it.
func (n *Node) Failed() <-chan struct{} { return n.node.Failed() }

// Err returns the error that caused the node to fail, or nil.
func (n *Node) Err() error { return n.node.Err() }

// Snapshot takes a snapshot of this node's state and truncates its log. The node also does this automatically; see
// Config.SnapshotLogBytes.
func (n *Node) Snapshot(ctx context.Context) error { return n.node.Snapshot(ctx) }

// WaitReplicas waits until at least count other members have persisted everything committed before the call, or until
// ctx is done. It returns the number of members that have.
func (n *Node) WaitReplicas(ctx context.Context, count int) (int, error) {
	return n.node.WaitReplicas(ctx, count)
}

// Staleness returns an upper bound on the age of this node's state: the state contains every write that was
// acknowledged longer ago than that. The result is negative until the leader has confirmed the state for the first
// time.
func (n *Node) Staleness() time.Duration { return n.node.Staleness() }

// SetMaxStaleness changes Config.MaxStaleness. Zero or a negative value removes the bound.
func (n *Node) SetMaxStaleness(limit time.Duration) { n.node.SetMaxStaleness(limit) }

// SetReplicaReadOnly changes Config.ReplicaReadOnly.
func (n *Node) SetReplicaReadOnly(on bool) { n.node.SetReplicaReadOnly(on) }

// SetLeaderPriority changes Config.LeaderPriority.
func (n *Node) SetLeaderPriority(priority uint32) { n.node.SetLeaderPriority(priority) }

// Hooks are callbacks for a node's lifecycle, leadership and membership events. Any of them may be nil.
//
// Hooks run sequentially on a dedicated goroutine, so a slow hook delays only later hooks. They may use the node but
// must not close it. Changes that occur while a hook is running are coalesced: the next call reports the latest state,
// and no state is reported twice.
//
//	redoubt.Hooks{Leader: func(n *redoubt.Node, v redoubt.View) { log.Print("leading in term ", v.Term) }}
type Hooks struct {
	// Start is called first, as soon as the node accepts commands.
	Start func(n *Node)
	// Leader, Follower and Candidate are called when the node's role, the term or the leader changes.
	Leader, Follower, Candidate func(n *Node, v View)
	// Members is called at startup and after each membership change.
	Members func(n *Node, members []Member)
	// Stop is called last. err is the cause if the node failed, and nil if it is being closed.
	Stop func(n *Node, err error)
}

// View describes the cluster's leadership as one node sees it.
type View struct {
	Role          string // leader, follower, candidate or learner
	Term, Leader  uint64 // Leader is 0 while none is known
	LeaderAddr    string // the leader's client address; empty if unset or unknown
	LeaderTLSAddr string // the same for TLS clients
	// Live reports whether the leader has responded within the last few heartbeats. If not, it may have failed.
	Live bool
}

// Member describes a cluster member. Some fields are known only to the leader; use Node.Progress to fetch them.
type Member struct {
	ID          uint64
	RaftAddr    string
	ClientAddr  string // empty if the member does not serve clients
	TLSAddr     string // address for TLS clients; empty if unset or not yet known
	Voter       bool   // false for a learner
	Leader      bool
	Self        bool
	Match       uint64 // the last log index known to be on its disk; leader only
	Lag         uint64 // log entries that it still has to receive; leader only
	Active      bool   // it has answered recently; leader only
	Incarnation uint64 // identifies its data directory
	Corrupt     bool   // its state is damaged; known to the leader and the member
	Version     uint32 // the newest cluster version that its build supports; 0 until reported
	Space       string // free disk space: ok, low or none; leader only
	// SentinelAddr and SentinelTLSAddr are the addresses for Sentinel clients; empty if unset or not yet known.
	SentinelAddr, SentinelTLSAddr string
}

// Status returns the node's id, and everything else that INFO, ROLE and RAFT STATUS report. Only the leader knows the
// progress of the other members.
func (n *Node) Status() nodeinfo.Status { return n.node.Status() }

// View returns this node's view of the leadership. It does not block.
func (n *Node) View() View { return View(n.node.View()) }

// Leading reports whether this node believes that it is the leader. It returns false after Close.
func (n *Node) Leading() bool { return n.node.Leading() }

// Members returns the cluster's members without the leader-only fields. It does not block.
func (n *Node) Members() []Member { return membersOf(n.node.Members()) }

// Progress is like Members, but queries the leader to fill in all fields.
func (n *Node) Progress(ctx context.Context) ([]Member, error) {
	members, err := n.node.Progress(ctx)
	return membersOf(members), err
}

func membersOf(members []nodeinfo.Member) []Member {
	var all []Member
	for _, m := range members {
		all = append(all, Member(m))
	}
	return all
}

// reported is the state that the hooks have last seen.
type reported struct {
	view    View
	members []Member
}

// runHooks calls the hooks until the node stops.
func (n *Node) runHooks() {
	if n.hooks.Start != nil {
		n.hooks.Start(n)
	}
	var last reported
	for stopped := false; !stopped; {
		changed := n.node.Changed()
		if !n.node.IsClosing() && n.report(&last) {
			continue // something may have changed meanwhile
		}
		select {
		case <-changed:
		case <-n.node.Closing():
			stopped = true
		case <-n.node.Failed():
			stopped = true
		}
	}
	if n.hooks.Stop != nil {
		n.hooks.Stop(n, n.Err())
	}
}

// report calls the hooks for any changes since last, and reports whether there were any.
func (n *Node) report(last *reported) (changed bool) {
	members := n.Members()
	for i := range members {
		members[i].Leader = false // a new leader is not a membership change
	}
	if !slices.Equal(members, last.members) {
		changed = true
		last.members = members
		if n.hooks.Members != nil {
			n.hooks.Members(n, slices.Clone(members))
		}
	}
	view, before := n.View(), last.view
	if view.Role == before.Role && view.Term == before.Term && view.Leader == before.Leader {
		return changed
	}
	last.view = view
	hook := n.hooks.Follower
	switch view.Role {
	case "leader":
		hook = n.hooks.Leader
	case "candidate":
		hook = n.hooks.Candidate
	}
	if hook != nil {
		hook(n, view)
	}
	return true
}

// ErrNotLeader is the cause with which WhileLeader cancels its work when this node may have lost leadership.
var ErrNotLeader = errors.New("this node does not lead any more")

// leaseRetry is how often a newly elected leader checks whether its lease has started.
const leaseRetry = 20 * time.Millisecond

// WhileLeader runs work whenever this node is the leader. If every node calls it, the work runs on one node at a time
// and fails over with the leadership.
//
// The context passed to work is cancelled when this node learns of another leader, or at the latest when its lease
// expires, which happens before any other node can lead. WhileLeader then waits for work to return, and calls it again
// if the node regains leadership.
//
//	err := node.WhileLeader(ctx, func(ctx context.Context) error {
//		for ctx.Err() == nil {
//			collectGarbage(ctx)
//		}
//		return nil
//	})
//
// If work returns before its context is cancelled, WhileLeader returns its result. Otherwise WhileLeader returns when
// ctx is done, or with ErrClosed when the node is closed.
//
// Work can overlap on two nodes only if it ignores its context, if the process is suspended after work last checked the
// context, or if two machines' clock rates differ by more than 10%. Use a fencing token for anything that must not
// happen twice.
//
// To fence data in Redoubt, write a key, Watch it, and make all writes through Watched.Atomic, which fails once another
// node has written the key. To fence an external system, write a key and use its VERSION as the token. It is higher
// than any previous leader's, so the external system can reject tokens below the highest it has seen.
func (n *Node) WhileLeader(ctx context.Context, work func(ctx context.Context) error) error {
	for {
		if err := n.awaitLease(ctx); err != nil {
			return err
		}
		finished, err := n.lead(ctx, work)
		if finished {
			return err
		}
	}
}

// awaitLease blocks until this node is the leader and holds a lease.
func (n *Node) awaitLease(ctx context.Context) error {
	retry := time.NewTicker(leaseRetry)
	defer retry.Stop()
	for {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case n.node.IsClosing(), n.Err() != nil:
			return ErrClosed
		}
		changed := n.node.Changed()
		if n.node.Lease() > 0 {
			return nil
		}
		var again <-chan time.Time
		if n.Leading() {
			again = retry.C // the lease starts shortly after the election
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
		case <-n.node.Closing():
		case <-n.Failed():
		}
	}
}

// lead runs work for one period of leadership and waits for it to return. finished is false if work was cancelled.
func (n *Node) lead(ctx context.Context, work func(ctx context.Context) error) (finished bool, err error) {
	leading, end := context.WithCancelCause(ctx)
	defer end(nil)
	done := make(chan struct{})
	term := n.View().Term
	go func() {
		defer close(done)
		err = work(leading)
	}()
	lease := time.NewTimer(0)
	defer lease.Stop()
	for leading.Err() == nil {
		changed := n.node.Changed()
		left := n.node.Lease()
		if left <= 0 || n.View().Term != term {
			end(ErrNotLeader)
			break
		}
		lease.Reset(left)
		select {
		case <-changed:
		case <-lease.C:
		case <-leading.Done():
		case <-n.node.Closing():
			end(ErrClosed)
		case <-n.Failed():
			end(ErrClosed)
		case <-done:
			return true, err
		}
	}
	<-done
	return false, nil
}
