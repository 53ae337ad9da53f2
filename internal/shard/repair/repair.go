// Package repair returns restored shards to service, and fences the shards that they replace.
//
// A restored shard has a new cluster ID, possibly new addresses, and data for slots that may have moved since its
// backup. SHARD REPAIR finds all shards by address, freezes their records, computes a single map from them, and
// installs it on every shard. It can be interrupted and repeated at any point.
//
//	repair.go     coordinates a repair
//	serve.go      handles the coordinator's requests on each shard
//	claims.go     determines which shard has the newest data for a slot
//	reconcile.go  computes the repaired map, as a pure function of all records
//	restored.go   repairs automatically after all shards have been restored together
//	home.go       replaces a lost home shard
//	rejoin.go     readmits a removed shard
//	watch.go      detects that this shard has been replaced
package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
)

const (
	// lookTimeout bounds a request that is answered from memory, and stepTimeout one that logs steps.
	lookTimeout, stepTimeout = 2 * time.Second, 20 * time.Second
	// repairTimeout bounds a whole repair, which may delete most keys of a shard.
	repairTimeout = time.Hour
	// looksMax is the number of addresses that are asked at once.
	looksMax = 64
)

// Node is the subset of a node that a Repairer uses.
type Node interface {
	link.Cluster
	// Hidden returns the size of the hidden rows, and Measure the size of the given slots, in the local state.
	Hidden() fsm.Size
	Measure(slots.Set) (fsm.Size, error)
	Rand() uint64
	// Peers returns the members' peer addresses, which are missing from the view of a removed shard.
	Peers() []string
	// RestoredTo returns the value of Standing.RestoredTo.
	RestoredTo() int64
	// Leads reports whether the node is the leader of its shard.
	Leads() bool
	// Placement returns the rule by which the rows of the node are hidden.
	Placement() *slots.Placement
	// Barrier returns when the node has applied everything that was committed before the call.
	Barrier() error
	// MayDisplaceHome reports whether the cluster was restored, or the node was started as a home shard.
	MayDisplaceHome() bool
	// Orphan and Adopt are documented on link.Link.
	Orphan() *link.Orphan
	Adopt(ctx context.Context, addr string) error
}

// Repairer coordinates and participates in repairs on one node. It is safe for concurrent use.
type Repairer struct {
	node   Node
	logger *zap.Logger
	// listened is closed once every shard that is looking for this node has had time to reach it.
	listened chan struct{}
	stalls   stallDetector
	// awaitsOrphans is set at startup, until any shard that expects its home shard at this address would have
	// connected.
	awaitsOrphans atomic.Bool
	successor     atomic.Pointer[shard.Map] // the last map that was found to supersede this shard
	left          atomic.Uint64             // the sharded cluster whose orphans SHARD REPAIR ALONE has dismissed

	mu      sync.Mutex
	callers map[shard.ID][]string // the addresses of the shards that have looked for this node
}

// New returns the repairer of a node.
func New(node Node, logger *zap.Logger) *Repairer {
	r := &Repairer{node: node, logger: logger, listened: make(chan struct{}), callers: map[shard.ID][]string{}}
	r.stalls.origin = time.Now()
	r.awaitsOrphans.Store(node.MayDisplaceHome())
	return r
}

// Request has the arguments of SHARD REPAIR.
type Request struct {
	Addrs  []string   // the peer addresses of shards that are not where the map says
	Lost   []shard.ID // shards whose keys are gone for good
	Alone  bool       // the shard leaves its cluster instead
	Rejoin bool       // the shard was removed, and becomes part of its cluster again
	Home   bool       // this cluster takes the place of a home shard that was lost
}

// Send runs SHARD REPAIR in the node's own cluster. It returns the map afterwards, or nil for Request.Alone. A repair
// may be interrupted and repeated at any point.
func Send(ctx context.Context, cluster link.Cluster, req Request) (*shard.Map, error) {
	body, _ := json.Marshal(request{Op: opRepair, Repair: req}) // cannot fail: a request has only plain fields
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	var err error
	if v := cluster.View(); v == nil || req.Home || req.Alone {
		body, err = cluster.CallHere(ctx, link.RepairService, body)
	} else {
		body, err = cluster.Call(ctx, v.Self, link.RepairService, body)
	}
	if errors.Is(err, link.ErrUnreachable) {
		return nil, shard.Refusal("CLUSTERDOWN This shard has no leader; nothing was changed")
	} else if err != nil {
		return nil, err
	}
	var answer reply
	err = json.Unmarshal(body, &answer)
	return answer.Repaired, err
}

// group is a Raft group that has answered.
type group struct {
	Standing
	via []string // the addresses that have answered; "" is this node
}

func (r *Repairer) repair(ctx context.Context, req Request) (*shard.Map, error) {
	if req.Alone {
		return nil, r.leave(ctx)
	}
	if err := r.adopt(ctx, req); err != nil {
		return nil, err
	}
	groups, err := r.survey(ctx, req.Addrs)
	if err != nil {
		return nil, err
	}
	all := r.standingsFor(req, groups)
	chosen, err := choose(all, req.Lost)
	if err != nil {
		return nil, err
	}
	newest := newestMap(all)
	if !slices.ContainsFunc(chosen, func(s Standing) bool { return s.Group == r.node.Group() }) {
		return nil, refusef("another cluster has taken the place of this shard: stop its nodes, " +
			"or send SHARD REPAIR ALONE to read its keys")
	}
	if err := r.fence(ctx, groups, newestMap(standings(groups))); err != nil {
		return nil, err
	}
	if len(chosen) == len(newest.Shards) && !slices.ContainsFunc(chosen, func(s Standing) bool {
		return s.Record.Suspended || s.Record.Halted != 0 || !slices.Equal(s.Peers, newest.Shard(s.Record.Self).Peers)
	}) {
		return newest, nil
	}
	return r.reconcile(ctx, groupsOf(chosen, groups), req)
}

func groupsOf(chosen []Standing, groups []*group) (parties []*group) {
	for _, s := range chosen {
		parties = append(parties, groups[slices.IndexFunc(groups, func(g *group) bool { return g.Group == s.Group })])
	}
	return parties
}

// reconcile halts all shards and then installs the result. The home shard goes first in both rounds, which serializes
// concurrent repairs.
func (r *Repairer) reconcile(ctx context.Context, parties []*group, req Request) (*shard.Map, error) {
	for _, g := range parties { // check for leaders first, so that a failure does not leave the others halted
		if err := r.ask(ctx, g, request{Op: opRead}); err != nil {
			return nil, err
		}
	}
	token := r.node.Rand() | 1
	for _, g := range parties {
		if err := r.ask(ctx, g, request{Op: opHalt, Token: token}); err != nil {
			return nil, err
		}
	}
	result, err := Reconcile(r.standingsFor(req, parties), req.Lost)
	if err != nil {
		return nil, err
	}
	if !result.Map.Emptied.Empty() {
		r.logger.Warn("no shard has the keys of some slots, which begin empty",
			zap.Stringer("slots", result.Map.Emptied))
	}
	for _, g := range parties {
		if err := r.install(ctx, g,
			request{Token: token, Map: result.Map, Kept: result.Kept[g.Record.Self]}); err != nil {
			return nil, err
		}
	}
	r.logger.Info("the shards were repaired", zap.Uint64("epoch", result.Map.Epoch))
	return result.Map, nil
}

// leave turns this suspended shard into an unsharded cluster that keeps its keys. It contacts no other shard.
func (r *Repairer) leave(ctx context.Context) error {
	if o := r.node.Orphan(); o != nil {
		r.left.Store(o.Cluster)
		if v := r.node.View(); v == nil || !v.Suspended {
			return nil
		}
	}
	own, err := r.standing()
	if err != nil {
		return err
	}
	if !own.Record.Suspended {
		return refusef("this shard is in service: only a shard that was restored or replaced can leave its cluster")
	}
	r.left.CompareAndSwap(0, own.Record.Map.Cluster)
	g, token := &group{own, []string{""}}, r.node.Rand()|1
	if err := r.ask(ctx, g, request{Op: opHalt, Token: token}); err != nil {
		return err
	}
	h := Weigh([]*shard.Record{g.Record}, func(*shard.Record) bool { return false })
	return r.install(ctx, g, request{Token: token, Kept: h.Slots[g.Record.Self]})
}

func (r *Repairer) install(ctx context.Context, g *group, req request) (err error) {
	for req.Op = opInstall; err == nil && g.Record != nil && g.Record.Halted == req.Token; {
		err = r.ask(ctx, g, req)
	}
	if err == nil && g.Record != nil && (req.Map == nil || g.Record.Map.Epoch < req.Map.Epoch) {
		return refusef("another SHARD REPAIR has taken over")
	}
	return err
}

// fence suspends the groups that an earlier repair has replaced, and that have not noticed it.
func (r *Repairer) fence(ctx context.Context, groups []*group, m *shard.Map) error {
	for _, g := range groups {
		if g.Record.SupersededBy(m) {
			if err := r.ask(ctx, g, request{Op: opSupersede, Map: m}); err != nil {
				return refusef("shard %d was replaced, but still runs as %s: stop all its nodes", g.Record.Self, g)
			}
		}
	}
	return nil
}

// survey discovers the groups at the given addresses and, transitively, at every address that they know. The local
// group comes first.
func (r *Repairer) survey(ctx context.Context, given []string) (groups []*group, _ error) {
	own, err := r.standing()
	if err != nil {
		return nil, err
	}
	if own.restored() && own.Record.Self == shard.Home { // its map may be missing shards, so wait for them to connect
		if !await.Receive(ctx, r.listened) {
			return nil, ctx.Err()
		}
	}
	asked := map[string]bool{}
	for next := append([]string{""}, given...); len(next) > 0; {
		next = slices.DeleteFunc(next, func(addr string) (seen bool) {
			seen, asked[addr] = asked[addr], true
			return seen
		})
		round := next
		replies, errs := r.lookAll(ctx, round, request{Op: opLook})
		next = nil
		for i, reply := range replies {
			if errs[i] != nil && (round[i] == "" || slices.Contains(given, round[i])) {
				return nil, refusef("no shard of this cluster answers at %s, which must be a Raft address: %v",
					round[i], errs[i])
			} else if errs[i] != nil {
				continue
			}
			groups = merge(groups, reply.Standing, round[i])
			next = slices.Concat(next, reply.Callers, reply.Peers)
			for _, entry := range reply.Record.Map.Shards {
				next = append(next, entry.Peers...)
			}
		}
	}
	return groups, ctx.Err()
}

// merge adds one node's answer to groups. A group's nodes may lag each other, so the highest map epoch wins.
func merge(groups []*group, s Standing, via string) []*group {
	i := slices.IndexFunc(groups, func(g *group) bool { return g.Group == s.Group })
	if i < 0 {
		return append(groups, &group{s, []string{via}})
	}
	groups[i].via = append(groups[i].via, via)
	if s.Record.Map.Epoch > groups[i].Record.Map.Epoch {
		groups[i].Standing = s
	}
	return groups
}

func (r *Repairer) lookAll(ctx context.Context, addrs []string, req request) ([]reply, []error) {
	replies := make([]reply, len(addrs))
	errs := make([]error, len(addrs))
	var looks sync.WaitGroup
	room := make(chan struct{}, looksMax)
	for i, addr := range addrs {
		room <- struct{}{}
		looks.Go(func() {
			replies[i], errs[i] = r.call(ctx, addr, req, lookTimeout)
			if errs[i] == nil && replies[i].Record == nil {
				errs[i] = shard.ErrOff
			}
			<-room
		})
	}
	looks.Wait()
	return replies, errs
}

// ask tries a request on each of a group's nodes until one answers, and then updates the group's standing.
func (r *Repairer) ask(ctx context.Context, g *group, req request) (err error) {
	req.Group = g.Group
	for i, addr := range g.via {
		var answer reply
		if answer, err = r.call(ctx, addr, req, stepTimeout); err == nil {
			g.Standing = answer.Standing
			g.via[0], g.via[i] = addr, g.via[0]
			return nil
		}
		if errors.As(err, new(shard.Refusal)) {
			return err
		}
	}
	return refusef("shard %d (%s) is down: %v. Send SHARD REPAIR again when it has a leader", g.Record.Self, g, err)
}

func (r *Repairer) call(ctx context.Context, addr string, req request, timeout time.Duration) (answer reply, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if addr == "" {
		return r.serve(ctx, req)
	}
	body, _ := json.Marshal(req) // cannot fail: a request has only plain fields
	body, err := r.node.CallAt(ctx, addr, link.RepairService, body)
	if err != nil {
		return answer, err
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return answer, fmt.Errorf("reply of %s: %w", addr, err)
	}
	return answer, nil
}

func standings(groups []*group) (all []Standing) {
	for _, g := range groups {
		all = append(all, g.Standing)
	}
	return all
}
