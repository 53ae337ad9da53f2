package lineage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start"
)

var errIdentity = errors.New("the archive is encrypted: give its private key with Config.RestoreIdentities")

// checkRestore returns why the restore cannot proceed yet. If it returns nil, w.target is set.
func (w *Watch) checkRestore(ctx context.Context) error {
	idleErr := w.idle.observe(w.own.lines, w.cfg.Clock())
	head, served, err := w.chain()
	if err != nil {
		return err
	}
	members := append(archive.Outlines{head, served[0]}.Members(), w.members...)
	if err := w.checkStopped(ctx, members); err != nil {
		w.idle.excuseWrites()
		return err
	}
	switch {
	case ctx.Err() != nil: // cancelled, so the members' silence proves nothing
		return ctx.Err()
	case w.idle.hasSeenWriter(idleErr, QuietPeriod): // a stopping member may finish an upload after it falls silent
		return errors.New("a cluster that this node cannot reach has kept writing to the archive, so this node " +
			"counts as a copy until it restarts. Give a copy an empty Config.Archive")
	case errors.Is(idleErr, errWritten):
		return idleErr
	case w.cfg.Clock() < w.backoff.RetryAt:
		return w.failure
	case w.target.Line != 0:
		return idleErr
	}
	target, err := w.findTarget(ctx, served)
	if err != nil {
		return w.fail(err)
	}
	w.target = target
	return idleErr
}

// chain returns the newest timeline, and those in its chain that have served clients, newest first.
func (w *Watch) chain() (head archive.Outline, served archive.Outlines, _ error) {
	heads := w.own.lines.Heads()
	if err := checkOwner(heads, w.cfg.Installation); err != nil {
		return head, nil, fmt.Errorf("%w. %s", err, ownerAdvice)
	}
	for _, line := range w.own.lines {
		if line.Fault != nil {
			return head, nil, fmt.Errorf("the order of the timelines is unknown: %w. %s", line.Fault,
				history.PlanAdvice)
		}
	}
	if len(heads) != 1 {
		return head, nil,
			fmt.Errorf("the history forks into the timelines %v. %s", heads.Clusters(), history.PlanAdvice)
	}
	served = slices.DeleteFunc(w.own.lines.Chain(heads[0]), archive.Outline.NeverServed)
	if len(served) == 0 {
		return head, nil, fmt.Errorf("timeline %s has no base snapshot", heads[0].Cluster)
	}
	return heads[0], served, nil
}

// checkStopped returns an error if a node whose data the restore would replace is still running.
func (w *Watch) checkStopped(ctx context.Context, members []string) error {
	advice := history.PlanAdvice
	if w.cfg.Over {
		advice = "Restart that node with the same settings, or stop it"
	}
	if survivors := w.cfg.Ask.survivors(ctx, w.own.lines, members); len(survivors) > 0 {
		if survivors[0].Reads {
			return fmt.Errorf("%s has yet to find its cluster in the archive: see its log", survivors[0].Addr)
		}
		return fmt.Errorf("%w. %s", survivorError(survivors[0]), advice)
	}
	for _, p := range w.others {
		if w.cfg.Over && p.unrestored != "" {
			return fmt.Errorf("shard %d still runs at %s. To rewind all shards, restart that node with the same "+
				"settings. To restore this shard alone, run `redoubt recover --plan`",
				p.shard, p.unrestored)
		}
	}
	return nil
}

func (w *Watch) history(ctx context.Context, line archive.ClusterID, index uint64) (*archive.History, error) {
	reader, err := archive.OpenReader(ctx, w.own.store, w.cfg.Identities)
	if err != nil {
		return nil, err
	}
	return reader.HistoryFor(ctx, line, index)
}

// inService returns the timeline that was in service at the given time, or else the oldest.
func inService(chain archive.Outlines, at time.Time) archive.Outline {
	for len(chain) > 1 && chain[0].Created.UnixMilli() > at.UnixMilli() {
		chain = chain[1:]
	}
	return chain[0]
}

// holding returns how far the archive reaches.
func (w *Watch) holding() start.Holding {
	h := start.Holding{Shard: uint32(w.own.shard)}
	_, served, err := w.chain()
	if err != nil {
		return h
	}
	at := w.cfg.RestoreTo.UnixMilli()
	line := inService(served, w.cfg.RestoreTo)
	h.End = start.MarkAt(uint64(line.Cluster), max(line.End, line.Base.Index), line.Newest().UnixMilli())
	if line.Created.UnixMilli() <= at {
		h.Archived = h.End.AsBound()
		if w.target.Line != 0 {
			h.Archived = w.archived
		}
		h.Archived.Time = min(h.Archived.Time, at, line.LastWrite.UnixMilli())
	}
	return h
}

// findTarget returns the last state at or before the restore time, on the timeline that was then in service.
func (w *Watch) findTarget(ctx context.Context, chain archive.Outlines) (none recovery.Target, _ error) {
	at := w.cfg.RestoreTo
	line := inService(chain, at)
	if err := w.checkKeys(ctx, line.Cluster); err != nil {
		return none, err
	}
	var from uint64
	if !at.Before(line.Newest()) {
		from = max(line.End, line.Base.Index)
	}
	h, err := w.history(ctx, line.Cluster, from)
	if err != nil {
		return none, err
	}
	if len(h.Segments) == 0 { // every timeline starts with a segment, and pruning keeps the last one
		return none, fmt.Errorf("timeline %s has no log", line.Cluster)
	}
	index := h.End()
	if at.Before(line.Newest()) || index > from { // a serving cluster may have archived more since the outline was read
		index, err = h.IndexAt(ctx, at, at)
	}
	if err == nil {
		_, err = h.BasesFor(index)
	}
	w.archived = recovery.LastArchived(ctx, h, index, at.UnixMilli())
	return recovery.Target{Line: line.Cluster, Before: index + 1}, err
}

// checkKeys returns an error if the node cannot decrypt a timeline, or could not encrypt its successor.
func (w *Watch) checkKeys(ctx context.Context, line archive.ClusterID) error {
	survey, err := archive.ReadSurvey(ctx, objectstore.Timed(w.own.store), line)
	switch {
	case err != nil || !slices.Contains(survey.Encrypted, line):
		return err
	case !w.cfg.Identities.Decrypts():
		return errIdentity
	case !w.cfg.Encrypts:
		return errors.New("the archive is encrypted, and the restored cluster needs --archive-recipient to continue it")
	}
	return nil
}

// fail delays the next attempt, and returns the error that is reported until then.
func (w *Watch) fail(err error) error {
	if errors.Is(err, archive.ErrIdentity) {
		err = errIdentity
	}
	err = inTimes(err)
	w.failure = err
	w.target = recovery.Target{}
	w.backoff.Fail(w.cfg.Clock(), retryMin, retryMax)
	w.nextLook = 0
	return err
}

// Restore restores the archive into the data directory, as the only member of a new cluster. After a failure or a
// crash, the directory is either unchanged or complete. Look reports the failure until the next attempt is due.
func (w *Watch) Restore(ctx context.Context) error {
	if err := w.confirm(ctx); err != nil {
		return err
	}
	w.cfg.Logger.Warn("restoring the cluster from the archive", zap.Stringer("archive", w.own.store),
		zap.String("moment", formatRestoreTime(w.cfg.RestoreTo)),
		zap.String("last write", formatRestoreTime(w.facts.LastWrite)))
	var restored recovery.Restored
	err := w.fill(func(_ *datadir.Dir, root string) (err error) {
		restored, err = w.build(ctx, root)
		return err
	})
	if err != nil {
		return w.fail(err)
	}
	w.cfg.Logger.Info("restored", zap.Stringer("line", restored.Line), zap.Stringer("state", restored.Moment),
		zap.Bool("newest", restored.Newest), zap.Errors("bad bases", restored.BadBases))
	return nil
}

func (w *Watch) fill(build func(old *datadir.Dir, root string) error) error {
	opts := w.cfg.Recovery
	if !w.cfg.Over {
		return datadir.Fill(opts.FS, opts.Rand, opts.Root, build)
	}
	setAside, err := datadir.FillOver(opts.FS, opts.Rand, opts.Root, opts.Now(), build)
	if err == nil && setAside != "" {
		w.cfg.Logger.Warn("the content of the data directory was set aside", zap.String("path", setAside))
	}
	return err
}

// confirm rereads the archive, and returns an error unless the restore may still proceed.
func (w *Watch) confirm(ctx context.Context) error {
	w.refresh(ctx)
	if w.facts.RestoreStatus != Restorable {
		return errors.New(w.facts.Why)
	}
	return nil
}

// build restores into a new data directory at root.
func (w *Watch) build(ctx context.Context, root string) (none recovery.Restored, _ error) {
	opts := w.cfg.Recovery
	opts.Root = root
	opts.Cluster = nil
	opts.Quarantine = &datadir.Quarantine{Base: true}
	opts.KeepTTL = false
	head := w.own.lines.Heads()[0]
	restored, err := w.restoreAgreed(ctx, opts)
	if err != nil {
		return none, err
	}
	if head.Roster.Index == 0 {
		w.members = restored.Members
	}
	if err := w.confirm(ctx); err != nil { // the cluster may have returned during a long replay
		return none, err
	}
	isPartial := slices.ContainsFunc(w.others, func(p part) bool { return p.unrestored != "" })
	return restored, datadir.Amend(opts.FS, root, func(id *datadir.Identity) {
		id.Descent.Consent.Expires = history.ExpiryOf(w.cfg.Recovery.Now()) // restoreAgreed ran on the restore time
		id.Parent.Restoration = datadir.Restoration{
			RestoredTo:   w.cfg.RestoreTo.UnixMilli(),
			Supersedes:   uint64(head.Cluster),
			Installation: w.cfg.Installation,
			Partial:      isPartial,
		}
	})
}

// restoreAgreed restores the result of agreedTarget.
func (w *Watch) restoreAgreed(ctx context.Context, opts recovery.Options) (none recovery.Restored, _ error) {
	opts.Now = func() time.Time { return w.cfg.RestoreTo } // a future time selects the newest state
	target, err := w.agreedTarget(ctx, opts)
	if err != nil {
		return none, err
	}
	reader, err := archive.OpenReader(ctx, w.own.store, w.cfg.Identities)
	if err != nil {
		return none, err
	}
	return recovery.RestoreArchive(ctx, opts, reader, target, nil)
}
