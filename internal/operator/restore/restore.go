// Package restore implements the subcommands that compare and modify data directories. Plan lists the ways to recover
// a cluster, Run populates a directory from a backup, an archive or another directory, and Skip disables a log entry
// that no node can execute.
package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/backup"
	"redoubt/internal/operator/moment"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
)

// Options select the state to restore.
type Options struct {
	Env      *osenv.Env
	From     backup.Source
	At       *string // for moment.Parse
	Before   *uint64 // a log index; if both are nil, the newest state is restored
	Line     archive.ClusterID
	Shard    *uint32  // restores this shard at a state that agrees with the other shards
	AlsoFrom []string // with Shard: the archives of shards that do not use From
}

var errRestoreJoin = errors.New("restore does not take --join, which may also come from REDOUBT_JOIN or the file of " +
	"--config: the restored node would be a cluster of its own. Restore one node without --join (--join= overrides " +
	"the setting), and start the others with --join on empty directories")

// Run makes the data directory of a new cluster's node from a backup, an archive or a stopped node's directory.
func Run(ctx context.Context, cfg redoubt.Config, o Options) error {
	if len(cfg.Join) > 0 && !cfg.Founder() {
		return errRestoreJoin
	}
	giveBack := requestDirectory(cfg)
	defer giveBack()
	target, err := o.target()
	if err != nil {
		return err
	}
	if o.At != nil {
		fmt.Fprintf(o.Env.Stderr(), "--at %q is %s.\n", *o.At, archive.FormatTime(target.At))
		target.At = history.JustBefore(target.At)
	}
	if o.Shard != nil {
		return o.shardOfCluster(ctx, cfg, target)
	} else if len(o.AlsoFrom) > 0 {
		return errors.New("--also-from needs --shard")
	}
	if datadir.Check(o.Env.FS, o.From.Name) == nil {
		return o.fromDirectory(ctx, cfg, target)
	}
	if info, err := os.Stat(o.From.Name); err == nil && info.IsDir() && o.From.Name != "-" || isS3Prefix(o.From.Name) {
		return o.fromArchive(ctx, cfg, target)
	}
	from, size, err := o.From.Store.Get(ctx, o.From.Name)
	if err == nil && size == 0 && objectstore.IsS3(o.From.Name) { // some tools mark a folder with an empty object
		err = errors.Join(fmt.Errorf("%s is empty", o.From.Name), from.Close())
	}
	if err != nil && objectstore.IsS3(o.From.Name) && ctx.Err() == nil && !errors.As(err, new(*net.OpError)) {
		// The name may be a prefix. Depending on its permissions, a user is denied a missing object or told that it is
		// missing.
		archiveErr := o.fromArchive(ctx, cfg, target)
		if !errors.Is(archiveErr, redoubt.ErrNoArchive) {
			return archiveErr
		}
	}
	if err != nil {
		return err
	}
	defer from.Close()
	if target != (redoubt.RestoreTarget{}) {
		return o.needsArchive("a backup")
	}
	return o.fromBackup(ctx, cfg, console.Interruptible(ctx, from), size)
}

func (o *Options) needsArchive(source string) error {
	return fmt.Errorf("%s is %s, which holds one point in time: --at, --before and --line need an archive",
		o.From.Name, source)
}

// isS3Prefix reports whether a location in S3 can't be the name of an object.
func isS3Prefix(location string) bool {
	return objectstore.IsS3(location) && (strings.HasSuffix(location, "/") || strings.Count(location, "/") == len("//"))
}

// target returns the restore point that the flags select. An empty --at, as from an unset shell variable, is an error.
func (o *Options) target() (t redoubt.RestoreTarget, err error) {
	t.Line = uint64(o.Line)
	switch {
	case o.At != nil && o.Before != nil:
		err = errors.New("--at and --before exclude each other")
	case o.At != nil:
		if t.At, err = moment.Parse(*o.At, time.Now()); err != nil {
			err = fmt.Errorf("--at: %w", err)
		}
	case o.Before != nil:
		t.Before = *o.Before
		if t.Before == 0 {
			err = errors.New("--before: the first log entry has the index 1")
		}
	}
	return t, err
}

func (o *Options) fromBackup(ctx context.Context, cfg redoubt.Config, from io.Reader, size int64) error {
	bar := console.NewProgress(o.Env.Stderr(), size, "restore")
	var h redoubt.BackupHeader
	var cluster uint64
	plain, err := o.From.Decrypt(io.TeeReader(from, bar))
	if err == nil {
		err = keepOwner(cfg.DataDir, func() error {
			h, cluster, err = redoubt.Restore(cfg, plain)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("restore %s: %w", o.From.Name, err)
	}
	_ = bar.Finish()
	o.printResult(cfg, h.Index, h.ClusterID, cluster)
	o.warnOfArchive(ctx, cfg)
	adviseStart(o.Env.Stdout(), cfg, "from the same backup")
	return nil
}

func (o *Options) fromDirectory(ctx context.Context, cfg redoubt.Config, target redoubt.RestoreTarget) error {
	if target != (redoubt.RestoreTarget{}) {
		return o.needsArchive("a data directory")
	}
	from := cfg
	from.DataDir = o.From.Name
	err := withStoppedNode(from, func(node *redoubt.Survivor) error {
		if node.Corrupt != "" {
			fmt.Fprintf(o.Env.Stderr(), "Warning: the state of this node is corrupt, %s.\n", node.Corrupt)
		}
		return keepOwner(cfg.DataDir, func() error {
			cluster, err := node.Restore(cfg)
			if err == nil {
				o.printResult(cfg, node.LastIndex, node.ClusterID, cluster)
			}
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("restore %s: %w", o.From.Name, err)
	}
	o.warnOfArchive(ctx, cfg)
	adviseStart(o.Env.Stdout(), cfg, "from the same directory")
	return nil
}

func (o *Options) fromArchive(ctx context.Context, cfg redoubt.Config, target redoubt.RestoreTarget) error {
	o.Env.TuneGC(ctx, cfg.MemoryBytes())
	bar := &console.GrowingProgress{Out: o.Env.Stderr(), What: "restore"}
	var restored redoubt.Restored
	a, err := o.From.OpenArchive(ctx, bar)
	if err == nil {
		err = keepOwner(cfg.DataDir, func() error {
			restored, err = a.Restore(ctx, cfg, target)
			return err
		})
	}
	bar.Clear()
	backup.WarnOverruled(o.Env.Stderr(), restored.Overruled)
	for _, bad := range restored.BadBases {
		fmt.Fprintf(o.Env.Stderr(), "Warning: %v. An earlier base snapshot was used instead.\n", bad)
	}
	if err != nil {
		return backup.ArchiveError(ctx, "restore "+o.From.Name, err)
	}
	o.printResult(cfg, restored.Moment.Index, restored.Line, restored.ClusterID)
	if at := restored.Moment.Time; !at.IsZero() && restored.Newest {
		fmt.Fprintf(o.Env.Stdout(),
			"Its last write was at %s. The archive has no later one.\n", archive.FormatTime(at))
	} else if !at.IsZero() {
		fmt.Fprintf(o.Env.Stdout(), "Its last write was at %s.\n", archive.FormatTime(at))
	}
	o.warnOfArchive(ctx, cfg)
	adviseStart(o.Env.Stdout(), cfg, fmt.Sprint("with --before ", restored.Moment.Index+1))
	return nil
}

func (o *Options) printResult(cfg redoubt.Config, index, oldCluster, newCluster uint64) {
	fmt.Fprintf(o.Env.Stdout(), "%s holds log index %d of cluster %016x, as cluster %016x: start the node\n",
		cfg.DataDir, index, oldCluster, newCluster)
	fmt.Fprintln(o.Env.Stdout(), "It has the logins of that state, including any that were revoked later.")
}

// warnOfArchive names the writes in the configured archive that the restored directory lacks.
func (o *Options) warnOfArchive(ctx context.Context, cfg redoubt.Config) {
	if cfg.Archive == "" {
		return
	}
	archives, err := readArchives(ctx, o.Env, cfg)
	if err != nil {
		fmt.Fprintf(o.Env.Stderr(), "Warning: the archive cannot be read, and may hold later writes: %v\n", err)
	}
	restored := datadir.IdentityIn(cfg.DataDir).Copy()
	for _, a := range archives {
		if len(archives) > 1 && !a.Has(restored.Parent.Cluster) {
			continue // another shard
		}
		for _, head := range a.Heads {
			if gap := history.Lost(restored, head); !gap.IsEmpty() {
				fmt.Fprintf(o.Env.Stderr(), "Warning: %v holds later writes, so this directory lacks %v. If it "+
					"is to replace the cluster, first run `redoubt recover --plan`.\n", head.Holder, gap)
			}
		}
	}
}

// adviseStart prints instructions for the settings that restore was given. A copy without any needs none.
func adviseStart(out io.Writer, cfg redoubt.Config, how string) {
	if cfg.SelfHeal {
		fmt.Fprintln(out, "If the node is running, it now starts by itself, "+
			"and the nodes that wait without data join it.")
	} else if cfg.Archive != "" {
		fmt.Fprintln(out, "To go on archiving in the same place, this node needs --self-heal, "+
			"or --archive-new-line once.")
	}
	if len(cfg.Cluster) > 1 {
		fmt.Fprintf(out, "Start this node first. All other nodes of --cluster have to start empty, or else be "+
			"restored %s.\nIf they start empty and keep waiting, restart this node.\n", how)
	}
}
