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

// View implements Cluster.
func (Off) View() *shard.View { return nil }

// Changed implements Cluster.
func (Off) Changed() <-chan struct{} { return nil }

// IsDownFor implements Cluster.
func (Off) IsDownFor(shard.ID, time.Duration) bool { return false }

// Joining implements Cluster.
func (Off) Joining() bool { return false }

// Submit implements Cluster.
func (Off) Submit(context.Context, shard.ID, shard.Step) (*shard.Record, error) {
	return nil, shard.ErrOff
}

// Ask implements Cluster.
func (Off) Ask(context.Context, shard.ID, shard.Query) (*shard.Page, error) { return nil, shard.ErrOff }

// Enable implements Cluster.
func (Off) Enable(context.Context, *slots.Placement) error {
	return shard.Refusal("ERR sharding is not available in a node that a program embeds")
}

// Handle implements Cluster.
func (Off) Handle(string, Handler) {}

// Call implements Cluster.
func (Off) Call(context.Context, shard.ID, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// ConnectAt implements Cluster.
func (Off) ConnectAt(context.Context, shard.ID, string, []byte) (net.Conn, error) {
	return nil, shard.ErrOff
}

// Connect implements Cluster.
func (Off) Connect(context.Context, shard.ID, []byte) (net.Conn, error) {
	return nil, shard.ErrOff
}

// AcceptProxied implements Cluster.
func (Off) AcceptProxied(func(shard.ID, []byte, net.Conn) error) {}

// CallAt implements Cluster.
func (Off) CallAt(context.Context, string, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// CallHere implements Cluster.
func (Off) CallHere(context.Context, string, []byte) ([]byte, error) { return nil, shard.ErrOff }

// Group implements Cluster.
func (Off) Group() uint64 { return 0 }

// SetCommands implements Cluster.
func (Off) SetCommands(func() uint64) {}

// Stalled implements Cluster.
func (Off) Stalled() map[shard.ID]string { return nil }
