// Package start runs the startup protocol, which ends when the node has a data directory that is safe to open.
//
// Under an orchestrator, a node gets the same flags every time it starts, so the flags cannot say whether this is the
// cluster's first start. An empty directory may belong to a new cluster, to a new member, or to a member that lost its
// volume, and a wrong guess loses data. Bootstrapping next to an existing cluster hides that cluster's writes behind an
// empty one. Rejoining under the old identity breaks Raft, which assumes that a server never forgets its vote or its
// log. The starter therefore looks for evidence before it acts, and maintains three invariants:
//
//   - A node never bootstraps a cluster if its directory, a peer or the archive shows an earlier one, or while the
//     archive is unreachable. A node that self-heals also waits for the other initial members here. Any other goes
//     ahead, so that an application can open its nodes one by one, and package raftnode delays the first election.
//   - A node that lost its Raft state returns only as a new incarnation, which does not vote until it has received a
//     state whose membership includes it.
//   - Existing data is never deleted. It is set aside, and only after the cluster has admitted the new incarnation or
//     the recovery has succeeded.
//
// An ordinary restart on a healthy directory skips the protocol (see decide.NeedsAnswers), unless the archive shows a
// successor: if the directory is stale, peers reject it in the Raft handshake. In all other cases Run repeats these
// steps:
//
//  1. Gather facts. The starter inspects the directory, surveys every address it knows (initial members, seeds, stored
//     peers and nodes that recently dialled it) and, if it might bootstrap, reads the archive.
//  2. Decide. decide.Decide is a pure function of those facts, so that tests can enumerate its inputs. The starter
//     itself only does the I/O.
//  3. Publish. The starter updates the answer that this node gives to the surveys of other starting nodes.
//  4. Act (act.go). The node resumes, bootstraps, joins, replaces a member or builds a new cluster, all of which
//     end the loop. If it has to wait, act returns notYet and the loop repeats after a backoff. A refusal is final.
//
// Self-healing initial members must agree on a cluster ID before Raft is available to them. The one with the lowest
// node ID first listens for callersWait, in case members of an earlier cluster are dialling its address, and then
// proposes an ID. Each initial member publishes the ID in step 3 and stores it only after the next survey has found no
// other. Since publishing precedes surveying, at least one of two nodes with different IDs sees the other and waits.
//
// A crash at any point restarts the protocol from step 1. To join or replace a member, the node persists its new
// incarnation before requesting admission. If it crashes or the reply is lost, it finds that incarnation in the
// committed membership and continues from there (see datadir.Dir.TakePlace). A peer that becomes unreachable does not
// cancel the evidence it has already given: the survey remembers that it had data.
//
// The starter and its survey are owned by one goroutine. Only the inquiry.Agent is shared, with the
// goroutines that answer peers and clients, and it has its own mutex. The directory is not locked while the node waits,
// so that tools such as `redoubt restore` can work on it. For that reason enter inspects it again after taking the
// lock, and starts over if it has changed.
//
// See package recovery for tokens, node/healing.go for how a running node returns here, and package rival for the
// checks that continue after startup.
package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start/decide"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/clock"
	"redoubt/internal/system/dirrequest"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

const (
	// backoffMin and backoffMax bound the backoff between iterations of the startup loop.
	backoffMin, backoffMax = 50 * time.Millisecond, 500 * time.Millisecond
	// reminder is how often an unchanged reason to wait is logged.
	reminder = time.Minute
	// routineWait is how long the normal waits of a bootstrap may last before they are logged.
	routineWait = 5 * time.Second
)

// starter holds the state of the protocol.
type starter struct {
	cfg Config
	Inspection
	outcome  Outcome
	settings decide.Settings
	began    time.Time

	agent   *inquiry.Agent
	survey  *survey
	lineage *lineage.Watch

	archive    decide.Archive
	archiveWhy error  // see lineage.Watch.Look
	newID      uint64 // see decide.Facts
	announced  uint64
	incumbent  sighting

	recoverer    *recovery.Recoverer // nil unless the node takes part in the choice
	described    offline.Description
	describedDir *decide.Directory              // the state of the directory when it was described
	logins       atomic.Pointer[offline.Logins] // of the described directory; the agent reads it
	sawSuccessor bool
	freeBytes    uint64

	waitsFor string
	logged   string
	loggedAt time.Time
}

// notYet wraps the reason why startup must wait and try again.
type notYet struct{ error }

// routine wraps a reason to wait that is expected in every bootstrap.
type routine struct{ error }

// directory returns the value of decide.Facts.Dir.
func (s *starter) directory() decide.Directory {
	dir := directoryFacts(s.found)
	dir.Foreign = s.ownCopy().IsCopyIn(s.cfg.Installation) && s.RenamedFrom == nil
	return dir
}

// describeDirectory reads the directory unless it is unchanged, so that the node can publish its copy.
func (s *starter) describeDirectory() (err error) {
	dir := directoryFacts(s.found)
	dir.Pending = 0
	if s.describedDir != nil && *s.describedDir == dir {
		return nil
	}
	s.described, err = offline.Describe(s.cfg.Offline, s.found, s.recovery != nil || s.mayBeReplaced())
	s.describedDir = &dir
	s.readLogins()
	return err
}

func (s *starter) mayBeReplaced() bool { return s.found.Identity.Superseded || s.successorBegan != 0 }

func (s *starter) ownCopy() history.Copy {
	c := s.described.Copy
	if s.describedDir == nil {
		c = s.found.Identity.Copy()
	}
	if s.describedDir == nil && s.found.Condition != datadir.Empty {
		c.Defect = "the node has yet to read it"
	}
	c.Holder.Addr = s.cfg.RaftAdvertise
	c.Installation = s.found.Identity.NameIn(s.cfg.Installation)
	return c
}

// Run is the startup loop. It returns once the data directory is ready to be opened.
func Run(ctx context.Context, cfg Config, in Inspection, peers *transport.TCP) (Outcome, error) {
	s := &starter{cfg: cfg, Inspection: in, settings: cfg.settings(), began: time.Now(), newID: rand.Uint64() | 1}
	if !cfg.SelfHeal && len(cfg.Cluster) > 0 {
		s.newID = datadir.DerivedClusterID(cfg.Cluster, cfg.Installation)
	}
	if s.recovery != nil {
		s.adoptRecovery()
	}
	s.openAgent(peers)
	err := s.run(ctx)
	return s.outcome, err
}

func (s *starter) run(ctx context.Context) error {
	var backoff await.Backoff
	for {
		err := s.step(ctx)
		why, waits := errors.AsType[notYet](err)
		if !waits {
			return err
		}
		if ctx.Err() == nil {
			s.report(why.error)
		}
		if s.announced != 0 {
			backoff = await.Backoff{}
		}
		if s.settings.BoundedWait && time.Since(s.began) > s.cfg.RequestTimeout {
			return fmt.Errorf("nothing was bootstrapped: %w", why.error)
		}
		if !await.Sleep(ctx, backoff.Next(backoffMin, backoffMax)) {
			return fmt.Errorf("not started (%w): %s", context.Cause(ctx), s.waitsFor)
		}
	}
}

func (s *starter) openAgent(peers *transport.TCP) {
	s.waitsFor = "the node asks the other nodes and its archive"
	s.lineage = &lineage.Watch{
		Location:     s.cfg.Sources.Archive,
		Installation: s.cfg.Installation,
		Founders:     append(slices.Collect(maps.Values(s.cfg.Cluster)), s.cfg.RaftAdvertise),
		AskHome:      s.cfg.AskHome,
		Clock:        clock.Steady(),
	}
	s.survey = &survey{cfg: &s.cfg, settings: s.settings}
	s.agent = inquiry.NewAgent(peers, s.cfg.Client.Secrets, s.answer())
	s.agent.SetResponder(s.newResponder())
	if s.cfg.Starting != nil {
		s.cfg.Starting(s.agent)
	}
	s.survey.agent = s.agent
	s.survey.seeksSuccessor = s.mayBeReplaced()
	s.survey.add(slices.Sorted(maps.Values(s.cfg.Founders))...)
	if !s.directory().Foreign { // otherwise they are the members of the original
		s.survey.add(slices.Sorted(maps.Values(s.found.Identity.Peers))...)
	}
	if s.recovery != nil {
		s.survey.add(slices.Concat(s.recovery.Members, s.recovery.Unseen)...)
		s.survey.add(cmp.Or(s.recovery.Builder, s.settings.Addr))
		s.recoverer = s.newRecoverer()
	}
}

// step makes one decision and acts on it.
func (s *starter) step(ctx context.Context) error {
	facts, err := s.gather(ctx)
	if err != nil {
		return err
	}
	if ctx.Err() != nil { // a cancelled survey makes live peers look absent
		return notYet{ctx.Err()}
	}
	d := decide.Decide(facts)
	s.announced = d.ClusterID
	s.agent.Set(s.answer())
	return s.act(ctx, d)
}

// answer returns this node's response to inquiries during startup.
func (s *starter) answer() inquiry.Answer {
	a := s.cfg.Answer
	a.NodeID = s.settings.FounderID
	a.Waiting = s.waitsFor
	a.Archive = archiveNames[s.archive]
	a.ArchivedUntil = s.lineage.ArchivedUntil()
	a.FreeBytes = s.freeBytes
	a.Known = slices.Clone(s.survey.known)
	a.Copy = new(s.ownCopy())
	a.Membership = s.described.Membership
	switch dir := directoryFacts(s.found); {
	case s.recovery != nil: // even an empty node knows that there was a cluster
		a.State = inquiry.Bad
		if s.describedDir != nil {
			a.Choice = s.cfg.Choice.ID()
		}
		a.IsReady = s.recoverer.IsReadyToBuild()
	case dir.Condition != decide.Empty, dir.Pending != 0 && s.settings.FounderID != 0:
		a.State = inquiry.Bad
	case s.announced != 0:
		a.State = inquiry.Bootstrapping
		a.ClusterID = s.announced
	}
	return a
}

// report publishes what the node is waiting for, and logs it at a limited rate.
func (s *starter) report(why error) {
	s.waitsFor = why.Error()
	s.agent.Set(s.answer())
	if errors.As(why, new(routine)) && time.Since(s.began) < routineWait {
		return
	}
	quiet := reminder
	if s.waitsFor != s.logged { // still rate-limited: a network error may name a different port each time
		quiet = min(time.Since(s.began)/10, reminder/10)
	}
	if time.Since(s.loggedAt) < quiet {
		return
	}
	s.logged = s.waitsFor
	s.loggedAt = time.Now()
	message := "waiting to start"
	if s.settings.FounderID == 0 {
		message = "not joined yet"
	}
	s.cfg.Logger.Warn(message, zap.Error(why))
}

const (
	// callersWait is how long the first self-healing initial member listens for members of an earlier cluster.
	// Such members redial every second.
	callersWait = 1500 * time.Millisecond
	// resumeWait, plus two election timeouts, is how long a node that could resume or refuse waits for a better option
	// such as healing.
	resumeWait = 5 * time.Second
	// progressInterval is how often a long startup step logs that it is still running.
	progressInterval = 10 * time.Second
)

// archiveNames are the values of inquiry.Answer.Archive.
var archiveNames = []string{
	decide.ArchiveUnknown: "", decide.ArchiveClean: "clean", decide.ArchiveUsed: "used",
}

// gather returns the facts for one decision. It writes nothing.
func (s *starter) gather(ctx context.Context) (f decide.Facts, err error) {
	if s.isDirRequested() {
		f.Dir.Requested = true
		return f, nil
	}
	s.found, err = datadir.Inspect(s.cfg.Env.FS, s.cfg.DataDir)
	if err != nil {
		return f, err
	}
	if err := s.describeDirectory(); err != nil {
		return f, err
	}
	s.checkForSuccessor(ctx)
	s.freeBytes, _ = s.cfg.DiskUsage(s.cfg.DataDir) // 0 means unknown
	s.agent.Set(s.answer())
	waited := time.Since(s.began)
	f = decide.Facts{
		Dir:            s.identifyByState(s.directory()),
		Copy:           s.ownCopy(),
		Step:           s.recovery,
		Timeline:       s.found.Timeline,
		Settings:       s.settings,
		NewClusterID:   s.newID,
		Announced:      s.announced,
		SuccessorBegan: s.successorBegan,
	}
	if f.Dir.Foreign && f.Step == nil {
		return f, nil
	}
	if s.cfg.Choice != nil {
		f.Choice = s.cfg.Choice.ID()
	}
	f.Listened = waited > callersWait
	f.Overdue = s.settings.BoundedWait || waited > resumeWait+2*s.cfg.ElectionTimeout
	if f.Dir.Condition == decide.Restored && s.settings.SelfHeal {
		f.Overdue = false
	}
	s.survey.own = f.Copy
	f.Peers = s.survey.ask(ctx, s.roundLimit(waited))
	s.sawSuccessor = s.sawSuccessor || slices.ContainsFunc(f.Peers, func(p decide.Peer) bool { return p.Supersedes })
	if f.Dir.Superseded && s.sawSuccessor { // an outage of the successor must not bring the old cluster back
		f.Overdue = false
	}
	if f.Step != nil {
		return f, nil
	}
	f.Incumbent = s.findIncumbent(ctx, f)
	// Beside a survivor, the archive decides nothing here. But a plan must learn whether it has later writes.
	hasLeader := slices.ContainsFunc(f.Peers, func(p decide.Peer) bool { return p.View.HasLeader })
	if !hasLeader && f.Dir.Condition == decide.Empty && s.settings.FounderID != 0 {
		s.inspectArchive(ctx)
	}
	f.Archive = s.archive
	return f, nil
}

func (s *starter) isDirRequested() bool {
	return s.cfg.SelfHeal && dirrequest.IsRequested(s.cfg.DataDir)
}

// roundLimit returns the timeout for one survey round. It grows over time, so that a slow network delays startup but
// cannot prevent it.
func (s *starter) roundLimit(waited time.Duration) time.Duration {
	first := time.Second
	switch {
	case s.settings.SelfHeal:
	case s.settings.HasSeeds: // the first round may be the only one
		first = 3 * time.Second
	case s.cfg.HoldsPorts: // the application may be holding the ports of nodes that it has yet to open
		first = 100 * time.Millisecond
	}
	return min(first+waited/4, 5*time.Second)
}

func (s *starter) inspectArchive(ctx context.Context) {
	if s.settings.BoundedWait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.RequestTimeout)
		defer cancel()
	}
	defer s.logProgress(ctx, "still reading the archive")()
	s.archive, s.archiveWhy = s.lineage.Look(ctx)
}

// logProgress logs message periodically until stop is called.
func (s *starter) logProgress(ctx context.Context, message string) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	logger := s.cfg.Logger
	began := time.Now()
	go func() {
		for await.Sleep(ctx, progressInterval) {
			logger.Info(message, zap.Duration("elapsed", time.Since(began).Round(time.Second)))
		}
	}()
	return stop
}

func directoryFacts(found datadir.Findings) decide.Directory {
	id := found.Identity
	dir := decide.Directory{
		ClusterID:   id.ClusterID,
		NodeID:      id.NodeID,
		Incarnation: id.Incarnation,
		Pending:     found.Pending,
		Superseded:  id.Superseded,
	}
	switch {
	case found.Abandoned:
		dir.Condition = decide.Abandoned
	case found.Condition == datadir.Suspect:
		dir.Condition = decide.Suspect
	case found.Condition == datadir.Damaged:
		dir.Condition = decide.Damaged
	case found.Condition == datadir.OnlySetAside:
		dir.Condition = decide.SetAside
	case id.NodeID == 0:
		return decide.Directory{Condition: decide.Empty, Pending: found.Pending}
	case id.RestoredJointly():
		dir.Condition = decide.Restored
	default:
		dir.Condition = decide.Sound
	}
	return dir
}

// identifyByState recovers the cluster ID and incarnation from the state machine when the NODE file is unreadable.
// Without them, a directory from another cluster or from a replaced incarnation would be allowed to heal.
func (s *starter) identifyByState(dir decide.Directory) decide.Directory {
	if dir.Condition != decide.Damaged || dir.ClusterID != 0 {
		return dir
	}
	roster, err := storedRoster(s.cfg.Env.FS, s.cfg.DataDir)
	if err != nil { // indistinguishable from a lost directory
		return dir
	}
	dir.ClusterID = roster.ClusterID
	// Match both address and ID: addresses get reassigned, and a readmitted initial member has a new ID.
	i := slices.IndexFunc(roster.Members, func(m raftnode.Member) bool {
		return m.RaftAddr == s.settings.Addr && (s.settings.FounderID == 0 || m.ID == s.settings.FounderID)
	})
	if i >= 0 {
		dir.Incarnation = roster.Members[i].Incarnation
	}
	return dir
}

// storedRoster reads the membership from a data directory's state machine without modifying it.
func storedRoster(fs vfs.FS, root string) (roster raftnode.Roster, err error) {
	defer engine.Catch(&err)
	state, err := datadir.StateIn(fs, root)
	if err != nil {
		return roster, err
	}
	_, meta, err := fsm.Inspect(fs, state)
	if err != nil {
		return roster, err
	}
	return raftnode.DecodeRoster(meta)
}

// incumbentGrace is the number of election timeouts for which a member seen at another address is protected from
// replacement. It only needs to cover a process restart, because a member answers inquiries while loading.
const incumbentGrace = 16

// sighting records where and when a member last answered.
type sighting struct {
	addr string
	at   time.Time
}

// findIncumbent checks whether the member that this node would replace is still running at another address, and returns
// that address or "".
func (s *starter) findIncumbent(ctx context.Context, f decide.Facts) string {
	if !f.Settings.SelfHeal {
		return ""
	}
	id := cmp.Or(f.Dir.NodeID, f.Settings.FounderID)
	clusterAt := map[string]uint64{}
	for _, p := range f.Peers {
		for _, m := range p.View.Members {
			if m.ID == id && m.Addr != f.Settings.Addr {
				clusterAt[m.Addr] = p.ClusterID
			}
		}
	}
	round := inquiry.Round{Raft: slices.Sorted(maps.Keys(clusterAt)), Limit: s.cfg.ElectionTimeout}
	for _, a := range s.agent.Ask(ctx, round) {
		hasData := a.State == inquiry.Member || a.State == inquiry.Loading
		if hasData && a.ClusterID == clusterAt[a.Addr] && a.NodeID == id {
			s.incumbent = sighting{a.Addr, time.Now()}
		}
	}
	if time.Since(s.incumbent.at) > incumbentGrace*s.cfg.ElectionTimeout {
		return ""
	}
	return s.incumbent.addr
}
