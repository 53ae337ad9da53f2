// Package keeper gives all shards the sessions, libraries and scripts of one Redis.
//
// It works at the node that executes a request, so it serves all kinds of clients alike, also in transactions.
//
//	keeper.go      what happens around a request, and at intervals
//	remote.go      executes internal calls at any shard
//	sessions.go    tickets for ONCE, and the sweep of copies whose sessions have ended
//	libraries.go   copies the libraries of the home
//	scripts.go     fetches a missing script from any shard that has it
//
// The package starts no goroutine and waits only in what its Config has, so a simulation can step it.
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
	// interval is the delay between two rounds of the work that no request waits for.
	interval = time.Second
	// retryInterval is the delay before a call to the home is repeated.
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

// Config is what a Keeper works with.
type Config struct {
	Node   Node
	Peers  mover.Peers // reaches Keeper.Serve
	Record func(of shard.ID, timeout time.Duration) (*shard.Record, error)
	// Spread has all other shards call FetchLibraries. It returns UNCERTAIN if some do not.
	Spread  func() resp.Reply
	Timeout time.Duration // how long a request waits for another shard
	Logger  *zap.Logger
}

// Keeper is the part of one node. It is safe for concurrent use.
type Keeper struct {
	Config
	// trustedUntil is the time of Node.Clock until which functions run without a look at the home's libraries.
	trustedUntil atomic.Int64
	// gathered is set once a node of the home has had the other shards offer their libraries.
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

// Do executes a request, with all that it needs from other shards, or owes them.
func (k *Keeper) Do(req *fsm.Request) error {
	k.learnUnion()
	v := k.view()
	if v == nil || !v.Map.HomeCatalog || !v.Listed() {
		return k.Node.DoHere(req)
	}
	if k.librariesMayBeStale(v) && slices.ContainsFunc(req.Calls, command.CallsFunction) {
		k.compareLibraries()
	}
	if err := k.fetchScripts(v, req); err != nil {
		return err
	}
	if v.Self == shard.Home {
		return k.doAndSpread(req)
	}
	return k.doWithTickets(req)
}

// Run unites the catalog after an upgrade, and keeps the libraries up to date, until the node closes.
func (k *Keeper) Run() {
	for delay := interval; k.Node.Sleep(delay); {
		delay = interval
		switch v := k.Node.View(); {
		case v == nil || v.Suspended || !v.Listed():
		case v.HasCopies() && isUp(v, shard.Home):
			k.compareLibraries()
		case v.Self == shard.Home && k.Node.Leading() && mayUnite(v):
			if v.Map.Move != nil {
				delay = retryInterval
			} else if err := k.log(&shard.Unite{}); err != nil {
				k.Logger.Debug("the home has not taken over sessions and libraries yet", zap.Error(err))
			}
		}
	}
}

// mayUnite reports whether shard.Unite is due.
func mayUnite(v *shard.View) bool {
	return !v.Map.HomeCatalog &&
		!slices.ContainsFunc(v.Reports, func(r shard.Report) bool { return r.Version < gate.HomeCatalog })
}

// learnUnion fetches the map if the home may have logged shard.Unite. Sessions that were opened since exist only there.
func (k *Keeper) learnUnion() {
	v := k.view()
	if v == nil || v.Self == shard.Home || !mayUnite(v) {
		return
	}
	if home, err := k.Record(shard.Home, k.timeoutFor(v, shard.Home)); err == nil && home.Map.HomeCatalog {
		_ = k.log(&shard.Learn{Map: &home.Map}) // the request meets the same error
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

func isUp(v *shard.View, id shard.ID) bool {
	r := v.Report(id)
	return r != nil && r.Up
}

// timeoutFor returns the timeout of a call without which a request can do.
func (k *Keeper) timeoutFor(v *shard.View, id shard.ID) time.Duration {
	if isUp(v, id) {
		return k.Timeout / 2
	}
	return downTimeout
}
