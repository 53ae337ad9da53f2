package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/oneline"
	"redoubt/internal/system/console"
	"redoubt/raftnode"
)

// PlanOptions ask for a state other than the latest ones.
type PlanOptions struct {
	At   time.Time // the archive is restored to just before this time; or zero
	From string    // a backup, or ""
}

// Plan prints every copy of a cluster's data, and the choices among them with their tokens. It changes nothing.
func Plan(ctx context.Context, site Site, o PlanOptions) error {
	cfg := site.Config
	now := site.Env.Wall()
	if o.At.After(now) {
		return fmt.Errorf("--at %s is in the future: check its zone", history.FormatTime(o.At.UnixMilli()))
	}
	identities, err := archive.ParseIdentities(cfg.RestoreIdentities)
	if err != nil {
		return fmt.Errorf("--restore-identity: %w", err)
	}
	found, err := site.survey(ctx)
	if err != nil {
		return err
	}
	if found.archiveAt != "" && cfg.Archive == "" { // the nodes would find it, and refuse a token that ignores it
		return fmt.Errorf("the nodes have an archive: add --archive %s, or run this command with their settings",
			console.Printable(found.archiveAt))
	}
	p := &planner{
		scene:   found,
		site:    site,
		expires: history.ExpiryOf(now),
		keys:    lineage.Keys{Identities: identities, Encrypts: len(cfg.ArchiveRecipients) > 0},
	}
	var rows []row
	switch {
	case o.From != "":
		rows, err = p.fromBackup(ctx, o.From, objectstore.S3Options{Endpoint: cfg.S3Endpoint, Region: cfg.S3Region})
	case !o.At.IsZero():
		p.at = history.JustBefore(o.At)
		rows, err = p.rewind(ctx)
	default:
		rows, err = p.resolve(ctx)
	}
	p.print(site.Env.Stdout(), rows, err == nil)
	return err
}

// planner turns a scene, which is every copy of the data that the survey has found, into choices.
//
// For each shard it lists the options: to keep a cluster that still serves, a data directory, a timeline of the archive
// or a backup. An option keeps that one copy, and gives up the writes that only other copies have (history.Lost). It
// also names a builder, the node that bootstraps the new cluster from the kept copy. One option for each shard makes a
// row of the plan, whose token is a history.Choice.
type planner struct {
	*scene
	site    Site
	at      time.Time // the last millisecond whose writes PlanOptions.At keeps, or zero
	expires int64     // when the tokens expire, in Unix milliseconds
	keys    lineage.Keys
	notes   []string // about copies that cannot be chosen
}

// row is one choice, with an option for each shard that it changes.
type row struct {
	options     []option
	renamedFrom *string // set instead of options, to confirm that the installation has a new name
	at          int64   // see commonRestoreTime
}

// option is one way to recover a shard.
type option struct {
	shard  *shardScene
	name   string
	remark string // follows the name and the shard
	keep   history.Copy
	step   history.Step
	losses []loss
	notes  []string  // follow the losses, one on each line
	until  time.Time // for a source in the archive: see lineage.Point
	bytes  int64     // the size of the source, or 0 if unknown
}

// loss is what an option gives up of one branch.
type loss struct {
	history.Gap
	holders []string
	isOpen  bool // the branch is still taking writes
}

func (p *planner) choice(r row) history.Choice {
	c := history.Choice{Expires: p.expires, Installation: p.installation, RenamedFrom: r.renamedFrom, At: r.at}
	for _, o := range r.options {
		c.Steps = append(c.Steps, o.step)
	}
	return c
}

// newOption returns an option that involves all members of a shard, and gives up nothing yet.
func (p *planner) newOption(sh *shardScene, name string, keep history.Copy, source history.Source) option {
	step := history.Step{Shard: sh.id, Source: source, Unseen: slices.Sorted(maps.Keys(sh.unseen))}
	step.ArchiveUnseen = p.archiveFault != ""
	step.Consent.Separate = sh.hasForeignArchive()
	step.Consent.RenamedFrom = sh.renamedFrom
	for _, m := range sh.members {
		step.Members = append(step.Members, m.RaftAddr)
		if c := m.data.Cluster; c != 0 && !slices.Contains(step.Consent.Replaces, c) {
			step.Consent.Replaces = append(step.Consent.Replaces, c)
		}
	}
	for _, head := range sh.archive.Heads { // their members may be unseen
		if !slices.Contains(step.Consent.Replaces, head.Cluster) {
			step.Consent.Replaces = append(step.Consent.Replaces, head.Cluster)
		}
	}
	return option{shard: sh, name: name, keep: keep, step: step}
}

// replace gives up whatever the members and the archive hold beyond the kept copy.
func (p *planner) replace(o *option, members []member, heads []history.Copy) {
	for _, m := range members {
		other := m.data
		if m.serves() { // it takes writes until it is stopped
			other.Durable = history.Unbounded
			other.LastWrite = history.Write{Index: history.Unbounded, Time: p.expires}
		}
		o.giveUp(other, shortName(m.data), m.serves())
	}
	for _, head := range heads {
		o.giveUp(head, shortName(head), false)
	}
}

func (o *option) giveUp(other history.Copy, holder string, isOpen bool) {
	gap := history.Lost(o.keep, other)
	if gap.IsEmpty() {
		return
	}
	o.step.Consent.GiveUp(gap)
	i := slices.IndexFunc(o.losses, func(l loss) bool { return l.Branch == gap.Branch })
	if i < 0 {
		i = len(o.losses)
		o.losses = append(o.losses, loss{Gap: gap})
	}
	l := &o.losses[i]
	l.holders = append(l.holders, holder)
	l.isOpen = l.isOpen || isOpen
	l.Proven = l.Proven || gap.Proven
	l.After.Time = max(l.After.Time, gap.After.Time)
	l.Until = history.Write{Index: max(l.Until.Index, gap.Until.Index), Time: max(l.Until.Time, gap.Until.Time)}
}

// heads returns the archive's copies. Without epochs, only a node can tell that they contradict its log.
func (sh *shardScene) heads() []history.Copy {
	heads := slices.Clone(sh.archive.Heads)
	for i, head := range heads {
		heads[i].Contradicted = len(head.Epochs) == 0 && slices.ContainsFunc(sh.members, func(m member) bool {
			return m.ArchiveForks && m.data.Cluster == head.Cluster
		})
	}
	return heads
}

// resolve returns the choices for the shards that need one.
func (p *planner) resolve(ctx context.Context) ([]row, error) {
	if former := p.formerName(); former != nil {
		return p.separateOrRename(*former), nil
	}
	var all [][]option
	for _, sh := range p.shards {
		if sh.isSilent() {
			p.notes = append(p.notes, sh.describeSilence())
			continue
		}
		options, needsChoice := p.options(ctx, sh)
		if needsChoice && len(options) == 0 {
			p.notes = append(p.notes, fmt.Sprintf("No usable copy%s was found. Start any members that were not seen, "+
				"or name a backup with --from.", p.ofShard(sh)))
		}
		if !needsChoice && !sh.showsMajority() {
			p.notes = append(p.notes, fmt.Sprintf("Only a minority of the voters%s was seen serving. If the others "+
				"have just failed, it has yet to notice: run the plan again.", p.ofShard(sh)))
		}
		if len(options) > 0 {
			all = append(all, options)
		}
	}
	mayBeDown := func(sh *shardScene) bool { return !sh.showsMajority() }
	if len(all) == 0 && len(p.notes) > 0 && slices.ContainsFunc(p.shards, mayBeDown) {
		return nil, errors.New("there is nothing to choose from")
	}
	return p.combine(all), nil
}

func (sh *shardScene) describeSilence() string {
	text := fmt.Sprintf("No node of shard %d answers, so no choice covers it. Start %s, even on empty directories, "+
		"and run the plan again.", sh.id, cmp.Or(strings.Join(slices.Sorted(maps.Keys(sh.unseen)), ", "), "its nodes"))
	if len(sh.listed) == 0 && sh.archive.Store != nil {
		text += fmt.Sprintf(" If it had left the cluster by the time to restore, move %v away.", sh.archive.Store)
	}
	return text
}

func (sh *shardScene) serves() bool { return slices.ContainsFunc(sh.members, member.serves) }

// showsMajority reports whether a majority of the voters says that it serves. Fewer prove nothing, because a node
// believes in its leader for an election timeout after a failure.
func (sh *shardScene) showsMajority() bool {
	isServing := func(voter raftnode.Member) bool {
		i := slices.IndexFunc(sh.members, func(m member) bool { return m.data.Holder.Node == voter.ID })
		return i >= 0 && sh.members[i].serves()
	}
	return slices.ContainsFunc(sh.servingClusters(), func(newest member) bool {
		voters := slices.DeleteFunc(newest.Roster().Members, func(m raftnode.Member) bool { return m.Learner })
		others := slices.DeleteFunc(slices.Clone(voters), isServing)
		return 2*len(others) < len(voters)
	})
}

// hasForeignArchive reports whether the configured archive belongs to another installation, which must keep it.
func (sh *shardScene) hasForeignArchive() bool { return sh.foreign.Store != nil }

// except returns the members but one.
func (sh *shardScene) except(addr string) []member {
	return slices.DeleteFunc(slices.Clone(sh.members), func(m member) bool { return m.RaftAddr == addr })
}

// combine returns the row with each shard's first option, followed by those that differ from it in one shard.
func (p *planner) combine(all [][]option) []row {
	if len(all) == 0 {
		return nil
	}
	var first []option
	for _, options := range all {
		first = append(first, options[0])
	}
	rows := []row{{options: first, at: p.commonRestoreTime(first)}}
	for i, options := range all {
		for _, alternative := range options[1:] {
			varied := slices.Clone(first)
			varied[i] = alternative
			rows = append(rows, row{options: varied, at: p.commonRestoreTime(varied)})
		}
	}
	return rows
}

// commonRestoreTime returns the time to which all shards restore their archives together, in Unix milliseconds. Unless
// the operator has named a time, it is 0 if any shard keeps something other than its archive.
func (p *planner) commonRestoreTime(options []option) (ms int64) {
	if !p.at.IsZero() {
		return p.at.UnixMilli()
	}
	for _, o := range options {
		if o.step.Source.Kind != history.FromArchive || len(options) < len(p.shards) {
			return 0
		}
		ms = max(ms, o.until.UnixMilli())
	}
	return ms
}

// options returns the ways to recover a shard, starting with any that loses nothing, and then by the last write kept.
func (p *planner) options(ctx context.Context, sh *shardScene) (options []option, needsChoice bool) {
	serving := sh.servingClusters()
	for _, newest := range serving {
		o := p.keepServing(sh, newest)
		if o.step.Source.Kind == history.InPlace && len(o.step.Members) == 0 { // the shard is healthy
			return nil, false
		}
		options = append(options, o)
	}
	for _, o := range append(p.directories(sh), p.timelines(ctx, sh)...) {
		hasAllWrites := func(m member) bool { return history.Lost(m.data, o.keep).IsEmpty() }
		i := slices.IndexFunc(options, func(other option) bool { return areEqual(other.keep, o.keep) })
		switch {
		case slices.ContainsFunc(serving, hasAllWrites): // the copy adds nothing to a serving cluster
		case i >= 0 && o.step.Source.Kind == history.FromArchive:
			options[i].remark = ", which the archive matches"
		default:
			options = append(options, o)
		}
	}
	slices.SortStableFunc(options, func(a, b option) int {
		byLoss := min(len(a.losses), 1) - min(len(b.losses), 1)
		return cmp.Or(byLoss, cmp.Compare(b.keep.Newest().Time, a.keep.Newest().Time))
	})
	return options, true
}

// servingClusters returns the member with the longest log of each cluster that serves. After a fork there are several.
func (sh *shardScene) servingClusters() (newest []member) {
	for _, m := range sh.members {
		i := slices.IndexFunc(newest, func(other member) bool { return areOneCluster(other, m) })
		switch {
		case !m.serves():
		case i < 0:
			newest = append(newest, m)
		case m.data.Last > newest[i].data.Last:
			newest[i] = m
		}
	}
	return newest
}

func areOneCluster(a, b member) bool {
	return a.data.Cluster == b.data.Cluster && history.Related(a.data, b.data)
}

func areEqual(a, b history.Copy) bool {
	return history.Lost(a, b).IsEmpty() && history.Lost(b, a).IsEmpty()
}

// canStayWith reports whether m can remain in the cluster of a serving member, with the directory that it has.
func (m member) canStayWith(serving member) bool {
	isInCluster := m.State == inquiry.Member && areOneCluster(m, serving)
	hasDiverged := m.data.Halt != nil || m.data.Contradicted
	// Raft may overwrite the end of a log, but neither repairs a defect nor drops a write that a majority has stored.
	canCatchUp := m.data.Defect == "" && !history.Lost(serving.data, m.data).Proven
	return isInCluster && !hasDiverged && (m.serves() || canCatchUp)
}

// isBlank reports whether a node has nothing to discard: no cluster, no unreadable data and no earlier token.
func (m member) isBlank() bool { return m.data.Cluster == 0 && m.data.Defect == "" && m.Choice == 0 }

// needsNewTimeline reports whether the archive cannot simply continue with the log of a serving cluster. keep is the
// data of that cluster, and staying are its members.
func (sh *shardScene) needsNewTimeline(keep history.Copy, staying []member) bool {
	heads := sh.heads()
	reportsFork := func(m member) bool { return m.ArchiveForks }
	hasForked := !sh.hasForeignArchive() && slices.ContainsFunc(staying, reportsFork)
	hasRivalBranch := sh.archive.Has(keep.Cluster) && len(heads) > 1
	hasOtherWrites := slices.ContainsFunc(heads, func(head history.Copy) bool { return !keep.MayDiscard(head) })
	return hasForked || hasRivalBranch || hasOtherWrites
}

// keepServing returns the option to keep the serving cluster of a member. The dissenters, which are the nodes that
// cannot stay in it, discard their directories. Only they restart, unless the archive needs a new timeline.
func (p *planner) keepServing(sh *shardScene, newest member) option {
	keep := newest.data
	var staying, dissenters []member
	for _, m := range sh.members {
		switch {
		case m.canStayWith(newest):
			staying = append(staying, m)
		case !m.isBlank():
			dissenters = append(dissenters, m)
		}
	}
	source := history.Source{Kind: history.InPlace, Cluster: keep.Cluster, Incarnation: keep.Incarnation}
	source.Index = min(keep.Newest().Index, keep.LastWrite.Index)
	o := p.newOption(sh, "the serving cluster of "+shortNames(staying), keep, source)
	if sh.needsNewTimeline(keep, staying) {
		o.remark = ", on a new timeline"
		o.step.Source.Kind = history.FromCluster
		p.replace(&o, dissenters, sh.heads())
		return o
	}
	o.step.Members, o.step.Unseen = nil, nil
	o.step.Consent.Replaces = nil
	for _, m := range dissenters {
		o.step.Members = append(o.step.Members, m.RaftAddr)
		o.step.Dissenters = append(o.step.Dissenters, m.data.Incarnation)
		if m.isInitial() && !newest.Lists(m.RaftAddr) {
			o.notes = append(o.notes, fmt.Sprintf("%s is no member of that cluster. Retire it, or replace its "+
				"--cluster and --id with --join.", m.RaftAddr))
		}
	}
	o.step.Builder = newest.RaftAddr
	p.replace(&o, dissenters, nil)
	return o
}

// directories returns an option for each distinct directory that is not serving. A corrupt state is offered only if
// there is no other.
func (p *planner) directories(sh *shardScene) (options []option) {
	hasHistory := func(m member) bool { return m.data.Last > 1 } // a new log starts at raftlog.InitialPosition
	isIntact := func(m member) bool { return m.data.Defect == "" && hasHistory(m) }
	hasIntact := slices.ContainsFunc(sh.members, isIntact)
	var classes [][]member // the members, grouped by equal data
	for _, m := range sh.members {
		isOfOtherInstallation := m.isCopy() || sh.hasForeignArchive()
		i := slices.IndexFunc(classes, func(class []member) bool { return areEqual(class[0].data, m.data) })
		switch {
		case m.serves() && !isOfOtherInstallation: // keepServing offers its data
		case !hasHistory(m): // there is nothing to keep
		case hasIntact && !isIntact(m): // corrupt, and not the last resort
		case i < 0:
			classes = append(classes, []member{m})
		default:
			classes[i] = append(classes[i], m)
		}
	}
	for _, class := range classes {
		builder := class[0]
		keep := builder.data
		last := keep.Newest()
		o := p.newOption(sh, shortNames(class), keep, history.Source{
			Kind:        history.FromDirectory,
			Cluster:     keep.Cluster,
			Incarnation: keep.Incarnation,
			Index:       last.Index,
			Time:        last.Time,
		})
		if keep.Defect != "" {
			o.remark = ", although its state is corrupt"
		}
		o.step.Builder = builder.RaftAddr
		p.replace(&o, sh.except(builder.RaftAddr), sh.heads())
		if slices.ContainsFunc(o.losses, func(l loss) bool { return l.Proven }) {
			o.notes = append(o.notes, "It also keeps its own logins, even those that the lost writes have revoked.")
		}
		options = append(options, o)
	}
	return options
}

// timelines returns an option for each branch of the archive, at p.at or at its end.
func (p *planner) timelines(ctx context.Context, sh *shardScene) (options []option) {
	if err := sh.checkLongestArchive(); err != nil {
		p.notes = append(p.notes, fmt.Sprintf("No timeline%s is offered, because %v.", p.ofShard(sh), err))
		return nil
	}
	// Each node may have an archive of its own, and this command has read that of its contact.
	i := slices.IndexFunc(sh.members, func(m member) bool { return m.RaftAddr == p.contact && m.ArchiveAt != "" })
	if i < 0 {
		i = slices.IndexFunc(sh.members, func(m member) bool { return m.ArchiveAt != "" })
	}
	builder := sh.members[max(i, 0)]
	for _, head := range sh.archive.Lines.Heads() {
		point, err := sh.archive.Point(ctx, p.keys, head, p.at)
		var keep history.Copy
		if err == nil {
			keep, err = sh.archive.Describe(ctx, point.Source)
		}
		if err == nil && slices.ContainsFunc(options, func(o option) bool { return o.step.Source == point.Source }) {
			continue
		}
		o := p.newOption(sh, shortName(keep), keep, point.Source)
		if err == nil {
			err = p.checkBuilder(ctx, &o, builder)
		}
		if err != nil {
			p.notes = append(p.notes, fmt.Sprintf("Timeline %v%s cannot be restored: %v", head.Cluster, p.ofShard(sh),
				oneline.Error(err)))
			continue
		}
		o.step.Builder = builder.RaftAddr
		o.until = point.Until
		o.bytes = point.Bytes
		p.replace(&o, sh.members, sh.heads())
		p.describeLogins(ctx, &o)
		options = append(options, o)
	}
	return options
}

// checkLongestArchive returns an error if a node's own archive has writes that no copy in the scene has. They may
// include the revocation of a login, so it matters even for a restore to an earlier time.
func (sh *shardScene) checkLongestArchive() error {
	seenUntil := max(sh.archive.Lines.Newest().UnixMilli(), 0)
	for _, m := range sh.members {
		seenUntil = max(seenUntil, m.data.Newest().Time)
	}
	longest := slices.MaxFunc(sh.members, func(a, b member) int {
		return cmp.Compare(a.ArchivedUntil, b.ArchivedUntil)
	})
	if longest.ArchivedUntil <= seenUntil {
		return nil
	}
	return fmt.Errorf("the archive of %s has writes until %s, which no copy here has: run the plan with the "+
		"settings of that node", longest.RaftAddr, history.FormatTime(longest.ArchivedUntil))
}

// rewind returns the choices that take all shards back to p.at.
func (p *planner) rewind(ctx context.Context) ([]row, error) {
	if p.archiveFault != "" || len(p.archives) == 0 {
		return nil, fmt.Errorf("--at needs the archive: %s", cmp.Or(p.archiveFault, "the nodes have none"))
	}
	if err := p.checkAllShardsAnswer(); err != nil {
		return nil, err
	}
	isDone := func(sh *shardScene) bool {
		return slices.ContainsFunc(sh.members, func(m member) bool {
			return m.State == inquiry.Member && m.Parent.RestoredTo == p.at.UnixMilli()
		})
	}
	isInterrupted := slices.ContainsFunc(p.shards, func(sh *shardScene) bool {
		return !isDone(sh) && !sh.isYoungerThan(p.at) && !sh.descendsFromRewind(p.at)
	})
	var all [][]option
	for _, sh := range p.shards {
		switch {
		case isDone(sh) && isInterrupted:
			p.notes = append(p.notes, fmt.Sprintf("Shard %d has been restored to that time already.", sh.id))
			continue
		case sh.isYoungerThan(p.at):
			p.notes = append(p.notes, fmt.Sprintf("Shard %d did not exist at that time. Stop its nodes for good: "+
				"all its writes are given up.", sh.id))
			continue
		}
		options := p.timelines(ctx, sh)
		if len(options) == 0 {
			return nil, fmt.Errorf("the archive%s cannot be restored to just before %s", p.ofShard(sh),
				history.FormatAt(p.at))
		}
		all = append(all, options)
	}
	return p.combine(all), nil
}

// checkAllShardsAnswer returns an error if a shard that existed at p.at has no node that could rebuild it. The others
// would return to a time at which it held slots, and wait for it.
func (p *planner) checkAllShardsAnswer() (err error) {
	hasLaterWrites := func(line archive.Outline) bool { return line.LastWrite.After(p.at) }
	for _, sh := range slices.Concat(p.shards, p.former) {
		hadLeft := slices.Contains(p.former, sh) && !slices.ContainsFunc(sh.archive.Lines, hasLaterWrites)
		if !sh.isSilent() || sh.isYoungerThan(p.at) || hadLeft {
			continue
		}
		p.notes = append(p.notes, sh.describeSilence())
		err = errors.New("--at rewinds all shards together, so each needs a node that answers")
	}
	return err
}

func (sh *shardScene) isYoungerThan(t time.Time) bool {
	return sh.id > 1 && len(sh.archive.Lines) > 0 && sh.archive.Lines[0].Created.After(t)
}

// descendsFromRewind reports whether the shard has been restored to a time, and then been recovered again.
func (sh *shardScene) descendsFromRewind(t time.Time) bool {
	isRewind := func(line archive.Outline) bool { return line.RestoredTo.UnixMilli() == t.UnixMilli() }
	return slices.ContainsFunc(sh.archive.Lines.Heads(), func(head archive.Outline) bool {
		return slices.ContainsFunc(sh.archive.Lines.Chain(head)[1:], isRewind)
	})
}

// fromBackup returns the choice to restore a backup on the node that the operator has named.
func (p *planner) fromBackup(ctx context.Context, name string, s3 objectstore.S3Options) (_ []row, err error) {
	if !objectstore.IsS3(name) {
		if name, err = filepath.Abs(name); err != nil {
			return nil, err
		}
	}
	var keep history.Copy
	var origin uint32
	describe := func(r *backup.Reader) (err error) {
		keep, origin, err = backup.Describe(r)
		return err
	}
	var bytes int64
	check := func(r *backup.Reader) error {
		bytes = r.Bytes
		_, err := backup.Check(r)
		return err
	}
	for _, read := range []func(*backup.Reader) error{describe, check} {
		if err := backup.ReadAt(ctx, name, s3, p.keys.Identities, read); err != nil {
			return nil, fmt.Errorf("--from: %w", err)
		}
	}
	sh := p.contactShard()
	origin = cmp.Or(origin, p.shardOfCluster(keep.Cluster))
	if origin != 0 && sh.id != 0 && origin != sh.id && p.isSharded() {
		return nil, fmt.Errorf("%s is a backup of shard %d: ask a node of that shard", name, origin)
	}
	if err := sh.checkLongestArchive(); err != nil {
		return nil, err
	}
	o := p.newOption(sh, "the backup "+name, keep, history.Source{
		Kind:     history.FromBackup,
		Cluster:  keep.Cluster,
		Index:    keep.Durable,
		Location: name,
	})
	builder := sh.members[max(0, slices.IndexFunc(sh.members, func(m member) bool { return m.RaftAddr == p.contact }))]
	if err := p.checkBuilder(ctx, &o, builder); err != nil {
		return nil, fmt.Errorf("--from: %w", err)
	}
	o.step.Builder = builder.RaftAddr
	o.bytes = bytes
	p.replace(&o, sh.members, sh.heads())
	p.describeLogins(ctx, &o)
	return []row{{options: []option{o}}}, nil
}

// shardOfCluster returns the shard that a cluster is or was, or 0.
func (s *scene) shardOfCluster(cluster uint64) uint32 {
	isOfCluster := func(m member) bool { return m.data.Cluster == cluster || m.data.Parent.Cluster == cluster }
	for _, sh := range s.shards {
		if sh.archive.Has(cluster) || slices.ContainsFunc(sh.members, isOfCluster) {
			return sh.id
		}
	}
	return 0
}

// contactShard returns the shard of the node that the operator has named, or else the first that answers.
func (s *scene) contactShard() *shardScene {
	answering := slices.DeleteFunc(slices.Clone(s.shards), (*shardScene).isSilent)
	return answering[max(0, slices.IndexFunc(answering, func(sh *shardScene) bool {
		return slices.ContainsFunc(sh.members, func(m member) bool { return m.RaftAddr == s.contact })
	}))]
}

// formerName returns the installation to which the directories belonged, if it is not the configured one. A directory
// of a release up to 0.10.0 has no name, but its timeline may have one.
func (p *planner) formerName() *string {
	for _, sh := range p.shards {
		for _, m := range sh.members {
			i := slices.Index(sh.foreign.Lines.Clusters(), archive.ClusterID(m.data.Cluster))
			switch {
			case m.isCopy():
				return &m.data.Installation
			case i >= 0 && sh.foreign.Lines[i].Owner() != "":
				return new(sh.foreign.Lines[i].Owner())
			}
		}
	}
	return nil
}

// separateOrRename returns the choices for directories of another installation: either they are copies, and become a
// separate cluster, or the installation has been renamed.
func (p *planner) separateOrRename(former string) (rows []row) {
	var all [][]option
	hasMoved := false
	for _, sh := range p.shards {
		options := p.directories(sh)
		for i := range options {
			options[i].name = "a separate cluster with the data of " + options[i].name
			options[i].step.Consent.Separate = true
		}
		slices.SortStableFunc(options, func(a, b option) int { return len(a.losses) - len(b.losses) })
		if len(options) > 0 {
			all = append(all, options)
		}
		hasMoved = hasMoved || slices.ContainsFunc(sh.members, p.originalRunsWithout)
	}
	rows = p.combine(all)
	if hasMoved {
		p.notes = append(p.notes, fmt.Sprintf("The installation %q still runs at other addresses, so this is a copy.",
			former))
		return rows
	}
	return append(rows, row{renamedFrom: &former})
}

// originalRunsWithout reports whether the cluster of a directory runs under another name, and does not list its node.
// Such a cluster is among the strangers, the nodes that have answered for other installations.
func (p *planner) originalRunsWithout(m member) bool {
	isListed := func(peer raftnode.Member) bool { return peer.RaftAddr == m.RaftAddr }
	return slices.ContainsFunc(p.strangers, func(a inquiry.Answer) bool {
		return a.ClusterID == m.data.Cluster && !slices.ContainsFunc(a.Roster().Members, isListed)
	})
}

// shortName names a copy within its shard.
func shortName(c history.Copy) string {
	if c.Holder.Node == 0 {
		return fmt.Sprintf("timeline %v of the archive", archive.ClusterID(c.Cluster))
	}
	return c.Holder.Addr
}

func shortNames(members []member) string {
	var names []string
	for _, m := range members {
		names = append(names, shortName(m.data))
	}
	return strings.Join(names, ", ")
}
