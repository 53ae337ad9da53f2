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
	"redoubt/internal/node/disk"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/oneline"
	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// errCorruptState stops a corrupt node once the cluster is ready to let it heal.
var errCorruptState = damage.Errorf("the state of this node is corrupt")

// damageMarker connects the two halves of self-healing: it records in the data directory why a running node stopped, so
// that the next startup can replace the directory.
//
// A member with lost, damaged or diverged data can fetch a fresh copy from the leader. However, discarding its
// directory also discards its vote and its log, which may be part of the only majority that stores an acknowledged
// write. Since no operator checks the cluster first, self-healing maintains these invariants:
//
//   - The healed node is a new incarnation, admitted by a committed membership change. The old incarnation can never
//     return.
//   - The leader admits it only if the other healthy voters form a majority on their own, and only one voter heals at a
//     time.
//   - A node whose log is still usable keeps voting until it can heal.
//   - The old data is set aside rather than deleted, and only after admission.
//
// A node with an empty directory starts at step 4, and one that hits fatal damage at step 3:
//
//  1. Detect. The auditor finds a damaged file, or the state hash comparison shows that this node differs from a
//     majority (see Node.defect).
//  2. Ask. healWhenAdmissible checks that the disk can hold a second copy, that the node can log in to another member,
//     and that the leader would admit it. The leader then briefly rejects the same question from other members, so that
//     two nodes cannot stop together, each relying on the other.
//  3. Stop. The node fails its Raft group and the damageMarker writes a datadir.Mark. The error is wrapped in
//     damage.Marked, which tells the daemon to restart.
//  4. Claim. At startup (see package start) the node persists a new incarnation and sends a healing.Claim. The leader
//     repeats its checks, waits for the old incarnation to fall silent, and commits the replacement.
//  5. Switch. datadir.Dir.TakePlace sets the old contents aside and installs the new identity. If a crash interrupts
//     it, the next process to lock the directory completes the switch.
//  6. Catch up. The node receives a snapshot as a learner. A former voter is then promoted, which lets the next voter
//     heal.
//
// If admission does not arrive in time and the directory is only suspect, the node resumes on its old data, because the
// others may need its vote to elect a leader. It tries again later. A node with an unusable directory keeps waiting. To
// keep a failing disk from healing in an endless loop, the replicated healing.Ledger limits how often each member may
// heal.
//
// Each of the healingTasks runs on its own goroutine, and stops the node only by failing the Raft group. Fatal errors
// can surface on any goroutine, including Pebble's, so mu protects the fields below it and the first mark wins. The
// leader's side is in package raftnode and runs on the Raft loop.
//
// A node's removal from the cluster is marked in the same way, so that the next startup checks whether it has been
// added again.
type damageMarker struct {
	dir      *datadir.Dir
	selfHeal bool

	mu     sync.Mutex
	mark   *datadir.Mark // the first mark written
	closed bool
	report func() history.Report // nil until the Raft group runs
}

// attach supplies the source of the log history that is stored with a mark.
func (m *damageMarker) attach(report func() history.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = report
}

// heals reports whether the node may heal. A single node has no peer to fetch data from.
func (m *damageMarker) heals() bool { return m.selfHeal && m.dir.Identity().Others }

// loadFailed records why the directory failed to open. It returns err, wrapped in a *damage.Marked if a mark was
// written.
func (m *damageMarker) loadFailed(err error) error { return m.record(err, true) }

// runFailed is like loadFailed, for an error that stopped a running node.
func (m *damageMarker) runFailed(err error) error {
	if errors.Is(err, fs.ErrNotExist) { // a missing file is fatal only if it belongs to the data directory
		err = damage.Wrap(err)
	}
	return m.record(err, errors.Is(err, damage.ErrForgotten))
}

func (m *damageMarker) record(err error, unusable bool) error {
	if m.selfHeal && audit.IsUnreadable(m.dir.FS(), err) {
		// An I/O error may clear up without the files changing, so the mark must not prevent the node from resuming.
		err, unusable = damage.Wrap(err), false
	}
	// Mark removals too, so that the next startup checks whether the node has been added again.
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

// close rewrites the mark with a fingerprint of the files, so that a manual repair invalidates it. The log and the
// state must already be closed.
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
	space  *disk.Monitor
}

func (l pebbleLogger) Infof(format string, args ...any) { l.Debugf(format, args...) }

// Fatalf is called when Pebble cannot continue, for example after a failed fsync. The process exits, because earlier
// writes can no longer be assumed durable. The cause is attached as a field for the logger's fatal hook.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	var cause error
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			cause = oneline.Error(l.marker.runFailed(l.space.Explain(engine.Classify(err))))
		}
	}
	l.Desugar().Fatal(fmt.Sprintf(format, args...), zap.Error(cause))
}

const (
	damageCheckInterval = time.Second
	// healAgainAfter is how long a node keeps voting after a healing attempt failed for no apparent reason.
	healAgainAfter = time.Minute
	// loginBackoffMax caps the backoff between failed logins, each of which appears in another member's ACL LOG.
	loginBackoffMax = 30 * time.Second
)

// healingTasks returns the background tasks that detect latent damage and initiate self-healing. See damageMarker for
// the protocol.
func (n *Node) healingTasks() []task {
	tasks := []task{every(damageCheckInterval, n.checkInPlace)}
	if n.cfg.SelfHeal {
		auditFiles := func(ctx context.Context) { n.auditor.run(ctx, n.group.Stats(), n.yieldToHealing) }
		tasks = append(tasks, n.markFailure, auditFiles, n.healWhenAdmissible, n.probeLogins)
	}
	return tasks
}

// checkInPlace stops the node if its files have been deleted. It would otherwise keep acknowledging writes that vanish
// at the next restart.
func (n *Node) checkInPlace() {
	if err := n.dir.CheckInPlace(); errors.Is(err, damage.Err) {
		n.group.Fail(err)
	}
}

// markFailure writes the damage mark even if the application never calls Err.
func (n *Node) markFailure(ctx context.Context) {
	select {
	case <-n.group.Failed():
	case <-ctx.Done():
	}
	_ = n.marker.runFailed(n.group.Err()) // Err reports the same error
}

// yieldToHealing marks this leader as corrupt if its damaged files block another member's healing, so that a healthy
// node takes over. Otherwise file damage does not mark a node as corrupt, because two corrupt nodes out of three could
// never admit each other.
func (n *Node) yieldToHealing(finding error) {
	if finding != nil && n.Leading() && n.group.Ledger().Underway != 0 {
		n.group.MarkCorrupt(oneline.Error(finding).Error())
	}
}

// healWhenAdmissible stops a corrupt or damaged node once the cluster would let it heal. Until then the node keeps
// replicating and voting.
func (n *Node) healWhenAdmissible(ctx context.Context) {
	notBefore := time.Now()
	if n.dir.HasPendingIncarnation() {
		notBefore = notBefore.Add(healAgainAfter)
	}
	var logged string
	var loginBackoff await.Backoff
	for range await.Every(ctx, damageCheckInterval/4) {
		if n.defect() == nil {
			logged = ""
			continue
		}
		obstacle := n.obstacleToHealing(ctx)
		refusal, isRefusal := errors.AsType[*healing.Refusal](obstacle)
		if isRefusal && (refusal.Reason == healing.NoMajority || refusal.Reason == healing.Busy) {
			notBefore = time.Time{} // that explains why the last attempt failed, so drop the extra delay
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
			loginBackoff = await.Backoff{}
			continue
		}
		await.Sleep(ctx, loginBackoff.Next(damageCheckInterval, loginBackoffMax))
	}
}

// defect returns the reason why the node should heal, or nil. A hash mismatch without a majority is not a reason,
// because this node's state may be the only correct one.
func (n *Node) defect() error {
	switch {
	case n.group.ProvenCorrupt():
		return fmt.Errorf("%w: %s", errCorruptState, n.group.Corrupt())
	case n.group.Corrupt() != "":
		return nil
	}
	return n.auditor.finding()
}

// obstacleToHealing returns why the node must not stop to heal yet, or nil. A damaged directory may never open again,
// so stopping without being admitted could cost the cluster its majority permanently. It asks the leader twice, because
// a member that failed together with this node still looks active for an election timeout.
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

// loginProbesMax is how many consecutive probes must fail before a warning. A single failure may just be a restart.
const loginProbesMax = 3

var (
	errNobodyToAsk = errors.New("no other member with a port for clients answers")
	errLoginFails  = errors.New("no other member lets this node in on its port for clients")
)

// probeLogins warns in advance if the other members would reject the login that this node needs in order to heal. It
// checks after startup and whenever the ACL users change.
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

// probeLogin sends an inquiry to the addresses to which a healing claim would go. Both require the same permissions.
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
	answers := agent.Ask(ctx, inquiry.Round{Raft: others})
	seeds := inquiry.ClientAddrs(answers, n.id.ClusterID, n.cfg.JoinTLS != nil)
	if len(seeds) == 0 {
		return errNobodyToAsk
	}
	client, err := n.cfg.joinClient()
	if err != nil {
		return err
	}
	err = errNobodyToAsk
	// Try one address at a time. Advertised addresses and old seeds may now belong to unrelated servers, which should
	// not see the password unnecessarily.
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

// fullCheckSpacing is the delay after an unthrottled check of all files, as a multiple of its duration.
const fullCheckSpacing = 20

// auditor checks a self-healing node's files for damage. It is the zero value on other nodes.
type auditor struct {
	files *audit.FS
	// cleared is nil unless the node has resumed after damage. It is closed when all files have passed a check.
	cleared chan struct{}
}

// openAudited opens the data directory, wrapping the file system in an audit.FS if self-healing is on.
func openAudited(fs vfs.FS, rand func() uint64, cfg Config) (dir *datadir.Dir, a auditor, err error) {
	if !cfg.SelfHeal {
		dir, err = datadir.Open(fs, rand, cfg.dirOptions())
		return dir, a, err
	}
	found, _ := datadir.Inspect(fs, cfg.DataDir) // Open reports the same error
	if found.Condition == datadir.Suspect {
		a.cleared = make(chan struct{})
	}
	a.files = audit.New(fs, func(path string) bool { return datadir.IsVital(cfg.DataDir, path) }, fsm.VerifyTable)
	dir, err = datadir.Open(a.files, rand, cfg.dirOptions())
	if err != nil {
		return nil, a, err
	}
	state, _ := dir.CurrentState() // Load reports the same error
	for _, name := range []string{"", datadir.LogDir, state} {
		a.files.Adopt(dir.Path(name))
	}
	return dir, a, nil
}

// onceCleared holds back a task that reads the whole state until all files have passed a check. Otherwise a node that
// resumed only to vote would hit the same damage and stop again.
func (a auditor) onceCleared(t task) task {
	return func(ctx context.Context) {
		if a.cleared == nil || await.Receive(ctx, a.cleared) {
			t(ctx)
		}
	}
}

// run checks the files at a throttled pace. It checks them all at full speed after resuming from damage, and when Raft
// snapshots fail: caches can hide a damaged sstable locally, while every snapshot includes it. The result of the latter
// check is passed to found.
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
