package rollout

import (
	"context"
	"fmt"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/operator/kube"
)

// checkServing returns an error if restoring StatefulSets that are still serving would discard writes that the operator
// probably wants to keep. archive.restoreOver may be left over from an earlier restore, and the archive may be lagging.
func checkServing(ctx context.Context, api *kube.Client, sets []string, moment, lastWrite time.Time) error {
	var serving, down string
	for _, set := range sets {
		switch state, err := api.Describe(ctx, set); {
		case err != nil:
			return err
		case state.Ready > 0:
			serving = set
		case state.Exists:
			down = set
		}
	}
	switch {
	case serving == "":
	case down != "":
		return fmt.Errorf("%s is down, but %s serves and would be taken back too. To restore only the shards "+
			"without data, set archive.restoreTo, without archive.overwriteTo and archive.restoreOver. "+
			"To restore all, first upgrade with replicas=0 and without the restore time", down, serving)
	case moment.After(lastWrite):
		return fmt.Errorf("the archive ends before the restore time, at %s, and %s may have later writes. Check the "+
			"time zone and the archive's status. To restore that end, set archive.overwriteTo=%s",
			archive.FormatTime(lastWrite), serving,
			lastWrite.UTC().Format(time.RFC3339Nano))
	}
	return nil
}
