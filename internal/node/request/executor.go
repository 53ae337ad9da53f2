package request

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/node/lane"
	"redoubt/internal/node/quarantine"
	"redoubt/raftnode"
)

// Group is the part of raftnode.Group that an Executor uses, apart from the methods in Waits.
type Group interface {
	Corrupt() string
	Halt() *history.Halt
	Space() raftnode.Space
	View() raftnode.View
	LogTime() (now int64, known bool)
	TryReadBarrier(ready func(error)) (now, soon bool)
	ProposeAsync(p *raftnode.Proposal, done func(error))
	Fail(err error)
}

// State is the part of the state machine that an Executor uses. fsm.Machine documents the methods.
type State interface {
	Memory() fsm.Memory
	Read(req *fsm.Request, now int64) (agree bool, err error)
	TryRead(req *fsm.Request, now int64) (done bool, err error)
	FirstCostly(req *fsm.Request, calls []fsm.Call, mayBlock bool) int
	draftState
}

// Loader loads the cold rows of writes, so that the applier need not wait for the disk. replica.Replica documents the
// methods.
type Loader interface {
	IsCold(calls []fsm.Call) bool
	LoadRows(req *fsm.Request, calls []fsm.Call) (ready int)
}

// Versions delays requests while a version of the cluster is about to be raised.
type Versions interface {
	MustAwait(req *fsm.Request) bool
	Await(ctx context.Context) error
}

// Keeper executes the requests that need other shards. keeper.Keeper documents the methods.
type Keeper interface {
	Concerns(req *fsm.Request) bool
	Do(req *fsm.Request) error
}

// Config is what an Executor uses of its node.
type Config struct {
	Table         *command.Table
	Group         Group
	State         State
	Loader        Loader
	Writer        *Writer // its Waits, Closing and Timeout apply to all requests
	Lane          *lane.Lane
	Disk          Disk
	Versions      Versions
	Keeper        Keeper // may be nil
	Freshness     Freshness
	Quarantine    *quarantine.Keeper
	Repairer      Repairer                                        // nil: the node is never a shard
	AdvanceTime   func() error                                    // maintenance.Sweeper.AdvanceTime
	Reclaim       func(needed func() bool, timeout time.Duration) // maintenance.Sweeper.Reclaim
	Publish       func(fsm.Message)                               // for keymiss events
	LocalReads    bool
	RefusesWrites func() bool // whether the node is a read-only learner; nil: never
	DraftBytes    int64       // 0: command.DraftBytes
	AllowanceMax  int64       // see sizes.Overrides.Allowance
	Logger        *zap.Logger
}

// Executor executes requests. Its methods are safe for concurrent use.
type Executor struct {
	table      *command.Table
	group      Group
	state      State
	loader     Loader
	versions   Versions
	keeper     Keeper
	quarantine *quarantine.Keeper
	repairer   Repairer
	publish    func(fsm.Message)
	readOnly   func() bool
	closing    context.Context
	logger     *zap.Logger

	admission *admission
	reader    *reader
	writer    *Writer
	drafter   *drafter
	lane      *lane.Lane
}

// NewExecutor returns an executor.
func NewExecutor(c Config) *Executor {
	w := c.Writer
	a := &admission{
		table:    c.Table,
		settings: c.State.Settings,
		memory:   c.State.Memory,
		space:    c.Group.Space,
		disk:     c.Disk,
		waits:    w.Waits,
		reclaim:  c.Reclaim,
		timeout:  w.Timeout,
		closing:  w.Closing,

		allowanceMax: cmp.Or(c.AllowanceMax, math.MaxInt64),
		nameMemory:   nameMemory(),
	}
	r := &reader{
		group:       c.Group,
		state:       c.State,
		lane:        c.Lane,
		awaitTurn:   w.awaitTurn,
		waits:       w.Waits,
		closing:     w.Closing,
		advanceTime: c.AdvanceTime,
		freshness:   c.Freshness,
		local:       c.LocalReads,
	}
	d := &drafter{
		table:       c.Table,
		state:       c.State,
		writer:      w,
		claim:       a.claimPiece,
		readError:   r.result,
		advanceTime: c.AdvanceTime,
		threshold:   cmp.Or(c.DraftBytes, command.DraftBytes),
	}
	if c.RefusesWrites == nil {
		c.RefusesWrites = func() bool { return false }
	}
	return &Executor{
		table:      c.Table,
		group:      c.Group,
		state:      c.State,
		loader:     c.Loader,
		versions:   c.Versions,
		keeper:     c.Keeper,
		quarantine: c.Quarantine,
		repairer:   c.Repairer,
		publish:    c.Publish,
		readOnly:   c.RefusesWrites,
		closing:    w.Closing,
		logger:     c.Logger,
		admission:  a,
		reader:     r,
		writer:     w,
		drafter:    d,
		lane:       c.Lane,
	}
}

// Do executes the calls of a request in order, and fills in the replies. Other requests may come between its attempts.
//
// If any call is a write, the writes become durable on a majority, and the reads see the state at their position in the
// log. Otherwise nothing is logged, and neither are most pops and scripts that change nothing: see tentative.go. A
// write that lacks disk space or memory is answered with command.NoRoom, command.NoRoomToDelete or command.OutOfMemory,
// and a write on a read-only learner with command.ErrFollowing. An Atomic request is then rejected as a whole, with a
// nodeinfo.Refusal. A transaction among other units is also rejected as a whole: see unit.Mark.Refusal.
//
// After nodeinfo.ErrNoLeader, nodeinfo.ErrStale, nodeinfo.ErrClosed and nodeinfo.ErrCorrupt nothing was executed. After
// nodeinfo.ErrUncertain the request must not be used again.
func (e *Executor) Do(req *fsm.Request) (err error) {
	req.Refuses = nil // only the Keeper sets it
	if e.needsKeeper(req) {
		err = e.keeper.Do(req)
	} else {
		err = e.DoHere(req)
	}
	if err == nil {
		settleTransactions(req)
	}
	return err
}

func (e *Executor) needsKeeper(req *fsm.Request) bool {
	return e.keeper != nil && e.keeper.Concerns(req)
}

// DoHere is Do without the Keeper.
func (e *Executor) DoHere(req *fsm.Request) error {
	e.logScripts(e.table.Scripts().RememberAhead(req.Calls))
	req.Replies = req.Replies[:0]
	req.NoWrites = e.readOnly()
	if req.NoWrites && slices.ContainsFunc(req.Calls, isScript) {
		return e.runScriptsAsReads(req)
	}
	if slices.ContainsFunc(req.Calls, isScript) {
		e.admission.reclaimForScripts(req.Calls)
	}
	h := e.lane.HintOf(req)
	req.Cold = false
	if e.lane.WorthTrying(h, req) {
		view := e.group.View()
		if done, err := e.tryAsRead(req, h); done {
			return err
		}
		if e.group.View() != view { // the read has waited for an election
			if err := dropError(req, true); err != nil {
				return err
			}
		}
	}
	req.Latest = req.Latest || hasWrite(req) // wherever its reads run
	if err := e.run(req); err != nil {
		return err
	}
	e.lane.NoteChanges(h, req)
	e.publishKeyMisses(req)
	if slices.ContainsFunc(req.Calls, command.IsEvalRO) {
		e.storeScripts(req.Calls)
	}
	return nil
}

// TryRead is a non-blocking Do for reads. It answers from memory if this node leads and holds its lease. After
// nodeinfo.Later it calls ready once, which must not block. The caller then calls TryRead again with passed set, or Do
// if ready got an error. After nodeinfo.MustWait the request is unchanged, and Do has to execute it. A request with
// writes gets nodeinfo.MustLog, and is unchanged too, unless it turns out to change nothing.
func (e *Executor) TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	if e.group.Corrupt() != "" || e.admission.lacksCommands() || e.quarantine.Awaited() != "" || e.needsKeeper(req) ||
		e.ownershipInDoubt() {
		return nodeinfo.MustWait
	}
	if hasWrite(req) {
		return e.tryAsReadNow(req, passed, ready)
	}
	return e.readNow(req, passed, ready)
}

// readNow is TryRead for a request that runs as a read.
func (e *Executor) readNow(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	if progress := e.reader.tryRead(req, passed, ready); progress != nodeinfo.Done {
		return progress
	}
	if e.group.Corrupt() != "" || e.isHalted(req) {
		req.Discard()
		return nodeinfo.MustWait
	}
	e.publishKeyMisses(req)
	return nodeinfo.Done
}

// BeginWrite is a non-blocking Do for a request with a write. After nodeinfo.Later it calls done once, with the error
// that Do would return. done must not block. After nodeinfo.MustWait the request is unchanged, and Do has to execute
// it.
func (e *Executor) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	req.NoWrites = e.readOnly()
	req.Needed = 0
	req.Cold = false
	if req.NoWrites || e.group.Corrupt() != "" || e.closing.Err() != nil || mayBeLarge(req) ||
		len(req.Calls) > e.admission.portion(req) ||
		e.versions.MustAwait(req) || e.needsKeeper(req) || e.ownershipInDoubt() || e.isHalted(req) ||
		e.quarantine.Awaited() != "" || !e.servesAll(req.Calls) || slices.ContainsFunc(req.Calls, command.IsEvalRO) ||
		!e.lane.Bypasses(req) || e.firstCostly(req, req.Calls, false) >= 0 || e.loader.IsCold(req.Calls) {
		return nodeinfo.MustWait
	}
	e.bindToSlot(req)
	reserved, ok := e.admission.tryReserve(req.Calls)
	if !ok {
		return nodeinfo.MustWait
	}
	req.Uncounted = nil
	e.admission.setAllowance(req, reserved)
	release := e.attachSubscriberCounts(req)
	p, h := e.writer.encode(req), e.lane.HintOf(req)
	req.Replies = req.Replies[:0]
	e.group.ProposeAsync(p, func(err error) {
		release()
		e.admission.release(reserved)
		out := e.writer.unlessCorrupt(req, e.writer.finish(p, req, err))
		if out.kind == answered {
			e.lane.NoteChanges(h, req)
		}
		if out.ends() && !e.ownershipInDoubt() && (out.err != nil || !e.wroteBeforeSuspension(req)) {
			done(e.writer.drive(req, out, e.attemptNext))
			return
		}
		go func() {
			err := e.writer.drive(req, e.unlessReplaced(req, out), e.attemptNext)
			if err == nil {
				e.publishKeyMisses(req)
			}
			done(err)
		}()
	})
	return nodeinfo.Later
}

func isScript(c fsm.Call) bool { return c.Script }

// runScriptsAsReads executes a request on a node that rejects writes. Write commands called from its scripts return an
// error.
func (e *Executor) runScriptsAsReads(req *fsm.Request) error {
	calls := req.Calls
	req.Calls = slices.Clone(calls)
	for i := range req.Calls {
		req.Calls[i].Read = calls[i].Read || calls[i].Script
	}
	err := e.run(req)
	if errors.Is(err, nodeinfo.ErrUncertain) {
		return err // the Raft group may still use the request
	}
	req.Calls = calls
	if err == nil {
		e.publishKeyMisses(req)
		e.storeScripts(calls)
	}
	return err
}

// storeScripts logs the scripts that ran as reads and are new to the cluster, so that EVALSHA finds them. The calls
// have been executed whether or not this succeeds.
func (e *Executor) storeScripts(calls []fsm.Call) { e.logScripts(e.newScripts(calls)) }

func (e *Executor) logScripts(store []fsm.Call) {
	if store == nil {
		return
	}
	if err := e.run(&fsm.Request{Calls: store, Users: fsm.Unchecked}); err != nil {
		e.logger.Warn("failed to store a script: EVALSHA may not find it", zap.Error(err))
	}
}

// newScripts returns the calls that store the scripts of calls that have run as reads.
func (e *Executor) newScripts(calls []fsm.Call) (store []fsm.Call) {
	for i := range calls {
		if !calls[i].Script {
			continue
		}
		if call, ok := e.table.Scripts().Remember(calls[i].Args); ok {
			store = append(store, call)
		}
	}
	return store
}

// publishKeyMisses publishes the keymiss events of reads. The events of writes are published when the log is applied.
func (e *Executor) publishKeyMisses(req *fsm.Request) {
	for i := range req.KeyMisses {
		e.publish(req.KeyMisses[i])
	}
	req.KeyMisses = nil
}

func (e *Executor) run(req *fsm.Request) error { return e.writer.execute(req, e.attemptNext) }

// awaitReady waits for the versions that a request depends on. It returns an error if this node must not execute the
// request.
func (e *Executor) awaitReady(req *fsm.Request) error {
	if e.group.Corrupt() != "" {
		return nodeinfo.ErrCorrupt
	}
	if e.isHalted(req) {
		return nodeinfo.ErrHalted
	}
	if what := e.quarantine.Awaited(); what != "" && slices.ContainsFunc(req.Calls, e.needsTrustedState) {
		return nodeinfo.RestoringError{Awaited: what}
	}
	if err := e.awaitOwnership(req); err != nil {
		return err
	}
	if e.versions.MustAwait(req) {
		return cmp.Or(e.versions.Await(context.Background()), dropError(req, true))
	}
	return nil
}

// isHalted reports whether a request has to fail because the state may lack acknowledged writes. Logins still work.
func (e *Executor) isHalted(req *fsm.Request) bool {
	return e.group.Halt() != nil && slices.ContainsFunc(req.Calls, e.needsTrustedState)
}

// needsTrustedState reports whether a call is blocked while the state may be wrong, as in a halted or newly restored
// cluster. Members must still authenticate, so the internal calls for users are exempt, as are two that only count.
func (e *Executor) needsTrustedState(c fsm.Call) bool {
	const ownUsers = command.WriteSystem | command.Internal
	spec := e.table.Find(c.Args)
	return spec == nil || spec.Flags&ownUsers != ownUsers && spec != e.table.Find(command.CountProgramsCall().Args) &&
		spec != e.table.Find(command.IndexTotalsCall().Args)
}

// logOrRead attempts a whole request. It logs the request if any call writes, and otherwise reads from the state.
func (e *Executor) logOrRead(req *fsm.Request) outcome {
	if hasWrite(req) {
		release := e.attachSubscriberCounts(req)
		defer release()
		return e.unlessReplaced(req, e.writer.unlessCorrupt(req, e.writer.propose(req)))
	}
	return outcomeOf(req, e.read(req))
}

// attachSubscriberCounts gives the scripts of a request their subscriber counts. release must be called when the
// proposal has ended.
func (e *Executor) attachSubscriberCounts(req *fsm.Request) (release func()) {
	req.Census, release = e.table.Scripts().TakeCensus(req)
	if req.Census != nil && e.writer.State.Version() < gate.ScriptSubscribers {
		req.Census = nil
	}
	return release
}

func (e *Executor) read(req *fsm.Request) error {
	err := e.reader.read(req)
	if err == nil && e.isHalted(req) { // the read barrier may have revealed a halt
		req.Discard()
		return nodeinfo.ErrHalted
	}
	if err == nil && !e.stillOwnsSlots(req) {
		req.Discard()
		return nodeinfo.ErrNoLeader
	}
	if err == nil && e.group.Corrupt() != "" {
		return nodeinfo.ErrCorrupt
	}
	return err
}

// draftOrLog drafts a request's single large call, and falls back to logging it.
func (e *Executor) draftOrLog(req *fsm.Request) outcome {
	err := e.drafter.execute(req)
	if errors.Is(err, errDraftStale) || errors.Is(err, errNoDraft) {
		return e.logOrRead(req)
	}
	return e.writer.unlessCorrupt(req, outcomeOf(req, err))
}

func hasWrite(req *fsm.Request) bool { return anyWrites(req.Calls) }

func anyWrites(calls []fsm.Call) bool {
	for i := range calls {
		if !calls[i].Read {
			return true
		}
	}
	return false
}

// interrupted is the error of a write whose context has ended.
type interrupted struct{ cause error }

func (e interrupted) Error() string { return fmt.Sprintf("%s: %s", nodeinfo.ErrUncertain, e.cause) }

func (e interrupted) Unwrap() []error { return []error{nodeinfo.ErrUncertain, e.cause} }

// embedder is the load.Origin of the embedding application.
type embedder struct{ ctx context.Context }

func (embedder) Identify() (addr, name, user string) { return "embedded", "", "" }
func (embedder) NoteWait(phase.Phase)                {}
func (e embedder) Attention() load.Attention         { return load.AttentionOf(e.ctx) }

func (e embedder) Backlog() (b load.Backlog) {
	if e.ctx.Err() != nil {
		b.Held = load.RequestSlot
	}
	return b
}

// DoContext is Do for the embedding application, which is not subject to ACLs. It returns when ctx ends, and then
// leaves the request unchanged.
func (e *Executor) DoContext(ctx context.Context, req *fsm.Request) error {
	req.Users = fsm.Unchecked
	req.Origin = embedder{ctx}
	if err := ctx.Err(); err != nil {
		return err
	}
	if ctx.Done() == nil {
		return e.Do(req)
	}
	writes := hasWrite(req)
	clone := *req // still in use after the end of ctx
	clone.Abandoned = func() bool { return ctx.Err() != nil }
	done := make(chan error, 1)
	go func() { done <- e.Do(&clone) }()
	select {
	case err := <-done:
		*req = clone
		return err
	case <-ctx.Done():
	}
	go func() {
		if <-done == nil {
			clone.Discard()
		}
	}()
	if writes {
		return interrupted{context.Cause(ctx)}
	}
	return context.Cause(ctx)
}
