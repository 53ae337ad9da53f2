package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/command/following"
	"redoubt/internal/redis/redisreply"
)

// checkRestart returns an error if a full sync would replace the cluster's keys with those of a source that has
// restarted without its own. Usually the log decides that when the copy is complete. Before gate.FormerMasterID,
// however, the log forgets the replication id of a master when a new copy is needed, and then accepts any copy. Only
// the node that had the connection still knows the id, and the other nodes assume a restart.
func (t *turn) checkRestart(ctx context.Context, before *following.Following, masters []following.Master) error {
	if before.Asked ||
		!slices.ContainsFunc(before.Copy.Masters,
			func(m following.Master) bool { return m.ID == "" && m.FormerID == "" }) {
		return nil
	}
	restarted, keys := false, int64(0)
	for i := range masters {
		var info redisreply.Fields
		err := t.visit(ctx, masters[i].Addr, func(s *source) (err error) {
			info, err = redisreply.ToInfo(s.do("INFO", "default"))
			return err
		})
		if redisreply.Is(err, redisreply.NoPerm, redisreply.UnknownCommand) {
			return nil
		} else if err != nil {
			return err
		}
		restarted = restarted || !slices.Contains(t.masterIDs, info.Text("master_replid"))
		keys += keysOf(info)
	}
	status := t.Engine.Status()
	if restarted && status.Outdated {
		return errors.New("the source seems to have restarted, and this node is too busy to count its own keys")
	}
	present := int64(0)
	for _, db := range status.FSM.DB {
		present += db.Keys
	}
	if restarted && following.HasLostKeys(keys, present, len(masters)) {
		return fmt.Errorf("the source seems to have restarted with %d keys instead of %d, so the cluster "+
			"keeps its own: REPLICAOF NO ONE FORCE takes over with these, "+
			"and REPLICAOF with the address then replaces them", keys, present)
	}
	return nil
}

// keysOf returns the number of keys in all databases that INFO lists.
func keysOf(info redisreply.Fields) (sum int64) {
	for name := range info {
		if counts, ok := strings.CutPrefix(info.Text(name), "keys="); ok && strings.HasPrefix(name, "db") {
			keys, _, _ := strings.Cut(counts, ",")
			n, _ := strconv.ParseInt(keys, 10, 64)
			sum += n
		}
	}
	return sum
}
