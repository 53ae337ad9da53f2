package keeper

import (
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

const (
	// sessionsAtOnce bounds the sessions of one call or step of a sweep.
	sessionsAtOnce = 256
	// restPerSession lengthens the interval between sweeps, so that a large number of sessions does not keep the leader
	// busy.
	restPerSession = 250 * time.Microsecond
)

var errHomeDown = resp.NewFailure(resp.CauseClusterDown,
	"CLUSTERDOWN The home shard, which keeps the sessions, is unavailable; nothing was executed")

// doWithTickets executes a request at a shard other than the home shard.
func (k *Keeper) doWithTickets(req *fsm.Request) error {
	claims := command.ClaimCalls(req)
	if claims == nil {
		return k.Node.DoHere(req)
	}
	if err := k.Node.Barrier(); err != nil { // the tickets of a node that lags would be too old
		return err
	}
	asked, replies, ok := k.claim(claims)
	if !ok {
		refuse(req, errHomeDown, dependsOnOnce(req.Calls))
		return k.Node.DoHere(req)
	}
	calls := req.Calls
	req.Calls = command.WithTickets(calls, asked, replies)
	err := k.Node.DoHere(req)
	if !errors.Is(err, nodeinfo.ErrUncertain) { // otherwise the Raft group may still use the request
		req.Calls = calls
	}
	return err
}

// dependsOnOnce returns a function that matches the first ONCE and the writes after it, which may depend on it as a
// queued job depends on its data.
func dependsOnOnce(calls []fsm.Call) func(fsm.Call) bool {
	dependent := map[*[]byte]bool{} // by the address of the first argument
	for _, c := range calls[slices.IndexFunc(calls, command.IsOnce):] {
		dependent[&c.Args[0]] = !c.Read && !command.IsMessage(c)
	}
	return func(c fsm.Call) bool { return command.IsOnce(c) || dependent[&c.Args[0]] }
}

// claim logs claims on the home shard, retrying through an election. It leaves a quarter of the timeout for the request
// itself, so that a router gets a definite reply.
func (k *Keeper) claim(claims []fsm.Call) (asked shard.Moment, replies []resp.Reply, ok bool) {
	for end := k.Node.Clock() + k.Timeout*3/4; ; {
		asked = k.Node.View().Moment()
		replies, err := k.ask(shard.Home, end-k.Node.Clock(), nil, claims...)
		if err == nil && !slices.ContainsFunc(replies, resp.Reply.IsError) {
			return asked, replies, true
		}
		if !k.Node.Sleep(retryInterval) || k.Node.Clock() >= end {
			return asked, nil, false
		}
	}
}

// Sweep deletes the copies of sessions that the home shard no longer has, until the node closes.
func (k *Keeper) Sweep() {
	for alive := 0; k.Node.Sleep(interval + time.Duration(alive)*restPerSession); {
		v := k.view()
		if v == nil || !v.HasCopies() || !v.Listed() || !v.IsUp(shard.Home) || !k.Node.Leading() {
			continue
		}
		ended, all, err := k.endedSessions()
		alive = all - len(ended)
		if len(ended) > 0 {
			err = k.forget(ended)
		}
		if err != nil {
			k.Logger.Debug("a sweep of sessions has failed, and will be repeated", zap.Error(err))
		}
	}
}

// endedSessions returns the local session copies that the home shard no longer has. It reads the copies first, so that
// it cannot mistake a new session for an ended one.
func (k *Keeper) endedSessions() (ended []shard.SessionID, all int, err error) {
	list, err := k.here(command.SessionKeysCall())
	if err != nil {
		return nil, 0, err
	}
	for some := range slices.Chunk(list[0].Elems, sessionsAtOnce) {
		keys := make([][]byte, len(some))
		for i := range some {
			keys[i] = some[i].Bytes
		}
		call := command.SessionBirthsCall(keys)
		own, err := k.here(call)
		if err != nil {
			return nil, 0, err
		}
		home, err := k.ask(shard.Home, k.Timeout, own, call)
		if err != nil {
			return nil, 0, err
		}
		for i, born := range own[0].Elems {
			if born.Int >= 0 && born.Int != home[0].Elems[i].Int {
				ended = append(ended, shard.SessionID{Key: keys[i], Born: uint64(born.Int)})
			}
		}
	}
	return ended, len(list[0].Elems), nil
}

// forget deletes session copies. That invalidates all tickets issued before the sweep was announced, so it first gives
// their calls time to finish.
func (k *Keeper) forget(ended []shard.SessionID) error {
	if err := k.log(&shard.Sweep{}); err != nil {
		return err
	}
	if !k.Node.Sleep(2 * interval) {
		return nodeinfo.ErrClosed
	}
	for some := range slices.Chunk(ended, sessionsAtOnce) {
		if err := k.log(&shard.Sweep{Ended: some}); err != nil {
			return err
		}
	}
	return nil
}
