package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

const (
	// reportInterval is the interval at which a node reports to the cluster and to the source, and asks the source for
	// its offset.
	reportInterval = 200 * time.Millisecond
	// retryMin is the delay after a failure. It doubles up to retryMax with each full sync that has not brought the
	// cluster up to date, because a full sync is expensive for the source.
	retryMin, retryMax = 250 * time.Millisecond, time.Minute
)

var errTurnOver = errors.New("another node has the connection, or following has ended")

// turn is one node's ownership of the connections, from its claim to the first failure.
type turn struct {
	*Follower
	number uint64
	end    context.CancelCauseFunc

	links   atomic.Pointer[[]*link] // nil unless all masters are connected
	problem atomic.Pointer[string]
}

// takeTurn follows the source until that fails or the turn is over. Throughout, it logs regular reports, which keep
// other nodes from claiming the connection.
func (f *Follower) takeTurn(ctx context.Context, number uint64) {
	before := f.state()
	begun := time.Now()
	if before.Turn != number {
		return
	}
	t := &turn{Follower: f, number: number}
	t.problem.Store(&before.Link.Problem)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	ctx, t.end = context.WithCancelCause(ctx)
	defer t.end(nil)
	reporting.Go(func() {
		for sleep(ctx, reportInterval) {
			t.report(false)
		}
	})
	err := t.follow(ctx, before)
	if ctx.Err() == nil {
		t.fail(ctx, err, before.Addr, time.Since(begun))
	}
}

// fail publishes the error that has ended a turn of the given length. It usually waits and then releases the turn,
// since another node may have the right password or a route to the source.
func (t *turn) fail(ctx context.Context, err error, addr string, lasted time.Duration) {
	wasConnected := t.links.Swap(nil) != nil
	now := t.state()
	repeatsFullSync := wasConnected && now.FailedLoads > 1
	if repeatsFullSync {
		err = fmt.Errorf("%w; %d full syncs in a row have failed: is the source's client-output-buffer-limit "+
			"for replicas large enough?", err, now.FailedLoads)
	}
	t.setProblem(err.Error())
	if text := err.Error(); text != t.lastProblem || wasConnected {
		t.lastProblem = text
		t.Log.Warn("following the source makes no progress", zap.String("source", addr), zap.Error(err))
	}
	switch {
	case now.Load != nil, repeatsFullSync:
		// The failures are counted in the replicated state, so that the delay keeps growing when nodes take turns.
		backoff := await.Backoff{Delay: retryMin}
		for range now.FailedLoads {
			backoff.Next(retryMin, retryMax)
		}
		sleep(ctx, backoff.Delay)
	case wasConnected && lasted > silenceMax:
		t.report(false)
		return // the connection worked, so this node retries at once, while the source's backlog lasts
	default:
		sleep(ctx, retryMin)
	}
	t.report(true)
}

func (t *turn) setProblem(text string) {
	if text != "" {
		text = fmt.Sprintf("node %d: %s", t.Node, text)
	}
	t.problem.Store(&text)
}

// report logs the status of the connections. If release is set, another node may take over.
func (t *turn) report(release bool) {
	state := following.Link{Problem: *t.problem.Load(), Release: release}
	if links := t.links.Load(); links != nil {
		state.Up = true
		for _, l := range *links {
			l.addStatus(&state)
		}
	}
	if reply, err := t.do(following.ReportCall(t.number, state)); err == nil && reply.Cause == resp.CauseTurnOver {
		t.end(errTurnOver)
	}
}

// log logs an idempotent call, and retries until it succeeds or ctx ends.
func (t *turn) log(ctx context.Context, call func() fsm.Call) (resp.Reply, error) {
	for waited := false; ; {
		reply, err := t.do(call())
		switch {
		case errors.Is(err, nodeinfo.ErrCorrupt):
			return reply, err
		case err != nil: // there is no leader, or the leader changed
		case reply.Cause == resp.CauseDiskFull:
			t.setProblem("waiting for free disk space")
			if !waited {
				t.Log.Warn("following is waiting for free disk space")
			}
			waited = true
		case reply.Cause == resp.CauseTurnOver:
			t.end(errTurnOver)
			return reply, errTurnOver
		case reply.IsError():
			return reply, errors.New(strings.TrimPrefix(reply.Text, "ERR "))
		default:
			if waited {
				t.setProblem("")
			}
			return reply, nil
		}
		if !sleep(ctx, watchInterval) {
			return reply, context.Cause(ctx)
		}
	}
}

// follow connects to all masters, and logs what they send until something fails.
func (t *turn) follow(ctx context.Context, before *following.Following) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	masters, err := t.discover(ctx, before)
	if err != nil {
		return err
	}
	if err := t.awaitSettled(ctx, before, masters); err != nil {
		return err
	}
	if err := t.checkRestart(ctx, before, masters); err != nil {
		return err
	}
	links := make([]*link, len(masters))
	for i := range masters {
		links[i] = &link{turn: t, index: i, master: masters[i], masterCount: len(masters)}
	}
	fullSync, err := t.connect(ctx, links)
	if err != nil {
		return err
	}
	if fullSync {
		t.Log.Info("starting a full sync from the source", zap.String("source", before.Addr),
			zap.Int("masters", len(masters)))
		if _, err := t.log(ctx, func() fsm.Call { return following.LoadCall(t.number, masters) }); err != nil {
			return err
		}
	} else {
		t.Log.Info("the source has accepted a partial resync", zap.String("source", before.Addr),
			zap.Int64("offset", before.Copy.Offset()))
	}
	t.setProblem("")
	t.links.Store(&links)
	running, runCtx := errgroup.WithContext(ctx)
	context.AfterFunc(runCtx, cancel) // the first failure closes all connections, which ends the other loops
	t.masterIDs = nil
	for _, l := range links {
		t.masterIDs = append(t.masterIDs, l.master.ID)
		running.Go(func() error { return l.annotate(l.run(runCtx)) })
		running.Go(func() error { return l.annotate(l.monitor(runCtx)) })
		await.Keepalive(runCtx, reportInterval, l.acknowledge)
	}
	return running.Wait()
}

// discover returns the masters of the source. If they are the masters of the cluster's copy, they carry its offsets.
func (t *turn) discover(ctx context.Context, before *following.Following) ([]following.Master, error) {
	var others []string // the known nodes of a Redis Cluster, any of which can stand in for the configured address
	known := before.Copy.Masters
	for i := range known {
		if known[i].Slots != "" && known[i].Peers != nil {
			others = slices.Concat(others, []string{known[i].Addr}, known[i].Peers)
		}
	}
	masters, err := t.masters(ctx, before.Addr)
	for i := 0; err != nil && i < len(others); i++ {
		if found, _ := t.masters(ctx, others[i]); found != nil && found[0].Slots != "" {
			masters, err = found, nil
		}
	}
	if err != nil {
		return nil, err
	}
	// The stored positions are only of use if all masters have the same slots as before.
	if slices.EqualFunc(masters, known,
		func(found, had following.Master) bool { return found.Slots == had.Slots && had.ID != "" }) {
		for i := range masters {
			masters[i].ID = known[i].ID
			masters[i].Offset = known[i].Offset
			masters[i].DB = known[i].DB
		}
	}
	if len(known) == 1 && known[0].Slots == "" && masters[0].Slots == "" {
		// A replica that was promoted is no longer listed.
		masters[0].Peers = union(masters[0].Peers, known[0].Peers)
	}
	return masters, nil
}

// connect requests a partial resync from all masters. A full sync replaces all of the cluster's keys, so if one master
// insists on it, connect requests one from the others too.
func (t *turn) connect(ctx context.Context, links []*link) (fullSync bool, _ error) {
	connectAll := func(forceFullSync bool) error {
		var group errgroup.Group
		for _, l := range links {
			if !l.fullSync {
				group.Go(func() error { return l.annotate(l.connect(ctx, forceFullSync)) })
			}
		}
		return group.Wait()
	}
	if err := connectAll(false); err != nil {
		return false, err
	}
	if !slices.ContainsFunc(links, func(l *link) bool { return l.fullSync }) {
		return false, nil
	}
	return true, connectAll(true)
}
