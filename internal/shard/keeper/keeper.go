// Package keeper makes sessions, function libraries and scripts behave as if all shards were a single server.
//
// It runs on the node that executes a request, so it covers every kind of client, including transactions.
//
//	keeper.go     hooks around a request, and periodic work
//	remote.go     executes internal commands on any shard
//	sessions.go   obtains tickets for ONCE, and deletes ended sessions
//	libraries.go  copies the home shard's function libraries
//	scripts.go    fetches a missing script from any shard that has it
//
// The package starts no goroutines and blocks only in its Config's functions, so a simulation can drive it
// deterministically.
package keeper

import (
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/mover"
)

const (
	// interval is the period of the background work.
	interval = time.Second
	// retryInterval is the delay before a call to the home shard is repeated.
	retryInterval = 50 * time.Millisecond
	// downTimeout bounds a call to a shard that seems to be down.
	downTimeout = 250 * time.Millisecond
)

// Node is the part of a node that this package uses.
type Node interface {
	mover.Node
	// DoHere executes a request without the Keeper.
	DoHere(req *fsm.Request) error
	// Peek executes reads on the state that the node has applied, and reports whether it could without waiting.
	Peek(req *fsm.Request) bool
}

// Config holds a Keeper's dependencies.
type Config struct {
	Node   Node
	Peers  mover.Peers // reaches Keeper.Serve
	Record func(of shard.ID, timeout time.Duration) (*shard.Record, error)
	// Spread makes all other shards call FetchLibraries. It returns UNCERTAIN if any of them fails to.
	Spread  func() resp.Reply
	Timeout time.Duration // how long a request waits for another shard
	Logger  *zap.Logger
}

// Keeper coordinates one node's requests with the other shards. It is safe for concurrent use.
type Keeper struct {
	Config
	// trustedUntil is the Node.Clock time until which functions may run without checking the home shard's libraries.
	trustedUntil atomic.Int64
	// gathered is set once this node, on the home shard, has asked the other shards to offer their libraries.
	gathered atomic.Bool
}

// view returns nil unless there are other shards to deal with.
func (k *Keeper) view() *shard.View {
	v := k.Node.View()
	if v == nil || len(v.Map.Shards) < 2 || v.Suspended {
		return nil
	}
	return v
}

// Concerns reports whether a request has to go through Do. It does not block.
func (k *Keeper) Concerns(req *fsm.Request) bool {
	v := k.view()
	if v == nil {
		return false
	}
	var stored []byte
	for _, c := range req.Calls {
		once := command.IsOnce(c)
		switch {
		case once && v.Self != shard.Home, command.ChangesLibraries(c):
			return true
		case !once && !c.Script, !v.Map.HomeCatalog:
		case command.CallsFunction(c) && k.librariesMayBeStale(v):
			return true
		case !req.Clustered:
			if digest := command.SoughtScript(c); digest != nil && !slices.Equal(digest, stored) {
				if !k.hasScript(digest) {
					return true
				}
				stored = digest
			}
		}
	}
	return false
}

// Do executes a request, first fetching what it needs from other shards and afterwards propagating library changes.
func (k *Keeper) Do(req *fsm.Request) error {
	k.learnUnion()
	v := k.view()
	if v == nil || !v.Map.HomeCatalog || !v.Listed() {
		return k.Node.DoHere(req)
	}
	if k.librariesMayBeStale(v) && slices.ContainsFunc(req.Calls, command.CallsFunction) {
		k.compareLibraries()
	}
	k.fetchScripts(v, req)
	if v.Self == shard.Home {
		return k.doAndSpread(req)
	}
	return k.doWithTickets(req)
}

// refuse rejects the units of a request that contain a matching call. The other units are still executed.
func refuse(req *fsm.Request, refusal resp.Reply, matches func(fsm.Call) bool) {
	earlier := req.Refuses
	req.Refuses = func(c *fsm.Call) resp.Reply {
		switch {
		case matches(*c):
			return refusal
		case earlier != nil:
			return earlier(c)
		}
		return resp.Reply{}
	}
}

// Run unites the catalog after an upgrade, and keeps the libraries up to date, until the node closes.
func (k *Keeper) Run() {
	for delay := interval; k.Node.Sleep(delay); {
		delay = interval
		switch v := k.Node.View(); {
		case v == nil || v.Suspended || !v.Listed():
		case v.HasCopies() && v.IsUp(shard.Home):
			k.compareLibraries()
		case v.Self == shard.Home && k.Node.Leading() && mayUnite(v):
			if v.Map.Move != nil {
				delay = retryInterval
			} else if err := k.log(&shard.Unite{}); err != nil {
				k.Logger.Debug("the home shard has not taken over sessions and libraries yet", zap.Error(err))
			}
		}
	}
}

// mayUnite reports whether shard.Unite is due.
func mayUnite(v *shard.View) bool {
	return !v.Map.HomeCatalog &&
		!slices.ContainsFunc(v.Reports, func(r shard.Report) bool { return r.Version < gate.HomeCatalog })
}

// learnUnion fetches the map if the home shard may have logged shard.Unite, because sessions opened since then exist
// only there.
func (k *Keeper) learnUnion() {
	v := k.view()
	if v == nil || v.Self == shard.Home || !mayUnite(v) {
		return
	}
	if home, err := k.Record(shard.Home, k.timeoutFor(v, shard.Home)); err == nil && home.Map.HomeCatalog {
		_ = k.log(&shard.Learn{Map: &home.Map}) // the request will hit the same error
	}
}

// log logs and syncs a step in the node's own shard.
func (k *Keeper) log(step shard.Step) error {
	v := k.Node.View()
	if v == nil {
		return shard.ErrOff
	}
	_, err := mover.Submit(k.Node, nil, v.Self, step, k.Timeout)
	return err
}

// timeoutFor returns the timeout for a best-effort call to a shard.
func (k *Keeper) timeoutFor(v *shard.View, id shard.ID) time.Duration {
	if v.IsUp(id) {
		return k.Timeout / 2
	}
	return downTimeout
}
