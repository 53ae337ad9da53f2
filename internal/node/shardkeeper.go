package node

import (
	"context"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/admin"
	"redoubt/internal/shard/keeper"
	"redoubt/internal/shard/link"
)

func (s *shardNode) DoHere(req *fsm.Request) error { return s.requests.DoHere(req) }

func (s *shardNode) Peek(req *fsm.Request) bool {
	done, err := s.state.TryRead(req, 0)
	return done && err == nil
}

// keeperPeers adapts link.Cluster for the keeper.
type keeperPeers struct {
	ctx    context.Context
	shards link.Cluster
}

func (p keeperPeers) Call(to shard.ID, request []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.shards.Call(ctx, to, keeper.Service, request)
}

func (p keeperPeers) record(of shard.ID, timeout time.Duration) (*shard.Record, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.shards.Submit(ctx, of, nil)
}

func (p keeperPeers) spread() resp.Reply { return admin.Spread(p.ctx, p.shards, resp.OK) }

func (n *Node) newShardKeeper() *keeper.Keeper {
	peers := keeperPeers{n.life.ctx, n.Shards()}
	return &keeper.Keeper{Config: keeper.Config{
		Node:    n.shard,
		Peers:   peers,
		Record:  peers.record,
		Spread:  peers.spread,
		Timeout: n.cfg.RequestTimeout,
		Logger:  n.cfg.Logger.Named("shard"),
	}}
}

// startShardKeeper lets the keeper answer other shards, and returns its tasks.
func (n *Node) startShardKeeper() []task {
	k := n.keeper
	n.link.Handle(keeper.Service, func(_ context.Context, _ shard.ID, request []byte) ([]byte, error) {
		return k.Serve(request)
	})
	n.link.Handle(admin.LibrariesService, func(context.Context, shard.ID, []byte) ([]byte, error) {
		return nil, k.FetchLibraries()
	})
	return []task{func(context.Context) { k.Run() }, func(context.Context) { k.Sweep() }}
}
