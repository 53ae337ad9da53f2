package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/await"
)

// headStart is the delay before the next address is tried in parallel. A pod's old address never responds.
const headStart = 100 * time.Millisecond

// errUnseen means that no node of a shard both accepts the login and has a leader.
var errUnseen = errors.New("no node has a leader and accepts the login")

// contact is a connection to a node that has a leader, with what the node has reported.
type contact struct {
	conn  redis.Conn
	group *group
}

// reach returns the first contact that it can make with a shard. The error matches errUnseen.
func (r *Rollout) reach(ctx context.Context, shard int) (contact, error) {
	type result struct {
		contact
		err error
	}
	seeds := r.seeds(shard)
	ctx, cancel := context.WithTimeout(ctx, r.Timeout+time.Duration(len(seeds))*headStart)
	defer cancel()
	results := make(chan result)
	for i, addr := range seeds {
		go func() {
			if !await.Sleep(ctx, time.Duration(i)*headStart) {
				return
			}
			c, err := r.contactAt(addr, shard)
			select {
			case results <- result{c, err}:
			case <-ctx.Done():
				if err == nil {
					c.conn.Close()
				}
			}
		}()
	}
	cause := context.DeadlineExceeded
	for range seeds {
		select {
		case got := <-results:
			if got.err == nil {
				return got.contact, nil
			}
			if cause == context.DeadlineExceeded || !errors.As(got.err, new(*net.OpError)) {
				// An error reply is more informative than a network error.
				cause = got.err
			}
		case <-ctx.Done():
		}
	}
	return contact{}, fmt.Errorf("in %s, %w (%v)", r.Set(shard), errUnseen, cause)
}

// connect returns a connection to a node of a shard that has a leader.
func (r *Rollout) connect(ctx context.Context, shard int) (redis.Conn, error) {
	c, err := r.reach(ctx, shard)
	return c.conn, err
}

// observe returns the state of a shard.
func (r *Rollout) observe(ctx context.Context, shard int) (*group, error) {
	return r.follow(ctx, shard, func(*group) *step { return nil })
}

func (r *Rollout) contactAt(addr string, shard int) (contact, error) {
	conn, err := r.Login(addr)
	if err != nil {
		return contact{}, err
	}
	g, err := r.read(conn, shard)
	if err != nil {
		conn.Close()
		return contact{}, err
	}
	return contact{conn, g}, nil
}

// read asks a node about its shard.
func (r *Rollout) read(conn redis.Conn, shard int) (*group, error) {
	nodes, err := redisreply.ToFieldsList(conn.Do("RAFT", "NODES"))
	if err != nil {
		return nil, err
	}
	g := &group{Layout: r.Layout, number: shard}
	for _, n := range nodes {
		m := member{
			id:      n.Number("id"),
			name:    n.Text("raft_address"),
			ordinal: foreign,
			votes:   n.Text("role") != "learner",
			active:  n.Number("active") == 1,
			corrupt: n.Number("corrupt") == 1,
			vacant:  strings.Trim(n.Text("incarnation"), "0") == "",
		}
		if in, ordinal := r.locate(m.name); in == shard {
			m.name = r.pod(shard, ordinal)
			m.ordinal = ordinal
		} else if n.Number("self") == 1 { // a stale name leads to a pod of another shard
			return nil, fmt.Errorf("the node that answers is %s", m.name)
		}
		g.members = append(g.members, m)
	}
	if !slices.ContainsFunc(g.members, func(m member) bool { return m.active }) { // only a leader reports who is active
		return nil, errors.New("the nodes have no leader")
	}
	status, err := redisreply.ToFields(conn.Do("RAFT", "STATUS"))
	if err != nil {
		return nil, err
	}
	g.version = status.Number("version")
	g.buildVersion = status.Number("version_max")
	if g.version < gate.Shards {
		return g, nil
	}
	record, err := redis.Bytes(conn.Do("RAFT", "SHARD"))
	if err != nil {
		return nil, err
	}
	return g, json.Unmarshal(record, &g.record)
}
