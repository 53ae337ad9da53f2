package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// restoreInterval is how often a restored shard checks whether all other shards are restored too.
const restoreInterval = time.Second

// completeRestore automatically repairs a cluster whose shards have all been restored to the same time. Their states
// are consistent, so the operator has nothing to decide. It returns when this shard needs no repair or ctx ends.
func (r *Repairer) completeRestore(ctx context.Context) {
	logged := ""
	for r.awaitSharding(ctx) && await.Sleep(ctx, restoreInterval) {
		own, err := r.standing()
		switch {
		case err == nil && !own.restored():
			return
		case own.RestoredTo == 0 || !r.node.Leads():
			continue
		}
		err = r.repairRestored(ctx)
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			cause, _, _ := strings.Cut(logged, ". ") // the rest is advice for a manual SHARD REPAIR
			r.logger.Info("this shard will serve once all shards are restored to the same point in time",
				zap.String("cause", cause))
		}
	}
}

func (r *Repairer) repairRestored(ctx context.Context) error {
	groups, err := r.survey(ctx, nil)
	if err != nil {
		return err
	}
	chosen, err := choose(standings(groups), nil)
	if err != nil {
		return err
	}
	if err := checkRestoredTogether(groups[0].Standing, chosen); err != nil {
		return err
	}
	_, err = r.reconcile(ctx, groupsOf(chosen, groups), Request{})
	return err
}

// checkRestoredTogether returns nil if own may start an automatic repair. Concurrent repairs would abort each other, so
// only the first shard that still needs one may.
func checkRestoredTogether(own Standing, all []Standing) error {
	var records []*shard.Record
	for _, s := range all {
		if s.RestoredTo == 0 || s.RestoredTo != own.RestoredTo {
			return fmt.Errorf("shard %d has not completed such a restore", s.Record.Self)
		}
		records = append(records, s.Record)
	}
	inventory := Weigh(records, func(r *shard.Record) bool { return !r.Suspended })
	if !inventory.Lacking.Empty() {
		return fmt.Errorf("no shard has the keys of the slots %s", inventory.Lacking)
	}
	first := slices.IndexFunc(all, Standing.restored)
	if first < 0 || all[first].Group != own.Group {
		return errors.New("another shard leads the repair")
	}
	return nil
}
