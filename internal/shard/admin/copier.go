package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
)

// The services of a Copier.
const (
	serviceChange = "users-change" // at the home shard: executes a Change, and spreads the result
	serviceExport = "users-export" // at the home shard: answers a question
	serviceFetch  = "users-fetch"  // at the other shards: copies from the home shard now
)

// LibrariesService makes a shard copy the home shard's function libraries now: see keeper.Keeper.FetchLibraries.
const LibrariesService = "libraries-fetch"

const (
	// compareInterval is how often the leader of a shard compares its users and settings with those of the home shard.
	compareInterval = time.Second
	// warnAfter is how long copies may fail before the operator is warned.
	warnAfter = 10 * time.Second
)

// Node is the state of the node's own shard, as the node has applied it.
type Node interface {
	Users() *fsm.Users
	Settings() fsm.Settings
}

// Change is a command that changes users or settings, with the information that the home shard needs to authorize it.
type Change struct {
	Call    [][]byte // as it is logged, so without passwords
	Command [][]byte // the name of the client's command and of its subcommand
	User    []byte
	Born    uint64
	// Administrator is set if the caller bypasses ACL rules, having proved access to the cluster secret or a data
	// directory.
	Administrator bool `json:",omitempty"`
}

// Config holds a Copier's dependencies.
type Config struct {
	Cluster link.Cluster
	Node    Node
	// OpenDefault has the stored rules of a default user that was never changed.
	OpenDefault []byte
	// Leading reports whether the node believes it is the leader.
	Leading func() bool
	// StoreInitial ensures, on the home shard, that the users from the node's configuration have been logged.
	StoreInitial func() error
	// Execute executes a Change at the home shard. The reply is an integer, a simple string or an error.
	Execute func(c Change) resp.Reply
	Logger  *zap.Logger
}

// Copier replicates the home shard's users and settings to the other shards. Replication is pull-based. Each shard
// polls periodically, which fixes any difference regardless of its cause, and also fetches immediately when the home
// shard notifies it of a change.
type Copier struct {
	cfg      Config
	cache    commonCache
	fetching await.Mutex // serializes fetches, which would otherwise conflict
}

// NewCopier returns a Copier, and registers its services.
func NewCopier(cfg Config) *Copier {
	c := &Copier{cfg: cfg}
	cfg.Cluster.Handle(serviceChange, c.serveChange)
	cfg.Cluster.Handle(serviceExport, c.serveExport)
	cfg.Cluster.Handle(serviceFetch, func(ctx context.Context, _ shard.ID, _ []byte) ([]byte, error) {
		if err := c.fetch(ctx, true); err != nil {
			return nil, err
		}
		return nil, c.fetchLibraries(ctx)
	})
	return c
}

// Run keeps the node's shard up to date while the node leads, until ctx ends.
func (c *Copier) Run(ctx context.Context) {
	succeeded, warned := time.Now(), false
	for ctx.Err() == nil {
		changed := c.cfg.Cluster.Changed()
		delay := compareInterval
		v := c.cfg.Cluster.View()
		if v == nil || v.Self == shard.Home || !v.Listed() {
			await.Receive(ctx, changed)
			succeeded = time.Now()
			continue
		}
		var err error
		if !v.Suspended && c.cfg.Leading() && c.cfg.Cluster.View().IsUp(shard.Home) {
			err = c.fetch(ctx, !v.Prepared())
		}
		if err == nil {
			succeeded = time.Now()
			warned = false
		} else if !warned && time.Since(succeeded) > warnAfter {
			c.cfg.Logger.Warn("failed to copy users and settings from the home shard", zap.Error(err))
			warned = true
		}
		if !v.Prepared() {
			delay = retryInterval
		}
		await.Sleep(ctx, delay)
	}
}

// question asks the home shard for its common state, unless that has the given digest.
type question struct {
	Digest []byte
	Latest bool // otherwise the home shard may compare the digest with a state that is slightly behind
}

// fetch copies the users and settings from the home shard. If forced, it logs a step even when nothing differs, to
// invalidate older steps that are still in flight.
func (c *Copier) fetch(ctx context.Context, forced bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c.fetching.Lock()
	defer c.fetching.Unlock()
	for {
		v, err := view(c.cfg.Cluster)
		if err != nil {
			return err
		}
		if !v.Prepared() { // libraries come first, because copying the users lets the shard serve clients
			if err := c.fetchLibraries(ctx); err != nil {
				return err
			}
		}
		own := c.cache.of(c.cfg.Node, c.cfg.OpenDefault)
		home := new(common)
		reply, err := c.cfg.Cluster.Call(ctx, shard.Home, serviceExport, encode(question{own.digest, forced}))
		switch {
		case err != nil, len(reply) == 0 && !forced:
			return err
		case len(reply) == 0:
			home = own
		default:
			if err := json.Unmarshal(reply, home); err != nil {
				return fmt.Errorf("decoding the home shard's users: %w", err)
			}
		}
		if _, err = c.cfg.Cluster.Submit(ctx, v.Self, own.stepTo(home, v.Copied)); !errors.Is(err, shard.ErrOvertaken) {
			return err
		}
	}
}

func (c *Copier) fetchLibraries(ctx context.Context) error {
	v, err := view(c.cfg.Cluster)
	if err == nil && c.cfg.Node.Settings().Version >= gate.HomeCatalog {
		_, err = c.cfg.Cluster.Call(ctx, v.Self, LibrariesService, nil)
	}
	return err
}

// readHome runs a read barrier on the home shard, and returns its record once everything applied is durable.
func readHome(ctx context.Context, cluster link.Cluster) (*shard.Record, error) {
	if v := cluster.View(); v == nil || v.Self != shard.Home {
		return nil, shard.ErrNotHome
	}
	switch r, err := submit(ctx, cluster, shard.Home, nil, callTimeout); {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, shard.ErrOff
	case r.Suspended:
		return nil, shard.ErrSuspended
	default:
		return r, nil
	}
}

func (c *Copier) serveExport(ctx context.Context, _ shard.ID, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	if !q.Latest && bytes.Equal(q.Digest, c.cache.of(c.cfg.Node, c.cfg.OpenDefault).digest) {
		return nil, nil
	}
	if _, err := readHome(ctx, c.cfg.Cluster); err != nil {
		return nil, err
	}
	if err := c.cfg.StoreInitial(); err != nil {
		return nil, err
	}
	state := c.cache.of(c.cfg.Node, c.cfg.OpenDefault)
	if _, err := readHome(ctx, c.cfg.Cluster); err != nil || bytes.Equal(q.Digest, state.digest) {
		// The second readHome syncs the state, so that the home shard cannot lose what it hands out.
		return nil, err
	}
	return encode(state), nil
}

// Spread propagates a change that this node has executed on the home shard. It returns the change's reply once all
// shards have applied it, or UNCERTAIN if some have not in time.
func Spread(ctx context.Context, cluster link.Cluster, reply resp.Reply) resp.Reply {
	if reply.IsError() {
		return reply
	}
	home, err := readHome(ctx, cluster) // shards admitted after this point start with the change
	if errors.Is(err, shard.ErrOff) {
		return reply
	} else if err != nil {
		return Reply(unfinished("the home shard has the change; the other shards will copy it once they reach it"))
	}
	var all sync.WaitGroup
	lacking := make([]shard.ID, len(home.Map.Shards))
	for i := range home.Map.Shards {
		if id := home.Map.Shards[i].ID; id != shard.Home {
			all.Go(func() {
				if !requestFetch(ctx, cluster, id) {
					lacking[i] = id
				}
			})
		}
	}
	all.Wait()
	lacking = slices.DeleteFunc(lacking, func(id shard.ID) bool { return id == 0 })
	if len(lacking) > 0 {
		return Reply(unfinished(fmt.Sprintf(
			"the home shard has the change, but shards %v do not yet: they will copy it once they reach it", lacking)))
	}
	return reply
}

// requestFetch asks a shard to fetch from the home shard, and reports whether it did so or has left the cluster.
func requestFetch(ctx context.Context, cluster link.Cluster, id shard.ID) bool {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		_, err := cluster.Call(ctx, id, serviceFetch, nil)
		if v := cluster.View(); err == nil || v == nil || v.Map.Shard(id) == nil {
			return true
		}
		if time.Since(begun) > downAfter || !await.Sleep(ctx, retryInterval) {
			return false
		}
	}
}

// outcome is the reply to a Change.
type outcome struct {
	Kind resp.Kind
	Text []byte
	Int  int64
}

// Forward sends a change to the home shard, which executes and propagates it, and returns the reply for the client.
func (c *Copier) Forward(ctx context.Context, change Change) resp.Reply {
	if _, err := view(c.cfg.Cluster); err != nil {
		return Reply(err)
	}
	if !awaitUp(ctx, c.cfg.Cluster, shard.Home) {
		return Reply(errHomeDown)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*callTimeout)
	defer cancel()
	var o outcome
	reply, err := c.cfg.Cluster.Call(ctx, shard.Home, serviceChange, encode(change))
	if errors.Is(err, link.ErrUnreachable) {
		err = errHomeDown
	} else if err == nil {
		err = json.Unmarshal(reply, &o)
	}
	if err != nil {
		return Reply(err)
	}
	if o.Kind == resp.Error {
		return resp.DecodeError(string(o.Text))
	}
	return resp.Reply{Kind: o.Kind, Text: string(o.Text), Int: o.Int}
}

func (c *Copier) serveChange(ctx context.Context, _ shard.ID, request []byte) ([]byte, error) {
	var change Change
	if err := json.Unmarshal(request, &change); err != nil || len(change.Call) == 0 || len(change.Command) == 0 {
		return nil, shard.Refusal("ERR malformed change of users or settings")
	}
	if _, err := readHome(ctx, c.cfg.Cluster); errors.Is(err, shard.ErrSuspended) {
		return nil, err
	} else if err != nil {
		return nil, errHomeDown
	}
	reply := Spread(ctx, c.cfg.Cluster, c.cfg.Execute(change))
	return encode(outcome{reply.Kind, []byte(reply.Text), reply.Int}), nil
}
