// Package wait implements WAIT and WAITAOF.
package wait

import (
	"context"
	"errors"
	"math"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	// BeginInterruptibleWait is BeginWait for a wait that CLIENT UNBLOCK can end by calling unblock.
	BeginInterruptibleWait(unblock func(reply resp.Reply) bool) (end func())
}

// Family holds the handlers' dependencies.
type Family struct {
	// WaitReplicas waits until n other nodes have persisted every acknowledged write, and returns how many have.
	WaitReplicas func(ctx context.Context, n int) (int, error)
	// Synced returns a function that reports whether this node has persisted all writes that it acknowledged before
	// Synced was called.
	Synced func() func() bool
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("WAIT", f.wait, commands.Slow|commands.Routed)
	r.Add("WAITAOF", f.waitAOF, commands.Slow|commands.Routed)
}

var errNegative = resp.NewError("ERR value is out of range, must be positive")

// wait implements WAIT numreplicas timeout.
func (f *Family) wait(c Client, args [][]byte) resp.Reply {
	n, ok := fsm.ParseInt(args[1])
	if !ok {
		return syntax.ErrNotInteger
	}
	return f.awaitReplicas(c, n, args[2])
}

// waitAOF implements WAITAOF numlocal numreplicas timeout.
func (f *Family) waitAOF(c Client, args [][]byte) resp.Reply {
	local, localOK := fsm.ParseInt(args[1])
	n, ok := fsm.ParseInt(args[2])
	switch {
	case !localOK:
		return syntax.ErrNotInteger
	case local < 0 || local > 1:
		return syntax.ErrNotZeroOrOne
	case !ok:
		return syntax.ErrNotInteger
	case n < 0:
		return errNegative
	}
	synced := f.Synced()
	others := f.awaitReplicas(c, n, args[3])
	if others.IsError() {
		return others
	}
	return resp.ArrayOf(resp.NewInt(int64(syntax.OneIf(synced()))), others)
}

// unblocked is the cause of a context that CLIENT UNBLOCK has cancelled.
type unblocked struct{ reply resp.Reply }

func (unblocked) Error() string { return "unblocked by another client" }

// awaitReplicas waits until n other nodes have all acknowledged writes on disk, and returns how many nodes have them.
// The timeout is in milliseconds, and 0 means none. CLIENT UNBLOCK and a disconnect also end the wait.
func (f *Family) awaitReplicas(c Client, n int64, timeoutArg []byte) resp.Reply {
	timeout, refusal := commands.ParseTimeout(timeoutArg)
	if refusal.IsError() {
		return refusal
	}
	if c.InExec() {
		timeout = time.Millisecond // a transaction does not wait
	}
	ctx, cancel := context.WithCancelCause(c.Context())
	defer cancel(nil)
	if timeout > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, timeout)
		defer stop()
	}
	parking := connection.NewParking(c.Context(), c.Conn())
	woken := make(chan struct{})
	go func() {
		defer close(woken)
		if parking.Park(time.Time{}) == connection.ClientGone {
			cancel(nil)
		}
	}()
	end := c.BeginInterruptibleWait(func(reply resp.Reply) bool {
		cancel(unblocked{reply})
		return true
	})
	have, err := f.WaitReplicas(ctx, int(max(0, min(n, math.MaxInt32))))
	failed := err != nil && ctx.Err() == nil
	end()
	parking.Wake()
	<-woken
	switch u := (unblocked{}); {
	case errors.As(context.Cause(ctx), &u) && u.reply.IsError():
		return u.reply
	case failed:
		return c.ErrorReply(err)
	}
	return resp.NewInt(int64(have))
}
