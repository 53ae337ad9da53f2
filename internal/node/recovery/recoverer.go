// Package recovery carries out a history.Choice, which the operator has picked from `redoubt recover --plan` and given
// to all nodes as Config.Recovery.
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
// package rival), or waits if it holds writes that nobody has given up.
package recovery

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

// unseenArchiveTimeout bounds the wait for an archive that the plan could not read either.
const unseenArchiveTimeout = 2 * time.Second

// Recoverer performs one node's part of a recovery. It is not safe for concurrent use.
type Recoverer struct {
	Choice       history.Choice
	Step         history.Step
	Addr         string // the node's Raft address
	Installation string
	Founders     map[uint64]string // the initial members, also on a node that only joins
	FounderID    uint64            // 0 if the node may only join
	NodeID       uint64            // of this node in the new cluster, unless an initial member has that ID

	Sources Sources
	Options offline.Options
	Agent   *inquiry.Agent
	// Answers returns the result of the node's last survey, and Survey begins another.
	Answers   func() []inquiry.Answer
	Survey    func(context.Context)
	OwnCopy   func() history.Copy
	OwnLogins func() *logins.Set
	// ConfiguredLogins returns the startup.Values of the node's password and ACL file. It may be nil.
	ConfiguredLogins func() (map[string]string, error)
	Clock            func() time.Duration
	Logger           *zap.Logger

	backoff    await.Backoff
	failure    error // reported until the backoff ends
	isReady    bool
	archives   []lineage.Archive
	loginsAsOf int64 // of the last build: see history.Descent
}

// Prepare performs step 2, and returns the source once this node may build.
func (r *Recoverer) Prepare(ctx context.Context) (keep history.Copy, _ error) {
	if r.Clock() < r.backoff.RetryAt {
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
		r.backoff.RetryAt = r.Clock() + recheckMin
	}
	return keep, err
}

// Fail delays the next build, and returns what to report until then.
func (r *Recoverer) Fail(err error) error {
	r.failure = fmt.Errorf("the new cluster cannot be built: %w. %s", oneline.Error(err), history.PlanAdvice)
	if damaged, ok := errors.AsType[*archive.LastGoodError](err); ok && !damaged.Good.Time.IsZero() {
		r.failure = fmt.Errorf("the new cluster cannot be built: %w. Run `redoubt recover --plan --at %s` for the "+
			"last good state", oneline.Error(damaged.Err), history.FormatAt(damaged.Good.Time))
	}
	r.isReady = false
	r.backoff.Fail(r.Clock(), recheckMin, recheckMax)
	return r.failure
}

// IsReadyToBuild implements inquiry.Answer.IsReady. r may be nil.
func (r *Recoverer) IsReadyToBuild() bool { return r != nil && r.isReady }

// frozenCopies returns the directories of the shard in the order of Step.Members, followed by any others that answer.
func (r *Recoverer) frozenCopies() ([]history.Copy, error) {
	byAddr := map[string]history.Copy{r.Addr: r.OwnCopy()}
	for _, a := range r.Answers() {
		switch {
		case a.Installation != r.Installation:
		case a.Choice == r.Choice.ID() && a.Copy != nil:
			byAddr[a.RaftAddr] = *a.Copy
		case a.State == inquiry.Member, a.State == inquiry.Loading, a.State == inquiry.Bad,
			a.State == inquiry.Bootstrapping:
			return nil, fmt.Errorf("%s has yet to restart with the same Config.Recovery. If it has, the token is "+
				"stale or has expired: run `redoubt recover --plan` again", a.Addr)
		}
	}
	var copies []history.Copy
	for _, addr := range r.Step.Members {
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
func (r *Recoverer) checkBuilder(copies []history.Copy) error {
	builder := r.Step.Builder
	if r.Step.Source.Kind == history.FromCluster {
		members := copies[:len(r.Step.Members)]
		i := slices.IndexFunc(members, func(c history.Copy) bool {
			return r.Step.Source.IsIn(c) && r.checkCovered(c, members) == nil
		})
		if i < 0 {
			return errors.New("the token is stale: no member holds all that it keeps. " + history.PlanAdvice)
		}
		builder = members[i].Holder.Addr
	}
	if builder == r.Addr {
		return nil
	}
	i := slices.IndexFunc(r.Answers(), func(a inquiry.Answer) bool { return a.RaftAddr == builder })
	if i < 0 {
		return fmt.Errorf("the token names no builder that answers. %s", history.PlanAdvice)
	}
	return fmt.Errorf("%s builds the new cluster, and reports: %s", builder, r.Answers()[i].Waiting)
}

// check returns the source and all copies that it replaces, or an error unless those are dispensable.
func (r *Recoverer) check(ctx context.Context, copies []history.Copy) (history.Copy, []history.Copy, error) {
	own, err := r.readArchive(ctx)
	if err != nil {
		return history.Copy{}, nil, err
	}
	keep, err := r.describeSource(ctx, own)
	if err != nil {
		return keep, nil, fmt.Errorf("the chosen copy is not available: %w. %s", err, history.PlanAdvice)
	}
	if !r.Step.Consent.Separate {
		copies = append(copies, own.Heads...)
	}
	return keep, copies, r.checkCovered(keep, copies)
}

func (r *Recoverer) checkCovered(keep history.Copy, copies []history.Copy) error {
	for _, other := range copies {
		isSource := other.Incarnation != 0 && other.Incarnation == keep.Incarnation && other.Holder == keep.Holder
		if !isSource && !keep.MayDiscard(other, r.Step.Consent) {
			return fmt.Errorf("nothing was changed: the token does not give up %v, in %v. %s, or restart without "+
				"Config.Recovery to resume the old data",
				history.Lost(keep, other), other.Holder, history.PlanAdvice)
		}
	}
	return nil
}

// readArchive returns this shard's archive, which is zero if there is none or if the choice does without it.
func (r *Recoverer) readArchive(ctx context.Context) (none lineage.Archive, _ error) {
	if r.Step.ArchiveUnseen {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, unseenArchiveTimeout)
		defer cancel()
	}
	var err error
	r.archives, err = lineage.ReadArchives(ctx, r.Sources.Archive)
	if err != nil && !r.Step.ArchiveUnseen {
		return none, fmt.Errorf("the archive cannot be read: %w. If it is lost, run `redoubt recover --plan` again",
			oneline.Error(err))
	}
	return r.ownArchive(), nil
}

// ownArchive returns the result of the last readArchive.
func (r *Recoverer) ownArchive() (none lineage.Archive) {
	for _, a := range r.archives {
		if a.Shard == r.Step.Shard && a.CheckOwner(r.Installation, r.Step.Consent.RenamedFrom) == nil {
			return a
		}
	}
	return none
}

func (r *Recoverer) describeSource(ctx context.Context, own lineage.Archive) (keep history.Copy, err error) {
	source := r.Step.Source
	switch source.Kind {
	case history.FromArchive:
		return own.Describe(ctx, source)
	case history.FromBackup:
		return r.Sources.describeBackup(ctx, source)
	}
	keep = r.OwnCopy()
	if !source.IsIn(keep) {
		err = errors.New(cmp.Or(keep.Defect, "this data directory has changed since the plan"))
	}
	return keep, err
}

// awaitShards returns an error until the builders of the other shards are ready or done. A shard that went ahead would
// not match the others if their checks failed.
func (r *Recoverer) awaitShards(ctx context.Context) error {
	id := r.Choice.ID()
	for _, step := range r.Choice.Steps {
		if step.Shard == r.Step.Shard || step.Source.Kind == history.InPlace {
			continue
		}
		answers := r.Agent.Ask(ctx, inquiry.Round{Raft: step.Members})
		if !slices.ContainsFunc(answers, func(a inquiry.Answer) bool {
			return a.Choice == id && a.IsReady || a.Data().Descent.Consent.Choice == id
		}) {
			return fmt.Errorf("shard %d is not ready for the recovery: see the status of %s", step.Shard,
				cmp.Or(step.Builder, step.Members[0]))
		}
	}
	return nil
}

// Build performs step 3.
func (r *Recoverer) Build(ctx context.Context, keep history.Copy) error {
	reservation := r.reservation()
	build := func(old *datadir.Dir, root string) error {
		opts := r.buildOptions(root)
		if r.Step.Source.IsEarlierState() {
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
	setAside, err := datadir.FillOver(r.Options.FS, r.Options.Rand, r.Options.Root, r.Options.Now(), build)
	if err != nil {
		return err
	}
	if setAside != "" {
		r.Logger.Warn("the content of the data directory was set aside", zap.String("path", setAside))
	}
	r.Logger.Warn("built a new cluster", zap.Stringer("from", keep.Holder),
		zap.Stringer("last write", keep.Newest()))
	return nil
}

func (r *Recoverer) buildOptions(root string) offline.Options {
	opts := r.Options
	opts.Root = root
	opts.NodeID = r.NodeID
	opts.Cluster = nil
	opts.KeepTTL = false
	// A cluster built from a directory does not wait for the object store, which may have failed with the majority.
	needsBase := r.Step.Source.IsEarlierState() && !r.Step.ArchiveUnseen
	opts.Quarantine = &datadir.Quarantine{Base: needsBase}
	return opts
}

// fill creates a single-node cluster from the source.
func (r *Recoverer) fill(ctx context.Context, opts offline.Options, old *datadir.Dir) error {
	switch r.Step.Source.Kind {
	case history.FromArchive:
		return r.restoreArchive(ctx, opts)
	case history.FromBackup:
		return r.Sources.readBackup(ctx, r.Step.Source.Location, func(from *backup.Reader) error {
			_, _, err := offline.Restore(opts, from)
			return err
		})
	}
	return offline.CopyDirectory(opts, old)
}

// reservation returns the places of the new cluster: the initial members, except those that had been removed. A builder
// that has only joined learns them from the others.
func (r *Recoverer) reservation() offline.Reservation {
	founders := r.Founders
	named := slices.Concat(r.Step.Members, r.Step.Unseen)
	answering := []uint64{r.FounderID}
	for _, a := range r.Answers() {
		if a.Choice == r.Choice.ID() && len(a.Founders) > 0 {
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
	if founders[r.FounderID] == "" {
		return offline.Reservation{Founders: founders}
	}
	return offline.Reservation{Founders: founders, Self: r.FounderID}
}

// confirm repeats the check, because the old cluster may have returned during a long build, and records the choice in
// the new directory.
func (r *Recoverer) confirm(ctx context.Context, keep history.Copy, root string) error {
	r.Survey(ctx)
	copies, err := r.frozenCopies()
	if err == nil {
		_, copies, err = r.check(ctx, copies)
	}
	if err := cmp.Or(ctx.Err(), err); err != nil { // a cancelled survey makes live peers look absent
		return err
	}
	return datadir.Amend(r.Options.FS, root, func(id *datadir.Identity) {
		consent := r.Step.Consent
		consent.Choice = r.Choice.ID()
		consent.Expires = r.Choice.Expires
		consent.GivenUp = slices.Clone(consent.GivenUp)
		id.Descent = keep.Bequeath(consent)
		id.Descent.LoginsAsOf = max(id.Descent.LoginsAsOf, r.loginsAsOf)
		// The new cluster knows less about its source than the source did, so it may see gaps where the check saw none.
		for _, other := range copies {
			if gap := history.Lost(id.Copy(), other); !gap.IsEmpty() {
				id.Descent.Consent.GiveUp(gap)
			}
		}
		id.Parent.RestoredTo = r.Choice.At
		id.Installation = &r.Installation
	})
}
