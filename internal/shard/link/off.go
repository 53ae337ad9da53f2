package link

import (
	"context"
	"net"
	"time"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// Off is the Cluster of a node that can never be a shard.
type Off struct{}

// View is part of Cluster.
func (Off) View() *shard.View { return nil }

// Changed is part of Cluster.
func (Off) Changed() <-chan struct{} { return nil }

// IsDownFor is part of Cluster.
func (Off) IsDownFor(shard.ID, time.Duration) bool { return false }

// Joining is part of Cluster.
func (Off) Joining() bool { return false }

// Submit is part of Cluster.
func (Off) Submit(context.Context, shard.ID, shard.Step) (*shard.Record, error) {
	return nil, shard.ErrOff
}

// Ask is part of Cluster.
func (Off) Ask(context.Context, shard.ID, shard.Query) (*shard.Page, error) { return nil, shard.ErrOff }

// Enable is part of Cluster.
func (Off) Enable(context.Context, *slots.Placement) error {
	return shard.Refusal("ERR sharding is not available in a node that a program embeds")
}

// Handle is part of Cluster.
func (Off) Handle(string, Handler) {}

// Call is part of Cluster.
func (Off) Call(context.Context, shard.ID, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// ConnectAt is part of Cluster.
func (Off) ConnectAt(context.Context, shard.ID, string, []byte) (net.Conn, error) {
	return nil, shard.ErrOff
}

// Connect is part of Cluster.
func (Off) Connect(context.Context, shard.ID, []byte) (net.Conn, error) {
	return nil, shard.ErrOff
}

// AcceptProxied is part of Cluster.
func (Off) AcceptProxied(func(shard.ID, []byte, net.Conn) error) {}

// CallAt is part of Cluster.
func (Off) CallAt(context.Context, string, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// CallHere is part of Cluster.
func (Off) CallHere(context.Context, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// Group is part of Cluster.
func (Off) Group() uint64 { return 0 }

// SetCommands is part of Cluster.
func (Off) SetCommands(func() uint64) {}

// Stalled is part of Cluster.
func (Off) Stalled() map[shard.ID]string { return nil }
