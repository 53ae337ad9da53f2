// Package redoubt is a replicated, durable store with Redis's data types, for use inside a Go program. A Node
// is one replica of it: the nodes of a cluster agree on the order of all writes through Raft and keep their
// state in Pebble.
//
//	node, err := redoubt.Open(redoubt.Config{DataDir: "data"})
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//	visits, err := node.Do(ctx, "INCR", "visits").Int()
//
// When a write is answered, it is on the disks of a majority of the nodes. A read sees every write that was
// answered before the read began, unless Config.Reads is ReadsLocal.
//
// Beside single commands (Node.Do) there are pipelines, transactions and subscriptions. The program can add
// commands of its own (Config.Commands), follow what happens to the node (Config.Hooks), and do work on one
// node at a time (Node.WhileLeader). Package redoubt/server serves Redis clients from a Node.
// docs/EMBEDDING.md is the manual.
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
	// ErrCorrupt means that the state of this node is damaged. Nothing was executed.
	ErrCorrupt = nodeinfo.ErrCorrupt
	// ErrTooOld means that a local read was refused because the state of this node may be older than
	// Config.MaxStaleness.
	ErrTooOld = nodeinfo.ErrStale
	// ErrNotEnabled means that not all nodes are known to have the command yet: see Command.Added. It was not
	// executed. The error can also occur briefly in a new cluster, so retry the command.
	ErrNotEnabled = errors.New("the command is refused until every node knows it")
	// ErrTxDone means that a Tx was used after its Command had returned, or by two goroutines at a time.
	ErrTxDone = command.ErrTxDone
)

// ErrDamaged matches the errors of Open and Node.Err that report damage to the data directory. With Config.SelfHeal,
// close the node and open it again: it then gets its data from the other members.
var ErrDamaged = damage.Err

// RemovedError is what Open and Node.Err return for a node that was removed from its cluster. Use errors.As
// with a *RemovedError.
type RemovedError = raftnode.RemovedError

// CopyError is what Open and Node.Err return for a node that runs on a copy of a data directory, if the original is in
// use or was used after the copy was made. Use errors.As with a *CopyError.
type CopyError = raftnode.CopyError

// ReplacedError is what Open and Node.Err return if another data directory has taken the place of the node's. Use
// errors.As with a *ReplacedError.
type ReplacedError = raftnode.ReplacedError

// Node is one replica. Its methods may be called by any number of goroutines.
type Node struct {
	node  *node.Node
	hooks Hooks
}

// Open starts a node on its data directory, which it creates on the first start. It returns before there is a
// leader: the first commands wait for one. A node without data may have to wait for others: see PrepareContext.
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

// Prepare performs the fast first part of Open, and leaves opening the data to Load. Between the two calls the program
// can attach a server to the node, which relays its clients to other nodes while Load runs. Until Load returns, only
// Load, Close and the methods that package server uses may be called.
func Prepare(cfg Config) (*Node, error) {
	inner, err := node.Prepare(cfg.resolve())
	if err != nil {
		return nil, err
	}
	return &Node{node: inner, hooks: cfg.Hooks}, nil
}

// PrepareContext is Prepare for a node that may have to wait for other nodes or for its archive: see Config.SelfHeal.
// The node logs what it waits for, and waits until ctx ends. ctx has no effect after the call.
func PrepareContext(ctx context.Context, cfg Config) (*Node, error) {
	inner, err := node.PrepareContext(ctx, cfg.resolve())
	if err != nil {
		return nil, err
	}
	return &Node{node: inner, hooks: cfg.Hooks}, nil
}

// Load opens the data of a node that Prepare has returned, and starts it. After an error the node is closed.
func (n *Node) Load() error {
	if err := n.node.Load(); err != nil {
		return err
	}
	n.node.Go(n.runHooks)
	return nil
}

// Join creates the data directory of a node that joins a running cluster. Call Open afterwards. It asks the members at
// seeds, which are client addresses, until one of them admits the node or ctx ends. A host name may stand for several
// addresses. If the directory already belongs to a node, Join does nothing. An interrupted Join can be resumed by
// calling it again.
func Join(ctx context.Context, cfg Config, seeds []string) error {
	return node.Join(ctx, cfg.resolve(), seeds)
}

// Close stops the node and makes its state durable, so that the next start has nothing to replay. Commands
// under way fail with ErrClosed or ErrUncertain. Close does not wait for another leader: see HandOver. Close is
// idempotent.
func (n *Node) Close() error { return n.node.Close() }

// AwaitSpare tells the other members that this node is about to stop, and waits until they are a majority that works
// without it. It also returns nil if waiting cannot help, as with fewer than three voters. The node serves meanwhile.
// Call HandOver and Close next, also after an error, because other nodes that want to stop no longer count on this one.
func (n *Node) AwaitSpare(ctx context.Context) error { return n.node.AwaitSpare(ctx) }

// HandOver transfers leadership to another node if this node is the leader, and waits briefly for the transfer. Call it
// before Close, so that the other nodes do not have to wait for an election timeout. For the next five minutes, the
// node makes no use of its Config.LeaderPriority.
func (n *Node) HandOver() { n.node.HandOver() }

// Failed returns a channel that is closed when the node cannot continue: after a disk error, when its data is damaged,
// or when it was removed from the cluster. Err says why. Close the node then, and end the process or open the node
// again.
func (n *Node) Failed() <-chan struct{} { return n.node.Failed() }

// Err returns why the node has failed, or nil.
func (n *Node) Err() error { return n.node.Err() }

// Snapshot makes a snapshot of this node's state and truncates its log. The node does so by itself when the
// log has grown: see Config.SnapshotLogBytes.
func (n *Node) Snapshot(ctx context.Context) error { return n.node.Snapshot(ctx) }

// WaitReplicas waits until at least count other members have on disk what was committed before the call, or
// until ctx ends. It returns how many have it.
func (n *Node) WaitReplicas(ctx context.Context, count int) (int, error) {
	return n.node.WaitReplicas(ctx, count)
}

// Staleness returns an upper bound on the age of this node's state: the state contains every write that was
// acknowledged longer ago than that. The result is negative until the leader has confirmed the state for the first
// time.
func (n *Node) Staleness() time.Duration { return n.node.CatchUp().Staleness() }

// SetMaxStaleness changes Config.MaxStaleness. Zero or a negative value removes the bound.
func (n *Node) SetMaxStaleness(limit time.Duration) { n.node.CatchUp().SetMaxStaleness(limit) }

// SetReplicaReadOnly changes Config.ReplicaReadOnly.
func (n *Node) SetReplicaReadOnly(on bool) { n.node.SetReplicaReadOnly(on) }

// SetLeaderPriority changes Config.LeaderPriority.
func (n *Node) SetLeaderPriority(priority uint32) { n.node.SetLeaderPriority(priority) }

// Hooks are functions that the node calls when something happens to it. One goroutine calls them, one after
// the other, so a slow hook delays only the following hooks. They may use the node but not close it. Changes that
// happen while a hook runs are not queued: the next call reports the latest state, and no state is reported twice.
//
//	redoubt.Hooks{Leader: func(n *redoubt.Node, v redoubt.View) { log.Print("leading in term ", v.Term) }}
type Hooks struct {
	// Start is called first, as soon as the node accepts commands.
	Start func(n *Node)
	// Leader, Follower and Candidate are called when the role of the node, the term or the leader has changed.
	Leader, Follower, Candidate func(n *Node, v View)
	// Members is called at the start and whenever the members of the cluster have changed.
	Members func(n *Node, members []Member)
	// Stop is called last. err is nil if the node is being closed, and is the cause if the node has failed.
	Stop func(n *Node, err error)
}

// View is a node's current knowledge of the leadership.
type View struct {
	Role          string // leader, follower, candidate or learner
	Term, Leader  uint64 // Leader is 0 while none is known
	LeaderAddr    string // for clients; empty if it is not known or the leader has none
	LeaderTLSAddr string // for clients with TLS
	// Live says that the leader has answered within the last few heartbeats. Otherwise the leader may have failed.
	Live bool
}

// Member is a member of the cluster. Only the leader knows some of the fields; Node.Progress asks it.
type Member struct {
	ID          uint64
	RaftAddr    string
	ClientAddr  string // empty if the member has no listener for clients
	TLSAddr     string // for clients with TLS; empty if there is none or it is not known yet
	Voter       bool   // false for a learner
	Leader      bool
	Self        bool
	Match       uint64 // the last log index known to be on its disk; leader only
	Lag         uint64 // log entries that it still has to receive; leader only
	Active      bool   // it has answered recently; leader only
	Incarnation uint64 // of its data directory
	Corrupt     bool   // its state is damaged; known to the leader and the member
	Version     uint32 // the newest cluster version that its build knows; 0 until it has said so
	Space       string // free disk space: ok, low or none; leader only
	// SentinelAddr and SentinelTLSAddr are for clients of Redis Sentinel; empty if there is none or it is not known
	// yet.
	SentinelAddr, SentinelTLSAddr string
}

// View returns who leads. It does not wait.
func (n *Node) View() View { return View(n.node.View()) }

// Leading reports whether this node believes that it is the leader. It returns false after Close.
func (n *Node) Leading() bool { return n.node.Leading() }

// Members returns the members of the cluster, without the fields that only the leader knows. It does not wait.
func (n *Node) Members() []Member { return membersOf(n.node.Members()) }

// Progress returns the members of the cluster with all fields. It asks the leader.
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

// report calls the hooks for what has changed since last. It returns false if nothing has.
func (n *Node) report(last *reported) (changed bool) {
	members := n.Members()
	for i := range members {
		members[i].Leader = false // a change of the leader is not one of the members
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

// ErrNotLeader is the cause with which the context of WhileLeader's work ends when this node may no longer be the
// leader.
var ErrNotLeader = errors.New("this node does not lead any more")

// leaseRetry is how often a node that has become the leader checks whether its lease has begun.
const leaseRetry = 20 * time.Millisecond

// WhileLeader runs work while this node leads. If every node of a cluster calls it, one of them works at a
// time, and another one begins when that node fails. The context of work ends when another leader is heard of
// and, at the latest, when the lease of this node ends: before any other node can lead. WhileLeader waits for
// work to return, and runs it again when the node leads again.
//
//	err := node.WhileLeader(ctx, func(ctx context.Context) error {
//		for ctx.Err() == nil {
//			collectGarbage(ctx)
//		}
//		return nil
//	})
//
// It returns the result of work if work returned before its context was cancelled. Otherwise it returns when ctx ends,
// or with ErrClosed when the node is closed.
//
// Two nodes can work at the same time only if work ignores its context, if the process was suspended after work last
// checked the context, or if the clocks of two machines differ in speed by more than a tenth. Protect anything that
// must not happen twice with a fencing token. For data in Redoubt: write a key, Watch it, and make all writes with
// Watched.Atomic, which fails once another node has written that key. For anything else: write a key, ask for its
// VERSION, which is higher than that of every leader before, and let the other side refuse a version that is lower than
// one it has seen.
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

// awaitLease returns when this node leads and has a lease.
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
			again = retry.C // the lease begins a little after the role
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

// lead runs work until it returns. finished is false if its context had ended before.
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
