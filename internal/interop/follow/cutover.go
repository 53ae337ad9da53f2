package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/internal/command/following"
)

const (
	// cutoverTimeout is how long a cutover waits for a server to reply, or for the cluster to make progress.
	cutoverTimeout = 10 * time.Second
	// cutoverPollInterval is the interval at which a cutover checks the progress.
	cutoverPollInterval = 5 * time.Millisecond
	// quietFor is the minimum time that a cutover spends watching an unfenced source for writes.
	quietFor = 500 * time.Millisecond
)

// Goal is the state of the source's masters at a cutover, in the order of Copy.Masters.
type Goal []masterStatus

// Missing returns how many bytes of commands a copy lacks, or -1 if that is not known.
func (g Goal) Missing(c *following.Copy) (bytes int64) {
	if len(g) == 0 || len(g) != len(c.Masters) {
		return -1
	}
	for i := range g {
		if g[i].id != c.Masters[i].ID {
			return -1
		}
		bytes += max(g[i].offset-c.Masters[i].Offset, 0)
	}
	return bytes
}

// Unfenced returns why the source may acknowledge writes beyond the goal, or "" if the source is known to reject them.
func (g Goal) Unfenced() (why string) {
	for i := range g {
		why = cmp.Or(why, g[i].unfenced)
	}
	return why
}

// CatchUp waits until the cluster has all writes of the source, for as long as the cluster makes progress. A master
// acknowledges writes before its replicas have them, so a cutover without this wait would lose the last ones. After an
// error, a cutover would or might lose writes, and the goal is the last one that was known.
func (f *Follower) CatchUp(ctx context.Context) (Goal, error) {
	begun := time.Now()
	first, err := f.reach(ctx, f.inspect)
	if err != nil {
		return first, err
	}
	if first.Unfenced() != "" {
		sleep(ctx, quietFor-time.Since(begun))
	}
	// The source may have changed during the wait, so only a second inspection counts.
	last, err := f.reach(ctx, f.inspectWithReplicas)
	if err != nil {
		return last, err
	}
	for i := range min(len(first), len(last)) {
		// Check both: pings also advance the offset, and a save also lowers the change count.
		if last[i].unfenced != "" && last[i].offset != first[i].offset && last[i].changes != first[i].changes {
			return last, fmt.Errorf("clients still write to the source, and %s", last[i].unfenced)
		}
	}
	return last, nil
}

// reach inspects all masters, and waits until the cluster is at their offsets. It also waits if an inspection fails, so
// that a forced cutover loses no write that the source can still send.
func (f *Follower) reach(
	ctx context.Context, inspect func(context.Context, following.Master) (masterStatus, error),
) (Goal, error) {
	now := f.state()
	switch masters := now.Copy.Masters; {
	case now.Load != nil:
		return nil, errors.New("a full sync is in progress")
	case now.Asked, len(masters) == 1 && masters[0].Slots == "" && masters[0].Addr != now.Addr:
		return nil, fmt.Errorf("the cluster has not synchronised with its new source %s yet", now.Addr)
	}
	goal := make(Goal, len(now.Copy.Masters))
	var group errgroup.Group
	for i, m := range now.Copy.Masters {
		group.Go(func() (err error) {
			goal[i], err = inspect(ctx, m)
			if goal[i].id != m.ID { // the offset is unknown, or in another stream
				goal[i] = masterStatus{id: m.ID, offset: m.Offset}
			}
			return err
		})
	}
	err := group.Wait()
	return goal, cmp.Or(err, f.await(ctx, goal))
}

// await waits until the cluster has reached a goal, or has stopped approaching the goal.
func (f *Follower) await(ctx context.Context, goal Goal) error {
	for before, since := int64(0), time.Now(); ; {
		now := f.state()
		switch missing := goal.Missing(&now.Copy); {
		case missing == 0:
			return nil
		case missing < 0, now.Load != nil:
			return errors.New("the cluster needs a new full sync")
		case !now.Active:
			return errors.New("another client has ended following")
		case missing != before:
			before, since = missing, time.Now()
		case time.Since(since) > cutoverTimeout:
			return fmt.Errorf("the cluster lacks %d bytes of the source's writes, and has made no progress for %v (%s)",
				missing, cutoverTimeout, cmp.Or(now.Link.Problem, "nothing arrives"))
		}
		if !sleep(ctx, cutoverPollInterval) {
			return context.Cause(ctx)
		}
	}
}
