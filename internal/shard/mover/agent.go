// Package mover does the work of a shard's leader: it plans moves at the home, copies slots at the source, settles
// moves at the target, and deletes the rows that a move has left.
//
// Safety does not depend on who runs this code, or how often. It rests on the checks of the logged steps, and on one
// rule that this package keeps: a record is synced before another shard hears of it.
//
// The package starts no goroutine and waits only in the methods of Node and Peers, so a simulation can step it.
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
	// Hidden returns the size of the hidden rows, as the node has applied it.
	Hidden() fsm.Size
	// Leading reports whether the node believes that it leads.
	Leading() bool
	// Prepared reports whether the shard has the users and the settings of the home.
	Prepared() bool
	// Version returns the cluster version.
	Version() uint32

	// Log logs a call, and returns its reply once this node has applied it. A call that needs memory or disk space
	// which the shard lacks gets the same error reply as a client's. After an error the call may still be executed.
	Log(call fsm.Call) (resp.Reply, error)
	// Read executes a read that sees everything that was committed before the call.
	Read(call fsm.Call) (resp.Reply, error)
	// Barrier returns when this node has applied everything that was committed before the call.
	Barrier() error
	// Sync returns when a majority has on disk what this node had applied before the call.
	Sync() error
	// Snapshot returns the state that this node has applied.
	Snapshot() (*fsm.SlotSnapshot, error)

	// LogTime returns the time that the next entry would have, in milliseconds. Only the leader is sure to know it.
	LogTime() (now int64, known bool)
	// LogAhead returns by how many milliseconds the time of the log is ahead of the time of day.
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
	// idleInterval and busyInterval are the pauses between steps without and with a move under way.
	idleInterval, busyInterval = 100 * time.Millisecond, 25 * time.Millisecond
	// callTimeout bounds a call to another shard.
	callTimeout = 5 * time.Second
	// askAfterMS is how long a target waits to be told the decision before it asks for it.
	askAfterMS = 200
	// abandonAfterMS is how long a target keeps pieces of a source that is silent.
	abandonAfterMS = 30_000
	// readyVoters is the number of voters with which a new shard gets slots, unless the home has fewer.
	readyVoters = 3
)

// DefaultLimit bounds the size of one move, and with it the time for which writes wait.
var DefaultLimit = fsm.Size{Rows: 50_000, Bytes: 16 << 20}

// Config is what an Agent works with.
type Config struct {
	Node   Node
	Peers  Peers
	Limit  fsm.Size // of one move; zero: DefaultLimit
	Logger *zap.Logger
}

// Agent does the work of a leader. Every node of a shard has one, which rests while the node does not lead. It keeps no
// state that a later leader would need.
type Agent struct {
	caller
	planner planner
	source  source
}

// caller makes the calls of an agent.
type caller struct {
	node   Node
	peers  Peers
	logger *zap.Logger
}

func (c caller) submit(to shard.ID, step shard.Step) (Answer, error) {
	return c.submitWithin(to, step, callTimeout)
}

// submitWithin is Submit for a caller that needs the record of a shard in service.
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

// Run takes steps until the node closes.
func (a *Agent) Run() {
	for a.node.Sleep(a.Step()) {
	}
}

// Step does what is due, and returns how long to wait before the next step. At the source, one step makes a whole move.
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

// learn fetches the map if the home has a newer one, or if this shard may have stripped its copy before an upgrade.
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

// announce tells the home when the entry of this shard is outdated, or when the shard is ready for slots.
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

// settle ends an incoming move about which the source has said nothing for a while.
func (a *Agent) settle(v *shard.View) error {
	now, known := a.node.LogTime()
	if !v.In.Pending() || !known || now < v.In.Heard+askAfterMS {
		return nil
	}
	if v.In.Phase == shard.Opened { // the home's next map ends such a move, unless the source is silent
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

// purgesPerStep bounds the entries of one step, so that the other duties do not wait for long.
const purgesPerStep = 16

// purge deletes the rows that a move has left.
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
