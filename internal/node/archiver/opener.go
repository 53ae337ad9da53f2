package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/lineage"
	"redoubt/raftnode"
)

const (
	// surveyInterval is how often a node with writes to ship checks that the archive has not been emptied or replaced.
	surveyInterval = time.Minute
	// idleSurveyInterval is how often the preferred shipper checks when there are no writes. Lifecycle rules may delete
	// objects or move them to cold storage at any time.
	idleSurveyInterval = 10 * time.Minute
	// refusalSteps is how many consecutive steps an objection must last before it is reported. Objections can be
	// transient: a new node may not know all members or its cluster's parent yet, and a leader may have been deposed.
	refusalSteps = 30
)

// stage is an opener's progress. Each stage is retried on its own, so that even a flaky object store is eventually
// opened.
type stage int

const (
	stageSurvey stage = iota
	stageAdmit
	stageRegister
	stageRead
	stageCompare
	stageOpen
	stageDiverged
)

// opener checks that the cluster may write to the archive and reads the stored progress. It is owned by the shipper.
type opener struct {
	cfg     *Config
	tracker *tracker
	id      datadir.Identity
	placed  *shardStore

	stage      stage
	survey     archive.Survey
	surveyedAt time.Duration
	surveyedTo uint64 // the applied index at that time
	wasAway    bool   // the directory has since been unavailable, and may have been replaced
	doubts     int    // consecutive steps with an objection
	writer     *archive.Writer
	token      uint64
	end        archive.Segment  // as of stageRead
	archived   history.Timeline // as of the last readTimeline
	listed     uint64           // the term of an epoch known to be archived, or 0
	claim      claim
	owner      string // the installation that writes the cluster's timeline, as of the last survey before stageOpen
	// successorDue is when findSuccessor is tried again, or 0.
	successorDue time.Duration
	roster       *archive.Roster // the roster known to be archived, or nil
}

// line returns the ID of the cluster's timeline.
func (o *opener) line() archive.ClusterID { return archive.ClusterID(o.id.ClusterID) }

// step runs the current stage, and reports whether it made progress.
func (o *opener) step(ctx context.Context, s raftnode.Status, hasWrites bool) (worked bool, err error) {
	if o.stage == stageDiverged || s.Applied == 0 || !slices.Contains(o.cfg.Group.Incarnations(), o.id.Incarnation) {
		return false, nil // peers only recognize writers whose incarnation is in the membership
	}
	if o.cfg.LacksMajority != nil && o.cfg.LacksMajority() {
		return false, nil
	}
	if o.cfg.Shard != nil && o.writer == nil {
		if shard, known := o.cfg.Shard(); !known {
			return false, nil
		} else if o.placed.moveTo(shard) {
			o.proceed(stageSurvey)
		}
	}
	age := o.cfg.Clock() - o.surveyedAt
	outdated := o.wasAway || hasWrites && age >= surveyInterval && s.Applied != o.surveyedTo ||
		age >= idleSurveyInterval && o.tracker.shipsFirst(s)
	if sought := o.tracker.unchecked(); o.stage == stageSurvey || outdated || len(sought) > 0 {
		return true, o.runSurvey(ctx, s, sought)
	}
	before := o.stage
	switch o.stage {
	case stageAdmit:
		err = o.admit(ctx, s)
	case stageRegister:
		if err = o.register(ctx); err == nil {
			o.stage = stageRead
			o.survey.Writers = nil
		}
	case stageRead:
		var p progress
		if o.end, p, err = readProgress(ctx, o.writer); err == nil {
			o.stage = stageCompare
			o.tracker.open(o.token, p)
		}
	case stageCompare:
		o.roster = nil
		err = o.compare(ctx, s)
	case stageOpen:
		if o.successorDue != 0 && o.cfg.Clock() >= o.successorDue {
			o.findSuccessor(ctx)
		}
		err = o.recordRoster(ctx, s)
	}
	return o.stage != before, err
}

// runSurvey lists the archive's timelines and the writers registered for this cluster's timeline.
func (o *opener) runSurvey(ctx context.Context, s raftnode.Status, sought []uint64) error {
	survey, err := archive.ReadSurvey(ctx, o.cfg.Store, o.line())
	if err != nil {
		return err
	}
	o.tracker.noteWriters(survey.Writers)
	o.owner = ""
	if o.stage < stageOpen && slices.Contains(survey.Lines, o.line()) {
		err = o.inspectTimeline(ctx)
	} else if o.stage == stageOpen {
		err = o.refuseClone(ctx)
	}
	if err != nil || o.stage == stageDiverged {
		return err
	}
	o.listed = 0
	var tokens []uint64
	for _, w := range survey.Writers {
		tokens = append(tokens, w.Token)
	}
	o.survey = survey
	o.surveyedAt = o.cfg.Clock()
	o.surveyedTo = s.Applied
	o.wasAway = false
	o.tracker.setTokens(tokens, sought)
	if o.stage > stageRegister && !slices.Contains(tokens, o.token) {
		o.cfg.Logger.Warn("the archive was emptied or replaced: opening it again", zap.Stringer("archive", o.cfg.Store))
		o.tracker.open(0, progress{})
		o.stage = stageSurvey
		o.archived = history.Timeline{}
	}
	if o.stage > stageAdmit && o.wouldExpose(o.line()) {
		o.tracker.open(0, progress{})
		o.stage = stageAdmit
	}
	o.stage = max(o.stage, stageAdmit)
	if o.stage == stageOpen && o.tracker.shipsFirst(s) {
		o.repair(ctx)
	}
	return nil
}

// inspectTimeline looks for a fork now, so that it is detected even if this node is never admitted or cannot write. A
// copy has lost nothing, however far the original has moved on.
func (o *opener) inspectTimeline(ctx context.Context) (err error) {
	if o.owner, err = archive.ReadOwner(ctx, o.cfg.Store, o.line()); err != nil || o.isCopy() {
		return err
	}
	return o.readTimeline(ctx)
}

// isCopy reports whether the cluster's timeline belongs to another installation. The data directory does not show that
// if it was copied from a release up to 0.10.0.
func (o *opener) isCopy() bool {
	return history.IsStranger(o.cfg.Installation, o.owner, o.id.Copy().RenamedFrom)
}

// repair rewrites lost metadata objects. The caller has just found this node's token, which proves that the location
// still belongs to this cluster. A failure does not block log shipping.
func (o *opener) repair(ctx context.Context) {
	o.roster = nil
	lost, err := o.writer.Repair(ctx)
	if lost {
		o.cfg.Logger.Warn("the archive has lost a manifest or a mark: writing it again",
			zap.Stringer("archive", o.cfg.Store), zap.Error(err))
	}
}

// admit opens or creates the cluster's timeline, unless there is an objection.
func (o *opener) admit(ctx context.Context, s raftnode.Status) (err error) {
	parent := o.tracker.report().Parent
	if o.needsClaim(parent) {
		if err := o.pursueClaim(ctx); err != nil || errors.Is(o.claim.objection, lineage.ErrWatching) {
			return err
		}
	}
	if r := o.objection(parent); r.state != "" {
		o.refuseIfLasting(s.Leader != 0, r)
		return nil
	}
	line := o.newLine(parent)
	if o.writer, err = archive.OpenWriter(ctx, o.cfg.Store, line, o.cfg.Recipients); err != nil {
		return err
	}
	o.writer.LastWrite = func() uint64 { return o.cfg.Group.Timeline().LastWrite.Index }
	if err := o.cfg.Dir.RecordLine(); err != nil {
		return err
	}
	if dir := o.placed.current.Load().dir; dir != "" {
		if err := o.cfg.Dir.RecordArchiveDir(dir); err != nil {
			return err
		}
	}
	if o.cfg.NewLine && slices.Contains(o.survey.Lines, line.Cluster) {
		o.cfg.Logger.Warn(
			"the cluster has its own timeline: remove --archive-new-line, or a restored copy may inherit it")
	}
	o.token = o.tracker.noteToken(o.cfg.Rand() | 1)
	o.proceed(stageRegister)
	return nil
}

// objection returns why the cluster must not write to the archive, or zero if it may.
func (o *opener) objection(parent datadir.Parent) refusal {
	lines, store := o.survey.Lines, o.cfg.Store
	const unencrypted = "%s is encrypted, and this node has no --archive-recipient. Add that flag, " +
		"or delete %s to allow unencrypted data"
	r := refusal{state: nodeinfo.ArchiveRefused}
	switch own, from := o.line(), archive.ClusterID(parent.ClusterID); {
	case o.wouldExpose(own):
		r.why = fmt.Sprintf(unencrypted, store, archive.EncryptionMark(own))
	case len(lines) == 0:
		return refusal{}
	case o.isCopy():
		r.owner = o.owner
		r.why = fmt.Sprintf("the timeline of this cluster in %s belongs to the installation %q, so this is a copy or "+
			"was renamed. Run `redoubt recover --plan` to make it a separate cluster or to confirm the new name",
			store, o.owner)
	case slices.Contains(lines, own) && o.knowsWriter():
		return refusal{}
	case slices.Contains(lines, own):
		r.forks = true
		r.why = fmt.Sprintf("%s belongs to an unrelated cluster that was bootstrapped with the same addresses, or "+
			"restored from the same state without --as. Give this one an empty prefix, unless one replaces the "+
			"other. %s", store, history.PlanAdvice)
	case o.id.Descent.Consent.Separate:
		r.why = fmt.Sprintf("this cluster is a separate copy, and %s is not empty. Give it an empty prefix", store)
	case o.isChosen() && o.claim.objection != nil:
		r.forks = errors.Is(o.claim.objection, errNotGivenUp)
		r.why = o.claim.objection.Error()
	case !o.isChosen() && !slices.Contains(lines, from):
		r.forks = true
		r.why = fmt.Sprintf("%s belongs to the unrelated cluster %s. Give this cluster an empty prefix, unless one "+
			"replaces the other. %s", store, lines[0], history.PlanAdvice)
	case o.needsClaim(parent) && o.claim.objection != nil:
		r.state = nodeinfo.ArchiveWaiting
		r.forks = true
		r.why = fmt.Sprintf("this cluster was restored from cluster %s, and counts as a copy: %v. Give it an empty "+
			"prefix, unless it replaces that cluster in %s. %s, or stop the old nodes and start a node once with "+
			"--archive-new-line", from, o.claim.objection, store, history.PlanAdvice)
	case o.needsClaim(parent) && len(o.claim.heads) == 0:
		r.state = nodeinfo.ArchiveWaiting
		r.forks = true
		r.why = fmt.Sprintf("this cluster was restored from cluster %s, which has its history in %s. Give it an empty "+
			"prefix, unless it replaces that cluster. %s, or start a node once with --archive-new-line", from,
			store, history.PlanAdvice)
	case o.wouldExpose(from):
		r.why = fmt.Sprintf(unencrypted, store, archive.EncryptionMark(from))
	default:
		return refusal{}
	}
	return r
}

// wouldExpose reports whether this node would upload an encrypted timeline's data in plaintext.
func (o *opener) wouldExpose(line archive.ClusterID) bool {
	return !o.cfg.Recipients.Encrypts() && slices.Contains(o.survey.Encrypted, line)
}

// knowsWriter reports whether the timeline with this cluster's ID really was written by this cluster. The ID alone is
// not proof, because it may be derived from the initial members' addresses.
func (o *opener) knowsWriter() bool {
	known := o.cfg.Group.Incarnations()
	return len(o.survey.Writers) == 0 || o.tracker.sharesStore() ||
		slices.ContainsFunc(o.survey.Writers, func(w archive.WriterID) bool {
			return slices.Contains(known, w.Incarnation)
		})
}

func (o *opener) register(ctx context.Context) error {
	return o.writer.Register(ctx, archive.WriterID{Incarnation: o.id.Incarnation, Token: o.token}, o.survey.Writers)
}

// probe checks that the object store accepts writes.
func (o *opener) probe(ctx context.Context) error {
	token := o.tracker.noteToken(o.cfg.Rand())
	return o.writer.Probe(ctx, archive.WriterID{Incarnation: o.id.Incarnation, Token: token})
}

// proceed advances to the given stage and clears any refusal.
func (o *opener) proceed(next stage) {
	o.stage = next
	o.doubts = 0
	o.tracker.update(func(_ *report, t *problemSet) { t.refusal = refusal{} })
}

// refuseIfLasting refuses when the reason has been evident in refusalSteps consecutive calls.
func (o *opener) refuseIfLasting(evident bool, r refusal) {
	o.doubts++
	if !evident {
		o.doubts = 0
	} else if o.doubts >= refusalSteps {
		o.refuse(r)
	}
}

func (o *opener) refuse(r refusal) {
	if _, _, t := o.tracker.state(); t.refusal == r {
		return
	}
	o.tracker.update(func(_ *report, t *problemSet) { t.refusal = r })
	if r.state == nodeinfo.ArchiveWaiting {
		o.cfg.Logger.Warn("nothing is archived: " + r.why)
	} else {
		o.cfg.Logger.Error("nothing is archived: " + r.why)
	}
}

// compression is the assumed compression ratio of a segment.
const compression = 4

// readProgress returns a timeline's last segment and its progress.
func readProgress(ctx context.Context, w *archive.Writer) (end archive.Segment, p progress, _ error) {
	m, err := w.NewestBase(ctx)
	if err != nil && !archive.IsLoss(err) { // a new base snapshot replaces a damaged one
		return end, p, err
	}
	if m.Index != 0 {
		p.Base = baseOf(m)
	}
	for s, err := range w.Segments(ctx) {
		if err != nil {
			return end, p, err
		}
		if p.Index == 0 {
			end = s
			p.Index = s.Last
			p.Since = s.Last
		}
		if s.Last < p.Since || p.Since <= p.Base.Index {
			break
		}
		p.Since = min(p.Since, s.First-1)
		p.Replay += compression*s.Bytes + segmentCost
	}
	if p.Since <= p.Base.Index {
		p.Since = 0 // the search has ended at the base snapshot, not at a gap
	}
	return end, p, nil
}

// storedProgress reads the open timeline's progress from the object store.
func (o *opener) storedProgress(ctx context.Context) (progress, error) {
	_, stored, err := readProgress(ctx, o.writer)
	return stored, err
}

// readTimeline reads the archived epoch history and passes it to the Raft group, which checks it for lost writes.
func (o *opener) readTimeline(ctx context.Context) error {
	t, err := archive.ReadTimeline(ctx, o.cfg.Store, o.line())
	if err == nil {
		err = o.disownClone(t)
	}
	if err == nil {
		o.archived = t
		o.cfg.Group.ReportArchive(o.cfg.Store.String(), t)
	}
	return err
}

// refuseFork reports whether the archived history has diverged from own, and closes the archive if so.
func (o *opener) refuseFork(own history.Timeline) bool {
	relation := history.Compare(own, o.archived).Relation
	if relation != history.Forked && relation != history.Unrelated {
		return false
	}
	o.diverge()
	return true
}

func (o *opener) diverge() {
	o.refuse(o.refusalOfLoss())
	o.stage = stageDiverged
	o.tracker.open(0, progress{})
}

func (o *opener) refusalOfLoss() refusal {
	cause := history.BehindArchive
	if o.tracker.hasClone(o.cfg.Group.Status()) {
		cause = "from a clone of this cluster: stop the clone, or give it an empty prefix"
	}
	why := fmt.Sprintf("%s has entries up to %d %s. %s", o.cfg.Store, max(o.end.Last, o.archived.Durable), cause,
		history.PlanAdvice)
	return refusal{state: nodeinfo.ArchiveRefused, why: why, forks: true}
}

// compare checks that the local log continues the archive. A lagging node waits until it has caught up. Epochs do not
// reveal forks before gate.Epochs or after a rollback to VM memory snapshots, so the last archived entry is compared
// too.
func (o *opener) compare(ctx context.Context, s raftnode.Status) error {
	own, last := o.cfg.Group.Timeline(), o.end.Last
	if o.refuseFork(own) {
		return nil
	}
	if own.Durable < last {
		evident := s.Leader == o.id.NodeID && max(s.Commit, s.LastIndex) < last
		o.refuseIfLasting(evident, o.refusalOfLoss())
		return nil
	}
	var diverged bool
	entries, err := o.cfg.Log.Entries(last, last+1, 0)
	if err != nil {
		diverged, err = o.writer.IsDeadEnd(ctx, o.end)
	} else if !o.end.EndsWith(entries[0]) {
		diverged, err = true, o.writer.MarkDeadEnd(ctx, o.end)
	}
	switch {
	case err != nil:
	case diverged:
		o.diverge()
	default:
		o.findSuccessor(ctx)
		o.proceed(stageOpen)
		o.tracker.permit(o.writer)
		o.cfg.Logger.Info("archive opened", zap.Stringer("archive", o.cfg.Store), zap.Uint64("index", last))
	}
	return err
}

// findSuccessor adds a notice to the status if another timeline has superseded this cluster. That does not prove data
// loss: the timeline may come from a drill, or from a restore that the operator has undone.
func (o *opener) findSuccessor(ctx context.Context) {
	if len(o.survey.Lines) < 2 {
		return
	}
	o.successorDue = 0
	lines, err := lineage.ReadOutlines(ctx, o.cfg.Store)
	if err != nil { // it must not block shipping
		o.successorDue = o.cfg.Clock() + retryMax
	}
	if next, found := lines.Successor(o.line()); found {
		o.tracker.update(func(_ *report, t *problemSet) {
			t.superseded = fmt.Sprintf("Cluster %v has replaced this one in the archive, and has served until %s. "+
				"Either these volumes predate a recovery, or that cluster was a drill.", next.Cluster,
				history.FormatTime(next.Newest().UnixMilli()))
		})
	}
}

// shippable returns the last entry that this node may ship, or 0. It first ensures that the entry's epoch is archived
// and that no other branch has extended the timeline, which may have happened after a pause.
func (o *opener) shippable(ctx context.Context, s raftnode.Status, afterPause bool) (uint64, error) {
	own := o.cfg.Group.Timeline()
	epoch := own.Current()
	isListed := epoch.Term == o.listed && s.Leader != 0
	if epoch.Term != 0 && (afterPause || !isListed) {
		if err := o.checkClone(ctx); err != nil || o.stage == stageDiverged {
			return 0, err
		}
	}
	if epoch.Term == 0 || isListed {
		return own.End(), nil
	}
	if err := o.readTimeline(ctx); err != nil || o.refuseFork(own) {
		return 0, err
	}
	if o.archived.Current().First < epoch.First {
		if own.End() < o.archived.Durable { // the epoch list was lost, and ours may be too old to replace it
			return 0, nil
		}
		if err := o.writer.RecordEpochs(ctx, own); err != nil {
			return 0, err
		}
	}
	o.listed = epoch.Term
	return own.End(), nil
}

// successionInterval is how often a restored cluster checks whether its parent has stopped.
const successionInterval = lineage.QuietPeriod / 3

// claim tracks a restored cluster's attempt to succeed its parent: see Config.Succession.
type claim struct {
	next      time.Duration
	objection error
	heads     archive.Outlines // the timelines to supersede; empty until that is allowed
}

// isChosen reports whether the cluster was built for a recovery token, which decides what it may supersede.
func (o *opener) isChosen() bool { return o.id.Descent.Consent.Choice != 0 }

// needsClaim reports whether the cluster has no timeline in its parent's archive, and the operator has not requested
// one.
func (o *opener) needsClaim(parent datadir.Parent) bool {
	lines := o.survey.Lines
	if len(lines) == 0 || slices.Contains(lines, o.line()) || o.id.Descent.Consent.Separate {
		return false
	}
	return o.isChosen() ||
		!o.cfg.NewLine && parent.RestoredTo == 0 && slices.Contains(lines, archive.ClusterID(parent.ClusterID))
}

// pursueClaim periodically checks whether the cluster may succeed its parent.
func (o *opener) pursueClaim(ctx context.Context) error {
	succession, now := o.cfg.Succession, o.cfg.Clock()
	if !o.isChosen() && (succession == nil || succession.IsCopy()) || now < o.claim.next {
		return nil
	}
	lines, err := lineage.ReadOutlines(ctx, o.cfg.Store)
	if err != nil {
		return err
	}
	if own := o.line(); slices.Contains(lines.Clusters(), own) { // another member was faster
		o.claim = claim{next: now + successionInterval, objection: lineage.ErrWatching}
		o.stage = stageSurvey
		return nil
	}
	next := claim{next: now + successionInterval}
	if o.isChosen() {
		heads, err := lineage.DescribeLines(ctx, o.cfg.Store, lines.Heads())
		if err != nil {
			return err
		}
		next.next = now + surveyInterval
		foreign := lineage.Archive{Lines: lines}.CheckOwner(o.cfg.Installation, o.id.Copy().RenamedFrom)
		next.objection = cmp.Or(foreign, o.checkGivenUp(heads))
	} else {
		next.objection = succession.Check(ctx, lines, now)
	}
	if next.objection == nil {
		next.heads = lines.Heads()
	}
	o.claim = next
	return nil
}

var errNotGivenUp = errors.New("the recovery did not give up")

// checkGivenUp returns an error if the archive holds writes that the recovery has neither kept nor given up. The
// builder may have been unable to read it.
func (o *opener) checkGivenUp(heads []history.Copy) error {
	own := o.id.Copy()
	for _, head := range heads {
		if !own.MayDiscard(head) {
			return fmt.Errorf("%w %v, in %v. %s", errNotGivenUp, history.Lost(own, head), head.Holder,
				history.PlanAdvice)
		}
	}
	return nil
}

// newLine returns the manifest for the cluster's new timeline.
func (o *opener) newLine(parent datadir.Parent) archive.Line {
	line := archive.Line{
		Cluster:      o.line(),
		Parent:       archive.ClusterID(parent.ClusterID),
		ParentIndex:  parent.Index,
		Created:      o.cfg.Group.TimeOfDay(),
		Supersedes:   o.claim.heads.Clusters(),
		Descent:      o.id.Descent,
		Installation: cmp.Or(parent.Installation, o.cfg.Installation),
	}
	if parent.RestoredTo != 0 {
		line.RestoredTo = time.UnixMilli(parent.RestoredTo).UTC()
	}
	if parent.Supersedes != 0 {
		line.Supersedes = []archive.ClusterID{archive.ClusterID(parent.Supersedes)}
	}
	if o.isChosen() {
		line.Closes = map[archive.ClusterID]uint64{}
		for _, head := range o.claim.heads {
			line.Closes[head.Cluster] = head.End
		}
	}
	return line
}

// recordRoster archives the members and shards when they change. Only the preferred shipper does this.
func (o *opener) recordRoster(ctx context.Context, s raftnode.Status) error {
	var members []string
	for _, m := range s.Members {
		if m.RaftAddr != "" {
			members = append(members, m.RaftAddr)
		}
	}
	slices.Sort(members)
	if !o.tracker.shipsFirst(s) || s.Leader == 0 {
		o.roster = nil
		return nil
	}
	roster := archive.Roster{Index: s.Applied, Installation: o.cfg.Installation, Members: members}
	if o.cfg.Shards != nil {
		roster.Shards = o.cfg.Shards()
	}
	if o.roster != nil && roster.ListsSame(*o.roster) {
		return nil
	}
	roster.Written = o.cfg.Group.TimeOfDay()
	if err := o.writer.RecordRoster(ctx, roster); err != nil {
		return err
	}
	o.roster = &roster
	return nil
}

// shardStore is the part of the configured location that belongs to the node's shard. A new shard learns its number
// only after the archiver has started.
type shardStore struct {
	location objectstore.Store
	existed  func(dir string) bool // reports whether a directory is known to have held an archive
	current  atomic.Pointer[place]
}

type place struct {
	objectstore.Store
	shard uint32
	dir   string // empty unless the object store is a directory
}

// moveTo switches to the given shard's prefix, and reports whether the prefix changed.
func (s *shardStore) moveTo(shard uint32) bool {
	shard = max(shard, 1)
	if old := s.current.Load(); old != nil && old.shard == shard {
		return false
	}
	p := &place{Store: archive.ShardStore(s.location, shard), shard: shard}
	if dir, isDir := p.Store.(objectstore.Dir); isDir {
		p.dir = dir.String()
		p.Store = archive.Volume(dir, s.existed(p.dir))
	}
	s.current.Store(p)
	return true
}

func (s *shardStore) String() string { return s.current.Load().String() }

func (s *shardStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return s.current.Load().Put(ctx, name, r, size)
}

func (s *shardStore) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	return s.current.Load().Get(ctx, name)
}

func (s *shardStore) List(ctx context.Context, prefix, after string) iter.Seq2[objectstore.Object, error] {
	return s.current.Load().List(ctx, prefix, after)
}

func (s *shardStore) Delete(ctx context.Context, name string) error {
	return s.current.Load().Delete(ctx, name)
}

func (s *shardStore) Sweep(ctx context.Context, name string) error {
	return s.current.Load().Sweep(ctx, name)
}
