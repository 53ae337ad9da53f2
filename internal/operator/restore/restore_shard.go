package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"redoubt"
	"redoubt/internal/operator/backup"
)

// shardOfCluster restores one shard to a point that is consistent with the other shards.
func (o *Options) shardOfCluster(ctx context.Context, cfg redoubt.Config, target redoubt.RestoreTarget) error {
	if target.Line != 0 || target.Before != 0 {
		return errors.New(
			"--shard chooses the timeline and the log entry of every shard itself: leave out --line and --before")
	}
	source, err := o.From.AsArchive()
	if err != nil {
		return err
	}
	all, err := redoubt.ShardTargets(ctx, cfg, source, o.AlsoFrom, target.At)
	if err != nil {
		return backup.ArchiveError(ctx, "restore "+o.From.Name, err)
	}
	i := slices.IndexFunc(all, func(t redoubt.ShardTarget) bool { return t.Shard == *o.Shard && t.Location != "" })
	if i < 0 {
		printShardTargets(o.Env.Stdout(), all)
		return fmt.Errorf("nothing was restored: the cluster had no shard %d with an archive at that time", *o.Shard)
	}
	o.From.Name = all[i].Location
	if err := o.fromArchive(ctx, cfg, all[i].Target); err != nil {
		return err
	}
	printShardTargets(o.Env.Stdout(), all)
	return nil
}

// printShardTargets prints the flags for restoring the other shards without rereading every archive.
func printShardTargets(out io.Writer, all []redoubt.ShardTarget) {
	fmt.Fprintln(out,
		"These states of the shards agree about all slots. Restore and start every shard, and then send SHARD REPAIR:")
	for _, t := range all {
		if t.Location == "" {
			fmt.Fprintf(out,
				"  shard %d: it was still joining, and had no keys: add LOST %[1]d to SHARD REPAIR\n", t.Shard)
			continue
		}
		fmt.Fprintf(out, "  shard %d: --from %s --line %016x --before %d\n",
			t.Shard, t.Location, t.Target.Line, t.Target.Before)
		if t.Shift > 0 {
			fmt.Fprintf(out, "    This is %d log entries later, to complete a move of slots.\n", t.Shift)
		} else if t.Shift < 0 {
			fmt.Fprintf(out,
				"    This LEAVES OUT %d log entries, because the archive of another shard lacks slots that "+
					"moved to it.\n", -t.Shift)
		}
	}
}
