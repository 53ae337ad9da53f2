package rollout

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/operator/kube"
)

// RestoreRequest is the restore that the settings of a revision ask for.
type RestoreRequest struct {
	Archive lineage.Config // as lineage.Preflight needs it, or zero without a moment
	Refuse  bool           // a restore that is due is an error
}

// NewRestoreRequest returns the restoration that the settings of the new pods ask for.
func NewRestoreRequest(cfg redoubt.Config) (RestoreRequest, error) {
	hasMoment := cfg.Archive != "" && !(cfg.RestoreTo.IsZero() && cfg.OverwriteTo.IsZero())
	switch {
	case !hasMoment && cfg.Recovery != "":
		return RestoreRequest{}, nil
	case !hasMoment:
		return RestoreRequest{},
			errors.New("rollout restore needs --recovery, or --archive with --restore-to or --overwrite-to")
	}
	store, err := objectstore.Open(cfg.Archive, objectstore.S3Options{Endpoint: cfg.S3Endpoint, Region: cfg.S3Region})
	if err != nil {
		return RestoreRequest{}, err
	}
	identities, err := archive.ParseIdentities(cfg.RestoreIdentities)
	want := lineage.Config{
		Location:     store,
		Identities:   identities,
		Encrypts:     len(cfg.ArchiveRecipients) > 0,
		RestoreTo:    cfg.RestoreTo,
		Over:         cfg.RestoreOver,
		Installation: cfg.Installation,
	}
	if !cfg.OverwriteTo.IsZero() {
		want.RestoreTo = cfg.OverwriteTo
		want.Fallback = cfg.RestoreTo
		want.Over = true
	}
	return RestoreRequest{Archive: want}, err
}

// Restore deletes the StatefulSets whose pods have to restore, and Helm then creates them with the new settings. A
// rolling update would stall, because no pod is ready before all have restarted.
func (r *Rollout) Restore(ctx context.Context, api *kube.Client, want RestoreRequest) error {
	if r.Choice != nil {
		isPending, err := r.recover(ctx, api, want)
		if err != nil || isPending || want.Archive.RestoreTo.IsZero() {
			return err
		}
	}
	return r.restoreMoment(ctx, api, want)
}

func (r *Rollout) restoreMoment(ctx context.Context, api *kube.Client, want RestoreRequest) error {
	plan, unfit := lineage.Preflight(ctx, want.Archive)
	sets, err := r.setsToRestart(ctx, api, plan.Over)
	moment := archive.FormatTime(plan.At)
	switch {
	case err != nil:
		return err
	case len(sets) == 0 && !plan.Over:
		r.logf("nothing is restored: pods with data restore only with a new archive.overwriteTo")
		return nil
	case plan.Spent, plan.Over && r.isOverridden(ctx, plan.At):
		r.logf("nothing is restored: the cluster has already served with the time %s. To restore, choose another one",
			moment)
		return nil
	case unfit != nil:
		return fmt.Errorf("nothing was changed: correct the values, or unset the restore time. "+
			"%s cannot be restored: %w", moment, unfit)
	case want.Refuse:
		r.logf(pendingRollback)
		return fmt.Errorf("nothing was changed: this revision would restore %s, and give up later writes. "+
			"Only helm upgrade restores", moment)
	case plan.Shards < len(sets):
		return fmt.Errorf("nothing was changed: the cluster had fewer shards at %s, so also set shards=%d",
			moment, plan.Shards)
	}
	if plan.Over { // Prepare could not drain a surplus shard once the home has stopped
		surplus := r.surplusSets(ctx)
		if len(surplus) > 0 && plan.Shards > r.Shards {
			return fmt.Errorf("nothing was changed: %s may have had keys at %s, so lower shards in a separate upgrade",
				surplus[0], moment)
		}
		sets = append(surplus, sets...) // the home stays if the role does not name the surplus
	}
	if err := checkServing(ctx, api, sets, plan.At, plan.LastWrite); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := checkKeepClaims(ctx, api, sets); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	r.logf("the archive has %s, and was last written at %s", moment, archive.FormatTime(plan.LastWrite))
	if err := r.deleteSets(ctx, api, sets); err != nil {
		return fmt.Errorf("%w. The volumes are untouched: repeat the upgrade to restore, "+
			"or upgrade without the restore time to resume", err)
	}
	r.logf("done: the pods have stopped, and restore at their next start")
	return nil
}

// isOverridden reports whether a recovery token has overridden a restore time. The pods know before the archive does.
func (r *Rollout) isOverridden(ctx context.Context, moment time.Time) bool {
	overrides := func(a inquiry.Answer) bool { return a.Data().Descent.Consent.IsOverriding(moment) }
	return r.ask(ctx, r.allRaftAddrs()).has(overrides)
}

// setsToRestart returns the existing StatefulSets that must be restored. A set with a ready pod has data, so it is
// included only for an overwriting restore (over).
func (r *Rollout) setsToRestart(ctx context.Context, api *kube.Client, over bool) (sets []string, _ error) {
	for shard := 1; shard <= r.Shards; shard++ {
		switch set, err := r.describeSet(ctx, api, shard); {
		case err != nil:
			return nil, err
		case set.Exists && (over || set.Ready == 0):
			sets = append(sets, r.Set(shard))
		}
	}
	return sets, nil
}

// checkKeepClaims returns an error if deleting one of the sets would delete its volumes.
func checkKeepClaims(ctx context.Context, api *kube.Client, sets []string) error {
	for _, set := range sets {
		switch state, err := api.Describe(ctx, set); {
		case err != nil:
			return err
		case state.DeletesClaims:
			return fmt.Errorf("%s would lose its volumes: first upgrade with only "+
				"storage.retentionPolicy.whenDeleted=Retain", set)
		}
	}
	return nil
}

// deleteSets returns when all pods of the sets have ended.
func (r *Rollout) deleteSets(ctx context.Context, api *kube.Client, sets []string) error {
	for _, set := range sets {
		if err := r.until(ctx, r.Patience/8, func() error { return api.Delete(ctx, set) }); err != nil {
			return err
		}
	}
	return r.until(ctx, 2*r.Patience, func() error {
		for _, set := range sets {
			switch state, err := api.Describe(ctx, set); {
			case err != nil:
				return err
			case state.Exists:
				return fmt.Errorf("the pods of %s have yet to stop", set)
			}
		}
		return nil
	})
}
