package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/system/await"
)

// recheckMin and recheckMax bound the backoff after a builder has read its source in vain. Each attempt may download
// the whole state.
const recheckMin, recheckMax = time.Second, time.Minute

// recoverer carries out a history.Choice, which the operator has picked from `redoubt recover --plan` and given to all
// nodes as Config.Recovery.
//
// A cluster without a quorum can agree on nothing, and its users may have been reverted along with its volumes. The
// authority to discard writes therefore comes from the settings, and the restart freezes the copies. Copies may still
// have changed since the plan, and the token may have been forgotten in the settings, so the invariants are:
//
//   - A copy is set aside only if the new cluster makes it dispensable (history.Copy.MayDiscard), as judged from the
//     copy's present contents.
//   - No data changes until the builder has committed. Up to then, removing the setting resumes the old data.
//   - The new cluster has a random ID and its own timeline, so a builder that loses its disk may build again.
//   - A node that starts after Choice.Expires ignores the choice.
//
// The steps are:
//
//  1. Freeze. A node that the choice names (see Choice.StepFor) stays out of Raft, and publishes its copy.
//  2. Check. The builder waits until all members that the plan has seen have done so, and until every copy that it can
//     reach, including the archive, is dispensable. It then publishes that it is ready, and waits for the builders of
//     the other shards.
//  3. Build. It creates the new cluster in a subdirectory, with places for the other initial members, and repeats
//     step 2. An earlier state gets the newest logins (see package logins). One write of NODE commits the result, which
//     records the consent.
//  4. Join. The other nodes find the new cluster, compare it with their own copies (decide.Facts.follow) and take their
//     places. Package quarantine keeps it from serving until a majority has.
//
// A crash repeats the current step. A member that returns later joins in the same way, even without the token (see
// rival.go), or waits if it holds writes that nobody has given up.
type recoverer struct {
	choice    history.Choice
	step      history.Step
	cfg       *Config
	founders  map[uint64]string // unlike cfg.Cluster, also set on a node that only joins
	founderID uint64            // see decide.Settings
	nodeID    uint64            // of this node in the new cluster, unless an initial member has that ID
	location  objectstore.Store // of the archive, or nil
	keys      lineage.Keys
	opts      offline.Options
	survey    *survey
	agent     *inquiry.Agent
	ownCopy   func() history.Copy
	ownLogins func() *logins.Set
	clock     func() time.Duration
	// configuredLogins returns the startup.Values of the node's password and ACL file. It may be nil.
	configuredLogins func() (map[string]string, error)

	backoff  await.Backoff
	failure  error // reported until the backoff ends
	isReady  bool
	archives []lineage.Archive
}

// prepare performs step 2, and returns the source once this node may build.
func (r *recoverer) prepare(ctx context.Context) (keep history.Copy, _ error) {
	if r.clock() < r.backoff.RetryAt {
		return keep, r.failure
	}
	r.isReady = false
	copies, err := r.frozenCopies()
	if err == nil {
		err = r.checkBuilder(copies)
	}
	if err != nil {
		return keep, err
	}
	keep, _, err = r.check(ctx, copies)
	if err == nil {
		r.isReady = true
		err = r.awaitShards(ctx)
	}
	if err != nil {
		r.failure = err
		r.backoff.RetryAt = r.clock() + recheckMin
	}
	return keep, err
}

// fail delays the next build, and returns what to report until then.
func (r *recoverer) fail(err error) error {
	r.failure = fmt.Errorf("the new cluster cannot be built: %w. %s", oneline.Error(err), history.PlanAdvice)
	if damaged, ok := errors.AsType[*archive.LastGoodError](err); ok && !damaged.Good.Time.IsZero() {
		r.failure = fmt.Errorf("the new cluster cannot be built: %w. Run `redoubt recover --plan --at %s` for the "+
			"last good state", oneline.Error(damaged.Err), history.FormatAt(damaged.Good.Time))
	}
	r.isReady = false
	r.backoff.Fail(r.clock(), recheckMin, recheckMax)
	return r.failure
}

// isReadyToBuild implements inquiry.Answer.IsReady. r may be nil.
func (r *recoverer) isReadyToBuild() bool { return r != nil && r.isReady }

// frozenCopies returns the directories of the shard in the order of Step.Members, followed by any others that answer.
func (r *recoverer) frozenCopies() ([]history.Copy, error) {
	byAddr := map[string]history.Copy{r.cfg.RaftAdvertise: r.ownCopy()}
	for _, a := range r.survey.answers {
		switch {
		case a.Installation != r.cfg.Installation:
		case a.Choice == r.choice.ID() && a.Copy != nil:
			byAddr[a.RaftAddr] = *a.Copy
		case a.State == inquiry.Member, a.State == inquiry.Loading, a.State == inquiry.Bad,
			a.State == inquiry.Bootstrapping:
			return nil, fmt.Errorf("%s has yet to restart with the same Config.Recovery. If it has, the token is "+
				"stale or has expired: run `redoubt recover --plan` again", a.Addr)
		}
	}
	var copies []history.Copy
	for _, addr := range r.step.Members {
		c, answers := byAddr[addr]
		if !answers {
			return nil, fmt.Errorf("%s has yet to start with the same Config.Recovery. If it cannot, run "+
				"`redoubt recover --plan` again", addr)
		}
		copies = append(copies, c)
		delete(byAddr, addr)
	}
	return slices.AppendSeq(copies, maps.Values(byAddr)), nil
}

// checkBuilder returns what this node waits for, unless it is the builder. All members come to the same result.
func (r *recoverer) checkBuilder(copies []history.Copy) error {
	builder := r.step.Builder
	if r.step.Source.Kind == history.FromCluster {
		members := copies[:len(r.step.Members)]
		i := slices.IndexFunc(members, func(c history.Copy) bool {
			return r.step.Source.IsIn(c) && r.checkCovered(c, members) == nil
		})
		if i < 0 {
			return errors.New("the token is stale: no member holds all that it keeps. " + history.PlanAdvice)
		}
		builder = members[i].Holder.Addr
	}
	if builder == r.cfg.RaftAdvertise {
		return nil
	}
	i := slices.IndexFunc(r.survey.answers, func(a inquiry.Answer) bool { return a.RaftAddr == builder })
	if i < 0 {
		return fmt.Errorf("the token names no builder that answers. %s", history.PlanAdvice)
	}
	return fmt.Errorf("%s builds the new cluster, and reports: %s", builder, r.survey.answers[i].Waiting)
}

// check returns the source and all copies that it replaces, or an error unless those are dispensable.
func (r *recoverer) check(ctx context.Context, copies []history.Copy) (history.Copy, []history.Copy, error) {
	own, err := r.readArchive(ctx)
	if err != nil {
		return history.Copy{}, nil, err
	}
	keep, err := r.describeSource(ctx, own)
	if err != nil {
		return keep, nil, fmt.Errorf("the chosen copy is not available: %w. %s", err, history.PlanAdvice)
	}
	if !r.step.Consent.Separate {
		copies = append(copies, own.Heads...)
	}
	return keep, copies, r.checkCovered(keep, copies)
}

func (r *recoverer) checkCovered(keep history.Copy, copies []history.Copy) error {
	for _, other := range copies {
		isSource := other.Incarnation != 0 && other.Incarnation == keep.Incarnation && other.Holder == keep.Holder
		if !isSource && !keep.MayDiscard(other, r.step.Consent) {
			return fmt.Errorf("nothing was changed: the token does not give up %v, in %v. %s, or restart without "+
				"Config.Recovery to resume the old data",
				history.Lost(keep, other), other.Holder, history.PlanAdvice)
		}
	}
	return nil
}

// readArchive returns this shard's archive, which is zero if there is none or if the choice does without it.
func (r *recoverer) readArchive(ctx context.Context) (none lineage.Archive, _ error) {
	if r.step.ArchiveUnseen {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, archiveCheckTimeout)
		defer cancel()
	}
	var err error
	r.archives, err = lineage.ReadArchives(ctx, r.location)
	if err != nil && !r.step.ArchiveUnseen {
		return none, fmt.Errorf("the archive cannot be read: %w. If it is lost, run `redoubt recover --plan` again",
			oneline.Error(err))
	}
	return r.ownArchive(), nil
}

// ownArchive returns the result of the last readArchive.
func (r *recoverer) ownArchive() (none lineage.Archive) {
	for _, a := range r.archives {
		if a.Shard == r.step.Shard && a.CheckOwner(r.cfg.Installation, r.step.Consent.RenamedFrom) == nil {
			return a
		}
	}
	return none
}

func (r *recoverer) describeSource(ctx context.Context, own lineage.Archive) (keep history.Copy, err error) {
	source := r.step.Source
	switch source.Kind {
	case history.FromArchive:
		return own.Describe(ctx, source)
	case history.FromBackup:
		return r.cfg.describeBackup(ctx, source)
	}
	keep = r.ownCopy()
	if !source.IsIn(keep) {
		err = errors.New(cmp.Or(keep.Defect, "this data directory has changed since the plan"))
	}
	return keep, err
}

// awaitShards returns an error until the builders of the other shards are ready or done. A shard that went ahead would
// not match the others if their checks failed.
func (r *recoverer) awaitShards(ctx context.Context) error {
	id := r.choice.ID()
	for _, step := range r.choice.Steps {
		if step.Shard == r.step.Shard || step.Source.Kind == history.InPlace {
			continue
		}
		answers := r.agent.Ask(ctx, inquiry.Round{Raft: step.Members})
		if !slices.ContainsFunc(answers, func(a inquiry.Answer) bool {
			return a.Choice == id && a.IsReady || a.Data().Descent.Consent.Choice == id
		}) {
			return fmt.Errorf("shard %d is not ready for the recovery: see the status of %s", step.Shard,
				cmp.Or(step.Builder, step.Members[0]))
		}
	}
	return nil
}

// build performs step 3.
func (r *recoverer) build(ctx context.Context, keep history.Copy) error {
	reservation := r.reservation()
	build := func(old *datadir.Dir, root string) error {
		opts := r.buildOptions(root)
		if r.step.Source.IsEarlierState() {
			calls, err := r.loginCalls(ctx, opts, keep)
			if err != nil {
				return err
			}
			opts.FirstCalls = calls
		}
		if err := r.fill(ctx, opts, old); err != nil {
			return err
		}
		if len(reservation.Founders) > 0 {
			if err := offline.Reserve(opts, reservation); err != nil {
				return err
			}
		}
		return r.confirm(ctx, keep, root)
	}
	setAside, err := datadir.FillOver(r.opts.FS, r.opts.Rand, r.opts.Root, r.opts.Now(), build)
	if err != nil {
		return err
	}
	if setAside != "" {
		r.cfg.Logger.Warn("the content of the data directory was set aside", zap.String("path", setAside))
	}
	r.cfg.Logger.Warn("built a new cluster", zap.Stringer("from", keep.Holder),
		zap.Stringer("last write", keep.Newest()))
	return nil
}

func (r *recoverer) buildOptions(root string) offline.Options {
	opts := r.opts
	opts.Root = root
	opts.NodeID = r.nodeID
	opts.Cluster = nil
	opts.KeepTTL = false
	// A cluster built from a directory does not wait for the object store, which may have failed with the majority.
	needsBase := r.step.Source.IsEarlierState() && !r.step.ArchiveUnseen
	opts.Quarantine = &datadir.Quarantine{Base: needsBase}
	return opts
}

// fill creates a single-node cluster from the source.
func (r *recoverer) fill(ctx context.Context, opts offline.Options, old *datadir.Dir) error {
	switch r.step.Source.Kind {
	case history.FromArchive:
		return lineage.RestoreStep(ctx, opts, r.keys, r.archives, r.choice, r.step)
	case history.FromBackup:
		return r.cfg.readBackup(ctx, r.step.Source.Location, func(from *backup.Reader) error {
			_, _, err := offline.Restore(opts, from)
			return err
		})
	}
	return offline.CopyDirectory(opts, old)
}

// reservation returns the places of the new cluster: the initial members, except those that had been removed. A builder
// that has only joined learns them from the others.
func (r *recoverer) reservation() offline.Reservation {
	founders := r.founders
	named := slices.Concat(r.step.Members, r.step.Unseen)
	answering := []uint64{r.founderID}
	for _, a := range r.survey.answers {
		if a.Choice == r.choice.ID() && len(a.Founders) > 0 {
			answering = append(answering, a.NodeID)
			if len(founders) == 0 {
				founders = a.Founders
			}
		}
	}
	founders = maps.Clone(founders)
	maps.DeleteFunc(founders, func(id uint64, addr string) bool {
		return !slices.Contains(named, addr) && !slices.Contains(answering, id)
	})
	if founders[r.founderID] == "" {
		return offline.Reservation{Founders: founders}
	}
	return offline.Reservation{Founders: founders, Self: r.founderID}
}

// confirm repeats the check, because the old cluster may have returned during a long build, and records the choice in
// the new directory.
func (r *recoverer) confirm(ctx context.Context, keep history.Copy, root string) error {
	r.survey.ask(ctx, r.cfg.RequestTimeout)
	copies, err := r.frozenCopies()
	if err == nil {
		_, copies, err = r.check(ctx, copies)
	}
	if err := cmp.Or(ctx.Err(), err); err != nil { // a cancelled survey makes live peers look absent
		return err
	}
	return datadir.Amend(r.cfg.env().FS, root, func(id *datadir.Identity) {
		consent := r.step.Consent
		consent.Choice = r.choice.ID()
		consent.Expires = r.choice.Expires
		consent.GivenUp = slices.Clone(consent.GivenUp)
		id.Descent = keep.Bequeath(consent)
		// The new cluster knows less about its source than the source did, so it may see gaps where the check saw none.
		for _, other := range copies {
			if gap := history.Lost(id.Copy(), other); !gap.IsEmpty() {
				id.Descent.Consent.GiveUp(gap)
			}
		}
		id.Parent.RestoredTo = r.choice.At
		id.Installation = &r.cfg.Installation
	})
}
