package link

import (
	"context"
	"errors"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

const (
	echoService   = "echo"
	probeInterval = 5 * time.Second // also the timeout of a probe
	probeBytes    = 2 << 10         // more than an Ethernet frame holds
	probeFailures = 3               // in a row, which outlasts an election or a restart
)

// probe tests the path of requests until the peer is stopped. A watch proves only that small records arrive from there.
func (l *Link) probe(p *peer) {
	for range await.Every(p.ctx, probeInterval) {
		ctx, cancel := context.WithTimeout(p.ctx, probeInterval)
		_, err := l.Call(ctx, p.Shard, echoService, make([]byte, probeBytes))
		cancel()
		answered := err == nil || errors.As(err, new(shard.Refusal)) // earlier releases lack the service
		if c, _ := p.current(); answered || c == nil {
			p.failedProbes.Store(0)
		} else {
			p.failedProbes.Add(1)
		}
	}
}

// Stalled is part of Cluster.
func (l *Link) Stalled() map[shard.ID]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	stalled := map[shard.ID]string{}
	for id, p := range l.peers {
		if c, _ := p.current(); c != nil && p.failedProbes.Load() >= probeFailures {
			stalled[id] = c.addr
		}
	}
	return stalled
}
