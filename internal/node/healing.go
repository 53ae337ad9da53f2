package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/audit"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/start"
	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// errCorruptState stops a corrupt node whose healing the cluster would admit.
var errCorruptState = damage.Errorf("the state of this node is corrupt")

// damageMarker records damage or a removal in the directory of a self-healing node, so that the next start can act on it.
type damageMarker struct {
	dir      *datadir.Dir
	selfHeal bool

	mu     sync.Mutex
	mark   *datadir.Mark // the first that was stored
	closed bool
	report func() history.Report // nil until the Raft group runs
}

// attach lets marks describe the log.
func (m *damageMarker) attach(report func() history.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = report
}

// heals reports whether the node may heal. A single node has nobody to get its data from.
func (m *damageMarker) heals() bool { return m.selfHeal && m.dir.Identity().Others }

// loadFailed records why the directory does not open. It returns err, as a *damage.Marked if it has left a mark.
func (m *damageMarker) loadFailed(err error) error { return m.record(err, true) }

// runFailed is loadFailed for the error that has stopped a running node.
func (m *damageMarker) runFailed(err error) error {
	if errors.Is(err, fs.ErrNotExist) { // only the files of the data directory are vital to a running node
		err = damage.Wrap(err)
	}
	return m.record(err, errors.Is(err, damage.ErrForgotten))
}

func (m *damageMarker) record(err error, unusable bool) error {
	if m.selfHeal && audit.IsUnreadable(m.dir.FS(), err) {
		// The disk may recover without any change of the files, so the node has to remain free to resume.
		err, unusable = damage.Wrap(err), false
	}
	// The next start finds out whether the node was added again.
	isRemoved := errors.As(err, new(*raftnode.RemovedError))
	if !errors.Is(err, damage.Err) && !isRemoved || !m.heals() {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mark != nil {
		return &damage.Marked{Err: err}
	}
	if m.closed { // the directory is no longer locked
		return err
	}
	mark := datadir.Mark{Why: oneline.Error(err).Error(), Corrupt: errors.Is(err, errCorruptState), Unusable: unusable}
	mark.Abandoned = errors.Is(err, damage.ErrAbandoned)
	if m.report != nil {
		mark.Timeline = m.report().Timeline
	}
	if isRemoved {
		mark = datadir.Mark{Why: "this node was removed from the cluster", Unusable: true}
	}
	if markErr := m.dir.MarkOpen(mark); markErr != nil {
		return errors.Join(err, markErr)
	}
	m.mark = &mark
	return &damage.Marked{Err: err}
}

// close ties the mark to the files, which must be closed.
func (m *damageMarker) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	if m.mark == nil {
		return nil
	}
	return m.dir.MarkClosed(*m.mark)
}

// pebbleLogger passes Pebble's messages to zap.
type pebbleLogger struct {
	*zap.SugaredLogger
	marker *damageMarker
}

func (l pebbleLogger) Infof(format string, args ...any) { l.Debugf(format, args...) }

// Fatalf is called when Pebble cannot continue, for example after a failed fsync. The process then ends, because
// nothing that was written before is certain to be on disk. A fatal hook of the logger finds the cause in a field.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	var cause error
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			cause = oneline.Error(l.marker.runFailed(engine.Classify(err)))
		}
	}
	l.Desugar().Fatal(fmt.Sprintf(format, args...), zap.Error(cause))
}

const (
	damageCheckInterval = time.Second
	// healAgainAfter is how long a node keeps voting after an attempt to heal that has failed for no visible reason.
	healAgainAfter = time.Minute
	// loginBackoffMax bounds the growing delay after a failed login, which the other members record in ACL LOG.
	loginBackoffMax = 30 * time.Second
)

// healingTasks returns the tasks that look for damage which no request meets, and that lead a node into healing.
func (n *Node) healingTasks() []task {
	tasks := []task{every(damageCheckInterval, n.checkInPlace)}
	if n.cfg.SelfHeal {
		auditFiles := func(ctx context.Context) { n.auditor.run(ctx, n.group.Stats(), n.yieldToHealing) }
		tasks = append(tasks, n.markFailure, auditFiles, n.healWhenAdmissible, n.probeLogins)
	}
	return tasks
}

// checkInPlace stops a node whose files were removed, since it would acknowledge writes that no start can find.
func (n *Node) checkInPlace() {
	if err := n.dir.CheckInPlace(); errors.Is(err, damage.Err) {
		n.group.Fail(err)
	}
}

// markFailure leaves the mark even if the program never asks why the node has failed.
func (n *Node) markFailure(ctx context.Context) {
	select {
	case <-n.group.Failed():
	case <-ctx.Done():
	}
	_ = n.marker.runFailed(n.group.Err()) // Err returns the same
}

// yieldToHealing makes a leader corrupt whose damage keeps another member from healing, so that a sound node takes
// over. In all other cases a node with damaged files stays a healthy member: two corrupt nodes of three could not admit
// each other.
func (n *Node) yieldToHealing(finding error) {
	if finding != nil && n.Leading() && n.group.Ledger().Underway != 0 {
		n.group.MarkCorrupt(oneline.Error(finding).Error())
	}
}

// healWhenAdmissible stops a corrupt or damaged node once the cluster would admit its healing. Until then its log and
// its vote count.
func (n *Node) healWhenAdmissible(ctx context.Context) {
	notBefore := time.Now()
	if n.dir.HasPendingIncarnation() {
		notBefore = notBefore.Add(healAgainAfter)
	}
	var logged string
	var loginBackoff time.Duration
	for range await.Every(ctx, damageCheckInterval/4) {
		if n.defect() == nil {
			logged = ""
			continue
		}
		obstacle := n.obstacleToHealing(ctx)
		refusal, isRefusal := errors.AsType[*healing.Refusal](obstacle)
		if isRefusal && (refusal.Reason == healing.NoMajority || refusal.Reason == healing.Busy) {
			notBefore = time.Time{} // this explains the failure of the last attempt
		}
		if obstacle == nil && time.Now().Before(notBefore) {
			await.Sleep(ctx, time.Until(notBefore))
			continue
		}
		switch defect := n.defect(); {
		case defect == nil, ctx.Err() != nil:
		case obstacle == nil:
			n.group.Fail(defect)
			return
		case obstacle.Error() != logged:
			logged = obstacle.Error()
			n.cfg.Logger.Warn("this node has a defect, and keeps voting until it can heal",
				zap.NamedError("defect", oneline.Error(defect)), zap.Error(obstacle))
		}
		if !errors.Is(obstacle, errLoginFails) {
			loginBackoff = 0
			continue
		}
		loginBackoff = min(2*loginBackoff+damageCheckInterval, loginBackoffMax)
		await.Sleep(ctx, loginBackoff)
	}
}

// defect returns why the node should heal, or nil. After a comparison without a majority its state may be the only
// right one.
func (n *Node) defect() error {
	switch {
	case n.group.ProvenCorrupt():
		return fmt.Errorf("%w: %s", errCorruptState, n.group.Corrupt())
	case n.group.Corrupt() != "":
		return nil
	}
	return n.auditor.finding()
}

// obstacleToHealing asks the leader twice, because a member that has failed together with this node counts as active
// for an election timeout. A damaged directory may never open again, so stopping in vain could cost the majority for
// good.
func (n *Node) obstacleToHealing(ctx context.Context) error {
	if !n.marker.heals() {
		return errors.New("a single node cannot heal: make a backup while it runs")
	}
	if err := datadir.CheckRoom(n.dir.FS(), n.cfg.DataDir, uint64(max(n.cfg.MinFreeDisk, 0))); err != nil {
		return err
	}
	if err := n.probeLogin(ctx); err != nil && !errors.Is(err, errNobodyToAsk) {
		return err
	}
	for _, delay := range []time.Duration{0, n.cfg.ElectionTimeout * 3 / 2} {
		if !await.Sleep(ctx, delay) {
			return ctx.Err()
		}
		if refusal := n.group.CheckHealing(n.id.NodeID, n.cfg.RequestTimeout); refusal != nil {
			return refusal
		}
	}
	return nil
}

// loginProbesMax is how many rehearsals must fail before a warning. A single one may meet members that start or stop.
const loginProbesMax = 3

var (
	errNobodyToAsk = errors.New("no other member with a port for clients answers")
	errLoginFails  = errors.New("no other member lets this node in on its port for clients")
)

// probeLogins warns while the node still has its data if the other members would not let it ask for a healing. It
// checks after the start, and after each change of the users.
func (n *Node) probeLogins(ctx context.Context) {
	var checked *fsm.Users
	failures := 0
	for range await.Every(ctx, damageCheckInterval) {
		users := n.Users()
		if users == checked || n.group.View().Leader == 0 || n.quarantine.Awaited() != "" {
			continue
		}
		switch err := n.probeLogin(ctx); {
		case ctx.Err() != nil:
			return
		case err == nil:
		case errors.Is(err, join.ErrLoading):
			continue
		case failures+1 < loginProbesMax:
			failures++
			continue
		case !errors.Is(err, errNobodyToAsk):
			n.cfg.Logger.Warn("this node could not heal: check its cluster secret or join password, "+
				"and its TLS settings", zap.Error(err))
		case len(n.group.Members()) == 1: // others may join later
			failures = 0
			continue
		}
		checked = users
		failures = 0
	}
}

// probeLogin sends an inquiry to the addresses at which a start would claim the place of this node. Both need the
// same rights.
func (n *Node) probeLogin(ctx context.Context) error {
	tcp, ok := n.peers.(*transport.TCP)
	members := n.group.Members()
	if !ok || len(members) == 1 {
		return errNobodyToAsk
	}
	var others []string
	for _, m := range members {
		if m.ID != n.id.NodeID {
			others = append(others, m.RaftAddr)
		}
	}
	agent := inquiry.NewAsker(tcp)
	v := survey{cfg: &n.cfg, answers: agent.Ask(ctx, inquiry.Round{Raft: others})}
	seeds := v.seeds(&start.Peer{State: start.Running, ClusterID: n.id.ClusterID})
	if len(seeds) == 0 {
		return errNobodyToAsk
	}
	client, err := n.cfg.joinClient()
	if err != nil {
		return err
	}
	err = errNobodyToAsk
	// The addresses are tried in turn, since those that are advertised or were once joined may lead the password to
	// other servers.
	for _, seed := range append(seeds, n.cfg.Join...) {
		for _, a := range agent.Ask(ctx, inquiry.Round{Clients: []string{seed}, Client: client}) {
			if a.State == inquiry.Member && a.ClusterID == n.id.ClusterID && a.NodeID != n.id.NodeID {
				return nil
			}
			if a.State == inquiry.Loading { // it cannot check a login yet
				err = join.ErrLoading
			}
			if a.Err != nil && errors.Is(err, errNobodyToAsk) {
				err = fmt.Errorf("%w: %s: %w", errLoginFails, a.Addr, a.Err)
			}
		}
	}
	return err
}

// fullCheckSpacing is the pause after an unpaced check of all files, as a multiple of its duration.
const fullCheckSpacing = 20

// auditor has what a self-healing node needs to check its files. It is zero on other nodes.
type auditor struct {
	files *audit.FS
	// cleared is nil unless the node has resumed after damage. It is closed when all files have passed a check.
	cleared chan struct{}
}

// openAudited opens the data directory, on a file system that watches the files if the node heals itself.
func openAudited(fs vfs.FS, rand func() uint64, cfg Config) (dir *datadir.Dir, a auditor, err error) {
	if !cfg.SelfHeal {
		dir, err = datadir.Open(fs, rand, cfg.dirOptions())
		return dir, a, err
	}
	found, _ := datadir.Inspect(fs, cfg.DataDir) // Open meets the same error
	if found.Condition == datadir.Suspect {
		a.cleared = make(chan struct{})
	}
	a.files = audit.New(fs, func(path string) bool { return datadir.IsVital(cfg.DataDir, path) }, fsm.VerifyTable)
	dir, err = datadir.Open(a.files, rand, cfg.dirOptions())
	if err != nil {
		return nil, a, err
	}
	state, _ := dir.CurrentState() // Load meets the same error
	for _, name := range []string{"", datadir.LogDir, state} {
		a.files.Adopt(dir.Path(name))
	}
	return dir, a, nil
}

// onceCleared delays a task that reads the whole state. A node that has resumed in order to vote would stop at the same
// damage again.
func (a auditor) onceCleared(t task) task {
	return func(ctx context.Context) {
		if a.cleared == nil || await.Receive(ctx, a.cleared) {
			t(ctx)
		}
	}
}

// run checks the files in the background. It reads them all at once if the node has resumed after damage, or if
// snapshots fail: caches can hide a damaged table from its own node, while every snapshot inherits it. The result of
// such a search goes to found.
func (a auditor) run(ctx context.Context, stats *raftnode.Stats, found func(error)) {
	files, cleared := a.files, a.cleared
	if cleared != nil {
		files.CheckAll(ctx)
	}
	var explained uint64
	var restsUntil time.Time
	for awake := true; awake; awake = await.Sleep(ctx, files.Interval()) {
		files.Check(ctx)
		if cleared != nil && files.Finding() == nil {
			close(cleared)
			cleared = nil
		}
		start := time.Now()
		failures := stats.SnapshotsFailed.Load() + stats.SnapshotsUndelivered.Load()
		if failures == explained || start.Before(restsUntil) {
			continue
		}
		explained = failures
		if files.Finding() == nil {
			files.CheckAll(ctx)
			restsUntil = time.Now().Add(fullCheckSpacing * time.Since(start))
		}
		found(files.Finding())
	}
}

// finding returns the damage that the checks have found, or nil.
func (a auditor) finding() error { return a.files.Finding() }
