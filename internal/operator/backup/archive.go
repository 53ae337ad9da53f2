package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/operator/advice"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
)

// Archive names an archive to inspect.
type Archive struct {
	Source Source
	Line   archive.ClusterID // 0 selects no line
}

func (a Archive) env() *osenv.Env { return a.Source.Store.Env }

// inspect opens the archive and runs a command on it.
func (a Archive) inspect(ctx context.Context, bar *console.GrowingProgress, run func(*redoubt.Archive) error) error {
	if a.Source.Name == "" {
		return errors.New("name the archive: a directory, or s3://bucket/prefix")
	}
	opened, err := a.Source.OpenArchive(ctx, bar)
	if err == nil {
		err = run(opened)
	}
	bar.Clear()
	return ArchiveError(ctx, a.Source.Name, err)
}

// eachTimeline prints a heading and calls run for the timeline selected by --line, or for every timeline by default.
func (a Archive) eachTimeline(opened *redoubt.Archive, run func(line uint64) error) error {
	var errs []error
	for _, l := range opened.Lines() {
		if line := archive.ClusterID(l.ClusterID); a.Line == 0 || a.Line == line {
			fmt.Fprintf(a.env().Stdout(), "timeline %s, %s\n", line, archive.Line{
				Cluster:     line,
				Parent:      archive.ClusterID(l.Parent),
				ParentIndex: l.ParentIndex,
				Created:     l.Created,
			}.Origin())
			errs = append(errs, run(l.ClusterID))
		}
	}
	if errs == nil {
		return run(uint64(a.Line)) // its error lists the available timelines
	}
	return errors.Join(errs...)
}

// ArchiveError wraps an error from an archive operation, so that it gets no advice about damaged data directories.
func ArchiveError(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return console.ErrInterrupted
	}
	return advice.ToolError(fmt.Errorf("%s: %w", what, err))
}

// List prints the restorable ranges.
func (a Archive) List(ctx context.Context) error {
	return a.inspect(ctx, &console.GrowingProgress{Out: a.env().Stderr()}, func(opened *redoubt.Archive) error {
		return a.eachTimeline(opened, func(line uint64) error {
			ranges, err := opened.Ranges(ctx, line)
			if err == nil && len(ranges) == 0 {
				fmt.Fprintln(a.env().Stdout(), "  nothing can be restored: the timeline has no base snapshot yet")
			}
			for _, r := range ranges {
				fmt.Fprintf(a.env().Stdout(),
					"  from %s to %s, with %s of log\n", r.From, r.To, humanize.IBytes(uint64(r.LogBytes)))
				for _, base := range r.Bases {
					fmt.Fprintf(a.env().Stdout(), "    base snapshot of %s\n", base)
				}
				if r.Missing > 0 {
					fmt.Fprintf(a.env().Stdout(),
						"  gap: log entries %d-%d are missing, and a restore can't pass them\n",
						r.To.Index+1, r.To.Index+r.Missing)
				}
			}
			return err
		})
	})
}

// Verify replays the archive, and compares it with its state hashes.
func (a Archive) Verify(ctx context.Context, cfg redoubt.Config) error {
	bar := &console.GrowingProgress{Out: a.env().Stderr(), What: "verify"}
	return a.inspect(ctx, bar, func(opened *redoubt.Archive) error {
		a.env().TuneGC(ctx, cfg.MemoryBytes())
		return a.eachTimeline(opened, func(line uint64) error {
			intact, err := opened.Verify(ctx, cfg, line)
			bar.Clear()
			for _, r := range intact {
				fmt.Fprintf(a.env().Stdout(),
					"  verified from %s to %s: %d base snapshots, %d state hashes\n", r.From, r.To, r.Bases, r.Hashes)
				WarnOverruled(a.env().Stderr(), r.Overruled)
			}
			return err
		})
	})
}

// WarnOverruled prints a warning if a replay ignored mismatched state hashes.
func WarnOverruled(out io.Writer, stretches int) {
	if stretches > 0 {
		fmt.Fprintln(out,
			"Warning: some state hashes differ from the replay, but later ones agree. "+
				"A corrupt node may have recorded them.")
	}
}
