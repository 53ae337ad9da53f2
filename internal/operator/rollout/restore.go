package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/operator/kube"
)

// Restore deletes the StatefulSets whose pods have to restart with a pending token, and Helm then creates them with the
// new settings. A rolling update could stall, because no pod is ready before all have restarted. With refuse, a pending
// token is an error instead.
func (r *Rollout) Restore(ctx context.Context, api *kube.Client, refuse bool) error {
	if r.Choice == nil {
		return errors.New("rollout restore needs --recovery")
	}
	c := r.survey(ctx)
	switch ignored := r.checkToken(); {
	case c.hasCarriedOut(*r.Choice):
		r.logf("nothing is recovered: the token has been carried out")
		return nil
	case ignored != nil:
		r.logf("the token is ignored: %v", ignored)
		return nil
	case !r.isDue(c):
		r.logf("nothing is recovered: the token concerns no pod that answers")
		return r.awaitEndingSets(ctx, api)
	case refuse:
		r.logf(pendingRollback)
		return errors.New("nothing was changed: this revision would carry out its recovery token. " +
			"Only helm upgrade recovers")
	case slices.ContainsFunc(r.Choice.Steps, c.hasResumed):
		return errors.New("nothing was changed: the cluster has resumed service since the plan, so the token " +
			"is stale. Unset it, or run `redoubt recover --plan` again")
	}
	sets, err := r.setsToRecover(ctx, api, c)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := r.deleteSets(ctx, api, sets); err != nil {
		return fmt.Errorf("%w. The volumes are untouched: repeat the upgrade to recover, "+
			"or upgrade without the token to resume", err)
	}
	if len(sets) > 0 {
		r.logf("done: the pods of %s have stopped, and recover at their next start", strings.Join(sets, ", "))
	}
	return nil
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
