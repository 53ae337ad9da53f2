// Package mover migrates slots between shards. It runs on each shard's leader: the home shard plans moves, the source
// copies the slots, the target applies the source's decision, and both delete leftover rows. See Agent for the
// protocol.
//
//	agent.go      the leader's loop, and the target's duties
//	planner.go    begins and ends moves on the home shard
//	balancer.go   measures slot sizes and sets the balancing goal
//	migration.go  copies slots and decides the move on the source
//	serve.go      submits steps to a shard, and serves such requests
//
// The package starts no goroutines and blocks only in the methods of Node and Peers, so a simulation can drive it
// deterministically.
package mover

import (
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// Node is the part of a node that this package uses.
type Node interface {
	// View is link.Cluster.View.
	View() *shard.View
	// Hidden returns the size of the rows that are stored locally for slots that the shard does not serve.
	Hidden() fsm.Size
	// Leading reports whether the node believes it is the leader.
	Leading() bool
	// Prepared reports whether the shard has copied the home shard's users and settings.
	Prepared() bool
	// Version returns the cluster version.
	Version() uint32

	// Log proposes a call and returns its reply once this node has applied it. The call is subject to the same memory
	// and disk limits as a client's. After an error it may still be executed.
	Log(call fsm.Call) (resp.Reply, error)
	// Read executes a linearizable read.
	Read(call fsm.Call) (resp.Reply, error)
	// Barrier returns when this node has applied everything that was committed before the call.
	Barrier() error
	// Sync blocks until everything this node had applied at the time of the call is durable on a majority.
	Sync() error
	// Snapshot returns the state that this node has applied.
	Snapshot() (*fsm.SlotSnapshot, error)

	// LogTime returns the log time that the next entry would get, in milliseconds. Followers may not know it.
	LogTime() (now int64, known bool)
	// LogAhead returns how far log time is ahead of the wall clock, in milliseconds.
	LogAhead() int64
	// Clock returns the time of a monotonic clock.
	Clock() time.Duration
	// Sleep waits. It returns false if the node is closing.
	Sleep(d time.Duration) bool
	Rand() uint64
}

// Peers reaches the other shards.
type Peers interface {
	// Call passes a request to Serve on a node of a shard, preferably its leader. After an error the request may still
	// be executed.
	Call(to shard.ID, request []byte, timeout time.Duration) (reply []byte, err error)
}

const (
	// idleInterval is the delay between steps, and busyInterval replaces it while a move is in progress.
	idleInterval, busyInterval = 100 * time.Millisecond, 25 * time.Millisecond
	// callTimeout bounds a call to another shard.
	callTimeout = 5 * time.Second
	// askAfterMS is how long a target waits for the source's decision before polling for it.
	askAfterMS = 200
	// abandonAfterMS is how long a target keeps a partial copy after the source has gone silent.
	abandonAfterMS = 30_000
	// readyVoters is how many voters a new shard needs before it receives slots, unless the home shard has fewer.
	readyVoters = 3
)

// DefaultLimit bounds the size of one move, and thereby how long writes are fenced.
var DefaultLimit = fsm.Size{Rows: 50_000, Bytes: 16 << 20}

// Config holds an Agent's dependencies.
type Config struct {
	Node   Node
	Peers  Peers
	Limit  fsm.Size // the maximum size of one move; zero selects DefaultLimit
	Logger *zap.Logger
}

// Agent drives slot moves on behalf of its shard. Every node has one, but it is idle unless the node is the leader.
//
// A move passes a range of slots from one Raft group to another while clients keep writing to them. The groups share
// neither a log nor a clock, either may change leaders at any time, and requests between them may be lost, delayed or
// duplicated. The move is therefore a two-phase commit that the source coordinates. Every transition is a shard.Step in
// the log of one shard, and is validated against that shard's shard.Record when applied. The invariants are:
//
//   - At most one shard serves a slot. The source stops at Leave, and the target starts only after learning of Leave.
//   - The source decides each move exactly once. After Ready, the target keeps its copy until it learns the decision.
//   - A record is synced to a majority before another shard sees it (see execute). Otherwise a power failure could undo
//     a promise or a decision on which the other shard has already acted.
//   - Only one move is in progress in the cluster, and moves are numbered, so a stale step is recognizable.
//
// The steps of a move are:
//
//  1. The home shard logs Begin and sends the new map to the source (planner.step).
//  2. The source trims the range to the size limit and submits Open to the target. Open carries a random token, which
//     keeps the target from mixing data sent by different leaders of the source.
//  3. The source sends a snapshot of the slots as a sequence of Piece steps, followed by a few rounds of changes
//     (migration.copy). The target stores them as hidden rows, which clients cannot see.
//  4. The source logs Fence, which blocks writes to the slots. It takes a snapshot that includes the fence, syncs it,
//     and sends the remaining changes (migration.lastRound).
//  5. The target checks the piece count and the total size, and logs Ready.
//  6. The source logs Leave. This is the commit point.
//  7. The target logs Settle and starts serving the slots.
//  8. The source deletes its copy with Purge steps, and the home shard logs End, which updates the map.
//
// If anything fails before step 6, or steps 4 and 5 exceed the move-pause setting, the source logs Keep, which lifts
// the fence. Keep is a no-op if Leave was committed after all. The target then purges its copy, and the planner backs
// off. A new source leader never resumes its predecessor's copy; it aborts the move in the same way. A target that
// hears nothing logs Abandon if it has not yet logged Ready, and otherwise polls the source for the decision.
//
// Expiry times are in log time, which differs between shards. Open fixes an offset (the shift) by which the source
// translates them. Leave fails if the logs have since drifted so far that keys would expire early, and Settle is
// rejected until the target's log time has reached that of Leave, so that an expired key cannot reappear.
//
// All protocol state lives in the replicated records, so safety does not depend on which node runs an Agent, or on how
// many believe they lead. The Agent's own fields hold only pacing and sizing state, and are owned by the goroutine that
// calls Step. Serve handles requests from other shards concurrently and does not touch the Agent.
type Agent struct {
	caller
	planner planner
	source  source
}

// caller submits steps on behalf of an Agent and its components.
type caller struct {
	node   Node
	peers  Peers
	logger *zap.Logger
}

func (c caller) submit(to shard.ID, step shard.Step) (Answer, error) {
	return c.submitWithin(to, step, callTimeout)
}

// submitWithin is like Submit, but fails if the shard is suspended or has sharding turned off.
func (c caller) submitWithin(to shard.ID, step shard.Step, timeout time.Duration) (Answer, error) {
	answer, err := Submit(c.node, c.peers, to, step, timeout)
	switch _, isPiece := step.(*shard.Piece); {
	case err != nil || isPiece:
	case answer.Record == nil:
		err = shard.ErrOff
	case answer.Record.Suspended:
		err = shard.ErrSuspended
	}
	return answer, err
}

// New returns an agent.
func New(cfg Config) *Agent {
	if cfg.Limit == (fsm.Size{}) {
		cfg.Limit = DefaultLimit
	}
	c := caller{cfg.Node, cfg.Peers, cfg.Logger}
	return &Agent{
		caller:  c,
		planner: planner{caller: c, balancer: balancer{caller: c}, failures: map[direction]await.Backoff{}},
		source:  source{caller: c, limit: cfg.Limit, overruns: map[slots.Range]int{}},
	}
}

// Run calls Step repeatedly until the node closes.
func (a *Agent) Run() {
	for a.node.Sleep(a.Step()) {
	}
}

// Step performs any pending work and returns the delay before the next call. On the source, a single call runs an
// entire migration.
func (a *Agent) Step() (delay time.Duration) {
	delay = idleInterval
	for _, duty := range []func(*shard.View) error{
		a.learn, a.announce, a.planner.step, a.source.step, a.settle, a.purge,
	} {
		view := a.node.View()
		if view == nil || view.Suspended || !a.node.Leading() {
			return idleInterval
		}
		if err := duty(view); err != nil {
			a.logger.Debug("a step of the mover has failed, and will be repeated", zap.Error(err))
		}
		if view.Map.Move != nil || a.node.Hidden().Rows > 0 {
			delay = busyInterval
		}
	}
	return delay
}

func isUp(v *shard.View, id shard.ID) bool {
	r := v.Report(id)
	return r != nil && r.Up && !r.Suspended
}

// learn fetches the map if the home shard has a newer one, or if the local copy may be missing fields that were
// stripped before an upgrade.
func (a *Agent) learn(v *shard.View) error {
	if v.Self == shard.Home || !isUp(v, shard.Home) {
		return nil
	}
	own, ofHome := v.Report(v.Self), v.Report(shard.Home)
	newer := ofHome.Epoch > v.Map.Epoch
	mayBeStripped := !v.Map.HomeCatalog && own != nil && min(own.Version, ofHome.Version) >= gate.HomeCatalog
	if !newer && !mayBeStripped {
		return nil
	}
	home, err := a.submit(shard.Home, nil)
	if err != nil || !newer && !home.Record.Map.Completes(&v.Map) {
		return err
	}
	return logStep(a.node, &shard.Learn{Map: &home.Record.Map})
}

// announce updates this shard's entry in the map when it is outdated, or when the shard becomes ready to receive slots.
func (a *Agent) announce(v *shard.View) error {
	own := v.Report(v.Self)
	if !v.Listed() || !isUp(v, shard.Home) || own == nil || len(own.Members) == 0 {
		return nil
	}
	step := &shard.Announce{
		ID:    v.Self,
		Group: v.Group,
		Ready: a.node.Prepared() && voters(own) >= min(readyVoters, voters(v.Report(shard.Home))),
	}
	step.HomeChannels = v.Self != shard.Home && v.Map.Placement != nil &&
		min(own.Version, v.Report(shard.Home).Version) >= gate.HomeChannels
	for _, m := range own.Members {
		step.Peers = append(step.Peers, m.PeerAddr)
	}
	slices.Sort(step.Peers)
	if entry := v.Map.Shard(v.Self); slices.Equal(entry.Peers, step.Peers) && (!entry.Joining || !step.Ready) &&
		entry.HomeChannels == step.HomeChannels {
		return nil
	}
	home, err := a.submit(shard.Home, step)
	if err != nil || v.Self == shard.Home {
		return err
	}
	return logStep(a.node, &shard.Learn{Map: &home.Record.Map})
}

func voters(r *shard.Report) (n int) {
	for _, m := range r.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

// settle resolves an incoming move whose source has gone quiet.
func (a *Agent) settle(v *shard.View) error {
	now, known := a.node.LogTime()
	if !v.In.Pending() || !known || now < v.In.Heard+askAfterMS {
		return nil
	}
	if v.In.Phase == shard.Opened { // normally the next map ends such a move
		if now < v.In.Heard+abandonAfterMS {
			return nil
		}
		return logStep(a.node, &shard.Abandon{Move: v.In.Move})
	}
	source, err := a.submit(v.In.From, nil)
	if err != nil || source.Record.Out.Move != v.In.Move || !source.Record.Out.Decided(v.In.Move) {
		return err
	}
	return logStep(a.node, (*shard.Settle)(&source.Record.Out))
}

// purgesPerStep bounds the Purge entries per Step, so that purging does not starve the other duties.
const purgesPerStep = 16

// purge deletes the hidden rows left behind by a move.
func (a *Agent) purge(v *shard.View) (err error) {
	for i := 0; i < purgesPerStep && err == nil && !v.In.Pending() && a.node.Hidden().Rows > 0; i++ {
		err = logStep(a.node, &shard.Purge{})
	}
	return err
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[shard.Refusal](err)
	return ok
}
