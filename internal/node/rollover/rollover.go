// Package rollover completes cluster secret rotations and the switch from plaintext to TLS. A node keeps accepting the
// old secret, or plaintext, until it has confirmed that every other node has switched. Each node decides locally and
// nothing is logged, so rollovers work at every cluster version.
package rollover

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/protection"
	"redoubt/internal/system/await"
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

const (
	interval      = time.Second
	reviewTimeout = 5 * time.Second
)

// Node is another member of the cluster, or of one of its shards.
type Node struct {
	ClusterID, ID uint64
	Addr          string
}

// Keeper persists a node's Record and completes its rollovers.
type Keeper struct {
	Transport *transport.TCP
	Secrets   *wire.Secrets
	// StoresSecrets is set if the secrets roll over.
	StoresSecrets bool
	File          string
	// Others returns all other nodes, or false while some of them may be unknown.
	Others func() ([]Node, bool)
	Logger *zap.Logger

	stored  *Record // nil before the first write
	failing bool    // the last write has failed
	awaited atomic.Value
}

// Awaited returns what a rollover waits for, or "" if none is in progress. Any goroutine may call it.
func (k *Keeper) Awaited() string {
	awaited, _ := k.awaited.Load().(string)
	return awaited
}

// Run polls the other nodes during a rollover, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	defer k.store()
	for ctx.Err() == nil {
		k.store()
		awaited := strings.Join(k.advance(ctx), "; ")
		k.store()
		if awaited != "" && awaited != k.Awaited() && ctx.Err() == nil {
			k.report(awaited)
		}
		k.awaited.Store(awaited)
		await.Sleep(ctx, interval)
	}
}

// report logs what the node accepts while it waits.
func (k *Keeper) report(awaited string) {
	if len(k.Secrets.Used()) > 1 {
		k.Logger.Info("this node still accepts the former cluster secret", zap.String("awaits", awaited))
	}
	if k.beginsTLS() {
		k.Logger.Info("this node will require TLS once it has seen all nodes use it", zap.String("awaits", awaited))
	}
}

func (k *Keeper) beginsTLS() bool {
	return k.Transport.TLSMode() == transport.TLSAuto && !k.Transport.RequiresTLS()
}

func (k *Keeper) store() {
	now := Record{TLSSettled: k.Transport.TLSMode() == transport.TLSAuto && k.Transport.RequiresTLS()}
	if k.StoresSecrets {
		now.Secrets = k.Secrets.Used()
	}
	if k.stored != nil && k.stored.equal(now) {
		return
	}
	err := now.write(k.File)
	if err == nil {
		k.stored = &now
	} else if !k.failing {
		k.Logger.Warn("the state of the rollover was not stored", zap.Error(err))
	}
	k.failing = err != nil
}

// advance finishes the rollovers that all nodes have completed, and returns what the remaining ones are waiting for.
func (k *Keeper) advance(ctx context.Context) (awaited []string) {
	used := k.Secrets.Used()
	changesSecret := len(used) > 1
	beginsTLS := k.beginsTLS()
	if !changesSecret && !beginsTLS {
		return nil
	}
	nodes, known := k.Others()
	if !known {
		return []string{"the current list of nodes"}
	}
	reviews := k.review(ctx, nodes)
	var lackSecret, lackTLS []string
	for i, review := range reviews {
		if changesSecret && !review.SameSecret {
			lackSecret = append(lackSecret, nodes[i].Addr)
		}
		if beginsTLS && !review.KeepsTLS {
			lackTLS = append(lackTLS, nodes[i].Addr)
		}
	}
	if lackSecret != nil {
		awaited = append(awaited, "the same cluster secret at "+strings.Join(lackSecret, ", "))
	} else if changesSecret {
		k.forget(used, reviews)
	}
	if lackTLS != nil {
		awaited = append(awaited, "TLS at "+strings.Join(lackTLS, ", "))
	} else if beginsTLS {
		k.Transport.SettleTLS()
		k.Transport.CloseOutdated(reviews)
		k.Logger.Info("all nodes use TLS: this node now requires it")
	}
	return awaited
}

func (k *Keeper) forget(used []string, reviews []protection.Review) {
	forgotten := k.Secrets.Forget(used)
	if forgotten {
		k.Transport.CloseOutdated(reviews)
		k.Logger.Info("all nodes have changed their cluster secret: this node has forgotten the former one")
	}
}

// review fetches each node's rollover status. An unresponsive node yields the zero value, which blocks the rollover.
func (k *Keeper) review(ctx context.Context, nodes []Node) []protection.Review {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	reviews := make([]protection.Review, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() { reviews[i], _ = k.Transport.Review(ctx, n.ClusterID, n.ID, n.Addr) })
	}
	asking.Wait()
	return reviews
}
