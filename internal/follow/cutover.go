package follow

import (
	"context"
	"strconv"
	"sync"
	"time"

	"redoubt/internal/command"
)

const (
	// cutOverTime is how long a cut-over waits for the answers of the masters, and then for what they had at that moment.
	cutOverTime = 2 * time.Second
	cutOverLook = 5 * time.Millisecond
)

// Goal has the offsets at which the masters were, in the order of the cluster's copy. It is nil if one has not told.
type Goal []int64

// Missing returns how many bytes of commands a copy lacks, or -1 if that is not known.
func (g Goal) Missing(c *command.Copy) (bytes int64) {
	if len(g) == 0 || len(g) != len(c.Masters) {
		return -1
	}
	for i, offset := range g {
		bytes += max(offset-c.Masters[i].Offset, 0)
	}
	return bytes
}

// CatchUp asks the masters how far they are, and waits a moment for the cluster to get there. Without that, a cut-over would
// lose the last writes even if all writers have stopped: a master answers them before its replicas have them.
func (f *Follower) CatchUp(ctx context.Context) Goal {
	goal := f.askGoal(ctx, f.state().Copy.Masters)
	ctx, cancel := context.WithTimeout(ctx, cutOverTime)
	defer cancel()
	for goal.Missing(&f.state().Copy) > 0 && sleep(ctx, cutOverLook) {
	}
	return goal
}

func (f *Follower) askGoal(ctx context.Context, masters []command.Master) Goal {
	ctx, hangUp := context.WithTimeout(ctx, cutOverTime)
	defer hangUp()
	goal := make(Goal, len(masters))
	var asking sync.WaitGroup
	for i := range masters {
		asking.Go(func() { goal[i] = f.askOffset(ctx, &masters[i]) })
	}
	asking.Wait()
	for _, offset := range goal {
		if offset < 0 {
			return nil
		}
	}
	return goal
}

// askOffset returns the offset of a master, or -1 if it does not tell, or has another history than the cluster.
func (f *Follower) askOffset(ctx context.Context, m *command.Master) int64 {
	s, err := f.open(ctx, m.Addr)
	if err != nil {
		return -1
	}
	info, _ := s.info("replication") // there are no fields after an error
	offset, err := strconv.ParseInt(info["master_repl_offset"], 10, 64)
	if err != nil || info["master_replid"] != m.ID {
		return -1
	}
	return offset
}
