// Package snapshots implements SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE. They take a Raft snapshot, one at a time,
// unless the node runs as redis-server and writes Redis's files.
package snapshots

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/saving"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/syntax"
)

// Engine is the part of the node that the handlers use.
type Engine interface {
	Snapshot(ctx context.Context) error
	Status() nodeinfo.Status
}

// Family holds the handlers' dependencies.
type Family struct {
	Ctx     context.Context // done when the server closes
	Engine  Engine
	Log     *zap.Logger
	Started time.Time     // when the server started
	Files   *saving.Saver // nil unless the node runs as redis-server

	running atomic.Bool
}

// Register registers the family's commands.
func Register[C commands.Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) commands.Client { return c })
	r.Add("SAVE", f.save, commands.AboutNode|commands.Slow)
	r.Add("BGSAVE", f.backgroundSave, commands.AboutNode)
	r.Add("BGREWRITEAOF", f.rewriteLog, commands.AboutNode)
	r.Add("LASTSAVE", f.showLastSave, commands.AboutNode)
}

var (
	errSaving    = resp.NewError("ERR Background save already in progress")
	errRewriting = resp.NewError("ERR Background append only file rewriting already in progress")
)

// run takes a snapshot. The caller has set running.
func (f *Family) run(ctx context.Context) error {
	defer f.running.Store(false)
	return f.Engine.Snapshot(ctx)
}

// start takes a snapshot in the background. It returns false if one is already being taken.
func (f *Family) start(reason saving.Reason) bool {
	if f.Files != nil {
		return f.Files.Begin(reason)
	}
	if !f.running.CompareAndSwap(false, true) {
		return false
	}
	go func() {
		if err := f.run(f.Ctx); err != nil && f.Ctx.Err() == nil {
			f.Log.Error("a snapshot requested by a client has failed", zap.Error(err))
		}
	}()
	return true
}

// Running reports whether a snapshot that a client has asked for is being taken.
func (f *Family) Running() bool { return f.running.Load() }

// LastSave returns the Unix time of the last snapshot. As in Redis, the start of the server counts as one.
func (f *Family) LastSave(status *nodeinfo.Status) int64 {
	if f.Files != nil {
		return f.Files.Status().LastSave.Unix()
	}
	return cmp.Or(status.LastSave, f.Started.Unix())
}

func (f *Family) showLastSave(_ commands.Client, _ [][]byte) resp.Reply {
	return resp.NewInt(f.LastSave(new(f.Engine.Status())))
}

func (f *Family) save(c commands.Client, _ [][]byte) resp.Reply {
	defer c.BeginWait()()
	if f.Files != nil {
		if err := f.Files.Save(c.Context()); err != nil {
			return syntax.Errorf("Redis's files were not saved: %v", err)
		}
		return resp.OK
	}
	if !f.running.CompareAndSwap(false, true) {
		return errSaving
	}
	if err := f.run(c.Context()); err != nil {
		return c.ErrorReply(err)
	}
	return resp.OK
}

func (f *Family) backgroundSave(c commands.Client, args [][]byte) resp.Reply {
	if len(args) > 2 || len(args) == 2 && !syntax.Is(args[1], "SCHEDULE") {
		return syntax.ErrSyntax
	}
	switch {
	case !f.start(saving.BackgroundSave):
		return errSaving
	case c.InExec():
		return resp.NewSimple("Background saving scheduled")
	}
	return resp.NewSimple("Background saving started")
}

// rewriteLog implements BGREWRITEAOF. After a snapshot, the earlier log can be truncated.
func (f *Family) rewriteLog(c commands.Client, _ [][]byte) resp.Reply {
	switch {
	case !f.start(saving.Rewrite):
		return errRewriting
	case c.InExec():
		return resp.NewSimple("Background append only file rewriting scheduled")
	}
	return resp.NewSimple("Background append only file rewriting started")
}
