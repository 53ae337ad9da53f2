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

// The keeper (package keeper) makes ONCE sessions, function libraries and scripts behave as if all shards were one
// server, by fetching what a request needs from other shards. This file connects it to the node and to those shards.

// DoHere implements keeper.Node. It executes a request without passing it through the keeper again.
func (s *shardNode) DoHere(req *fsm.Request) error { return s.requests.DoHere(req) }

// Peek implements keeper.Node. It reads the applied state, which may be stale, and returns false rather than wait.
func (s *shardNode) Peek(req *fsm.Request) bool {
	done, err := s.state.TryRead(req, 0)
	return done && err == nil
}

// keeperPeers adapts link.Cluster for the keeper.
type keeperPeers struct {
	ctx    context.Context
	shards link.Cluster
}

// Call sends a request to the keeper of another shard.
func (p keeperPeers) Call(to shard.ID, request []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.shards.Call(ctx, to, keeper.Service, request)
}

// readRecord returns the current record of a shard.
func (p keeperPeers) readRecord(of shard.ID, timeout time.Duration) (*shard.Record, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.shards.Submit(ctx, of, nil) // without a step, Submit only reads
}

// spreadLibraries has all other shards fetch the home shard's function libraries, and waits for them.
func (p keeperPeers) spreadLibraries() resp.Reply { return admin.Spread(p.ctx, p.shards, resp.OK) }

func (n *Node) newShardKeeper() *keeper.Keeper {
	peers := keeperPeers{n.life.ctx, n.Shards()}
	return &keeper.Keeper{Config: keeper.Config{
		Node:    n.shard,
		Peers:   peers,
		Record:  peers.readRecord,
		Spread:  peers.spreadLibraries,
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
