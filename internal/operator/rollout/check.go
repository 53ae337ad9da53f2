package rollout

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/slots"
)

// Check returns an error unless the cluster matches the layout and is healthy. It retries for Patience/2, long enough
// for stale DNS records to expire and for a pod to restart.
func (r *Rollout) Check(ctx context.Context) error {
	if r.Replicas == 0 {
		return errors.New("the cluster has no pods")
	}
	if r.lacksPassword() {
		return errEmptyPassword
	}
	err := r.until(ctx, r.Patience/2, func() error {
		return r.eachShard(func(shard int) error { return r.checkShard(ctx, shard) })
	})
	if err == nil {
		r.logf("ok: all pods are healthy voters, and writes commit")
	}
	return err
}

func (r *Rollout) checkShard(ctx context.Context, shard int) error {
	c, err := r.reach(ctx, shard)
	if err != nil {
		return err
	}
	defer c.conn.Close()
	g := c.group
	if err := cmp.Or(g.checkShrunk(), g.checkGrown()); err != nil {
		return err
	}
	if sick := filter(g.wanted(), func(m member) bool { return !m.isHealthyVoter() }); len(sick) > 0 {
		return fmt.Errorf("these pods are down or corrupt: %s", names(sick))
	}
	if err := checkWrite(c); err != nil {
		return fmt.Errorf("%s takes no write: %w", r.Set(shard), err)
	}
	if err := r.checkPassword(c.conn); err != nil {
		return fmt.Errorf("%s refuses the password: %w", r.Set(shard), err)
	}
	return r.checkPods(shard)
}

// checkWrite creates and deletes a key of the shard in one transaction.
func checkWrite(c contact) error {
	owned := slots.All.Set()
	if c.group.record != nil {
		owned = c.group.record.Owned
	}
	if owned.Empty() {
		return nil
	}
	var key []byte
	for key == nil || !owned.Has(fsm.Slot(key)) {
		key = []byte("redoubt-check:" + rand.Text())
	}
	if err := errors.Join(c.conn.Send("MULTI"), c.conn.Send("SET", key, ""), c.conn.Send("DEL", key)); err != nil {
		return err
	}
	replies, err := redis.Values(c.conn.Do("EXEC"))
	for _, reply := range replies {
		if failure, ok := reply.(redis.Error); ok {
			return failure
		}
	}
	return err
}

// checkPassword verifies the password with AUTH, because Login may have used the cluster secret. A failure is ignored
// if the user is disabled.
func (r *Rollout) checkPassword(conn redis.Conn) error {
	if r.Password == "" {
		return nil
	}
	name := cmp.Or(r.User, "default")
	_, refusal := conn.Do("AUTH", name, r.Password)
	if refusal == nil {
		return nil
	}
	user, err := redisreply.ToFields(conn.Do("ACL", "GETUSER", name))
	flags, _ := redis.Strings(user["flags"], err) // without flags, the refusal stands
	if slices.Contains(flags, "off") {
		return nil
	}
	return refusal
}

// checkPods returns an error unless all pods of a shard answer, and one of them ships the log if they have an archive.
func (r *Rollout) checkPods(shard int) error {
	var states []nodeinfo.ArchiveState
	reason := ""
	for ordinal := range r.Replicas {
		info, err := r.archiveInfo(r.Addr(shard, ordinal))
		if err != nil {
			return fmt.Errorf("%s: %w", r.pod(shard, ordinal), err)
		}
		if info.Number("archive_enabled") == 1 {
			states = append(states, nodeinfo.ArchiveState(info.Text("archive_state")))
			reason = cmp.Or(reason, info.Text("archive_error"))
		}
	}
	if len(states) > 0 && !slices.Contains(states, nodeinfo.ArchiveShipping) {
		return fmt.Errorf("no pod of %s ships the archive: %s", r.Set(shard), cmp.Or(reason, fmt.Sprint(states)))
	}
	return nil
}

func (r *Rollout) archiveInfo(addr string) (redisreply.Fields, error) {
	conn, err := r.Login(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redisreply.ToInfo(conn.Do("INFO", "archive"))
}
