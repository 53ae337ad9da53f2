package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/archive"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/await"
	"redoubt/internal/system/console"
)

const (
	// pauseTime is how long one SHARD HOLD blocks new slot moves. If this process dies, moves resume after that time.
	pauseTime = 30 * time.Second
	// pauseAttempts limits the attempts to begin the backups when slot moves keep interfering.
	pauseAttempts = 3
	pauseInterval = 100 * time.Millisecond
)

// backUpAllShards writes one backup of each shard. No slot moves between their checkpoints, so each slot is in exactly
// one.
func (o *Options) backUpAllShards(ctx context.Context, conn redis.Conn, recipients archive.Recipients) error {
	if o.Out == "-" {
		return errors.New(
			"this cluster has several shards, and each needs a file: give --out a name, or add --one-shard")
	}
	shards, backups, err := o.beginAll(ctx, conn)
	if err != nil {
		return err
	}
	// Read the backups concurrently, because a node aborts a backup that is not being read.
	errs := make([]error, len(backups))
	var writers sync.WaitGroup
	for i, begun := range backups {
		writers.Go(func() {
			defer begun.end()
			id := shards[i].Number("id")
			if err := o.write(ctx, begun, fmt.Sprintf("%s.shard%d", o.Out, id), recipients, func(int) {}); err != nil {
				errs[i] = fmt.Errorf("shard %d: %w", id, err)
			}
		})
	}
	writers.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("the backup is incomplete: %w", err)
	}
	fmt.Fprintf(o.Node.Env.Stderr(),
		"These %d files belong together. Restore each as a shard of its own, and then send SHARD REPAIR.\n",
		len(shards))
	return nil
}

// beginAll begins a backup of each shard while moves are paused.
func (o *Options) beginAll(ctx context.Context, conn redis.Conn) ([]redisreply.Fields, []*checkpoint, error) {
	defer func() { _, _ = conn.Do("SHARD", "HOLD", 0) }() // if this fails, the pause runs out
	for range pauseAttempts {
		before, shards, err := o.pauseMoves(ctx, conn)
		if err != nil {
			return nil, nil, err
		}
		backups := make([]*checkpoint, len(shards))
		errs := make([]error, len(shards))
		var callers sync.WaitGroup
		for i, s := range shards {
			callers.Go(func() { backups[i], errs[i] = o.beginShard(s) })
		}
		callers.Wait()
		after, afterShards, err := o.pauseMoves(ctx, conn)
		if err = errors.Join(append(errs, err)...); err == nil && after == before && len(afterShards) == len(shards) {
			return shards, backups, nil
		}
		for _, begun := range backups {
			if begun != nil {
				begun.end()
			}
		}
		if err != nil {
			return nil, nil, fmt.Errorf("nothing was written: %w", err)
		}
	}
	return nil, nil,
		errors.New("nothing was written: slots keep moving although moves are on hold. Is another backup running?")
}

// pauseMoves blocks new slot moves and waits for the current one to finish. It returns the number of the last move.
func (o *Options) pauseMoves(ctx context.Context, conn redis.Conn) (moves int64, shards []redisreply.Fields, _ error) {
	for end := time.Now().Add(o.Node.Timeout); ; {
		var moving int64
		var list any
		reply, err := conn.Do("SHARD", "HOLD", pauseTime.Milliseconds())
		if err == nil {
			err = redisreply.Unpack(reply, &moves, &moving, &list)
		}
		switch {
		case err != nil:
			return 0, nil, fmt.Errorf("SHARD HOLD: %w", err)
		case moving == 0:
			shards, err = redisreply.ToFieldsList(list, nil)
			return moves, shards, err
		case time.Now().After(end):
			return 0, nil, fmt.Errorf("move %d has not ended within --timeout: see SHARD LIST", moves)
		case !await.Sleep(ctx, pauseInterval):
			return 0, nil, console.ErrInterrupted
		}
	}
}

// beginShard begins a backup at the first node of a shard that can make one.
func (o *Options) beginShard(shard redisreply.Fields) (*checkpoint, error) {
	field := "addrs"
	if o.Node.TLS.Enabled {
		field = "tls-addrs"
	}
	addrs, _ := redis.Strings(shard[field], nil)
	err := errors.New("no address of its nodes is known")
	for _, addr := range addrs {
		var begun *checkpoint
		if begun, err = beginBackup(o.Node.At(addr)); err != nil {
			continue
		}
		if begun.Text("cluster") == shard.Text("cluster") {
			return begun, nil
		}
		begun.end()
		err = fmt.Errorf("%s belongs to cluster %s, not to %s", addr, begun.Text("cluster"), shard.Text("cluster"))
	}
	return nil, fmt.Errorf("shard %d: %w", shard.Number("id"), err)
}
