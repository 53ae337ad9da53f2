package chaos

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"redoubt/internal/redis/rdb"
	"redoubt/test/nodetest"
)

// redisReplicas move from node to node through all faults. Being twins, they compare their streams themselves.
type redisReplicas struct {
	all  []*nodetest.Replica
	stop func()

	mu       sync.Mutex
	replaced []nodetest.Copy // what the replicas had before each full sync
}

// startRedisReplicas starts none with shards, and none for a third of the other seeds.
func (c *cluster) startRedisReplicas() *redisReplicas {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	replicas := &redisReplicas{stop: func() {
		cancel()
		running.Wait()
	}}
	if c.plan.sharded || c.seed%3 == 0 {
		return replicas
	}
	c.insist(c.home(), "CONFIG", "SET", "replicate-for", "redis-8+modules")
	for _, n := range c.nodes() {
		c.must(c.try(n, "CONFIG", "SET", "repl-backlog-size", pick(c.dice, "1kb", "16kb", "32mb")))
	}
	empty := nodetest.NewReplica(c.t, "?")
	if c.plan.password != "" {
		empty.Auth = []string{c.plan.password}
	}
	for i := range uint64(3) {
		r, d := empty.Twin(), newDice(c.seed, episodes+3+i)
		r.Sized = d.oneIn(3)
		replicas.all = append(replicas.all, r)
		running.Go(func() {
			time.Sleep(time.Duration(i) * d.upTo(5*time.Second)) // so that full syncs meet writes and faults
			if err := replicas.roam(ctx, r, d, &c.directory); err != nil {
				c.t.Errorf("%s: %v", time.Now().Format(timeOfDay), err)
			}
		})
	}
	return replicas
}

// retriedRefusal matches the answers to PSYNC after which Redis does not fall back to SYNC.
var retriedRefusal = regexp.MustCompile(`^PSYNC: (NOMASTERLINK|LOADING)`)

// roam attaches a replica to random nodes until ctx ends. No fault of TestChaos justifies a lasting refusal.
func (rs *redisReplicas) roam(ctx context.Context, r *nodetest.Replica, d dice, nodes *directory) error {
	defer r.Detach()
	for ; ctx.Err() == nil; time.Sleep(beat) {
		r.Detach()
		if d.oneIn(4) { // the writes in between may push its position out of some backlogs
			time.Sleep(d.upTo(2 * time.Second))
		}
		addr := pick(d, nodes.nodes()...).Addr
		err := rs.sync(r, addr)
		switch text := fmt.Sprint(err); {
		case err == nil:
			r.Follow()
		case strings.HasPrefix(text, "PSYNC") && !retriedRefusal.MatchString(text), strings.Contains(text, "overwrite"):
			return fmt.Errorf("%s refuses a replica: %w", addr, err)
		}
		for stay := d.upTo(10 * time.Second); stay > 0 && r.Copy().Online && ctx.Err() == nil; stay -= beat {
			time.Sleep(beat)
		}
	}
	return nil
}

func (rs *redisReplicas) sync(r *nodetest.Replica, addr string) error {
	before := r.Copy()
	err := r.Sync(addr, 2*callTimeout)
	if r.Copy().FullSyncs > before.FullSyncs {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.replaced = append(rs.replaced, before)
	}
	return err
}

// checkRedisReplicas stops the replicas once they have caught up, and compares the keys of three workloads. Their
// values show every write that is lost, repeated or out of order.
func (c *cluster) checkRedisReplicas(replicas *redisReplicas) {
	for _, r := range replicas.all {
		c.await(func() error {
			current, err := c.clients.CheckReplica(r.Copy())
			c.must(err)
			if !current {
				return errors.New("a Redis replica lacks writes, or keeps expired keys")
			}
			return nil
		})
		for _, key := range []string{"counters", "ledger"} {
			c.await(func() error {
				got, err := replayString(r.Copy(), key)
				c.must(err)
				if want, err := c.nodes()[0].call("GET", key); got != want {
					return fmt.Errorf("a Redis replica has %q at %s, want %q (error %v)", got, key, want, err)
				}
				return nil
			})
		}
		c.logf("a Redis replica is at offset %d after %d full syncs", r.Copy().Offset, r.Copy().FullSyncs)
	}
	replicas.stop()
	for _, copied := range replicas.replaced {
		_, err := c.clients.CheckReplica(copied)
		c.must(err)
	}
}

// replayString returns the value of a key of database 0 that is only appended to.
func replayString(copied nodetest.Copy, key string) (value string, _ error) {
	if copied.File == nil {
		return "", nil
	}
	var db string
	err := rdb.ReadPieces(bufio.NewReader(bytes.NewReader(copied.File)), func(p *rdb.Piece) error {
		if string(p.Name) == "repl-stream-db" {
			db = string(p.Aux)
		} else if p.DB == 0 && string(p.Key) == key {
			part, _ := rdb.AnyString(p.Value)
			value += string(part)
		}
		return nil
	})
	for _, args := range copied.Commands {
		if args[0] == "SELECT" {
			db = args[1]
		} else if db == "0" && args[0] == "APPEND" && args[1] == key {
			value += args[2]
		}
	}
	return value, err
}
