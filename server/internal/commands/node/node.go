// Package node implements the commands that describe, administer or stop the node.
package node

import (
	"context"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/saving"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/syntax"
)

// Engine is the part of the node that the handlers use.
type Engine interface {
	Raft(ctx context.Context, args [][]byte) resp.Reply
	TimeOfDay() time.Time
}

// Family holds the handlers' dependencies.
type Family struct {
	Engine   Engine
	Features *emulation.Features
	Table    *command.Table
	Stop     func()        // stops the process; may be nil
	Files    *saving.Saver // nil unless the node runs as redis-server
	Log      *zap.Logger

	callers sync.Map // references their sockets, so that the garbage collector does not close them
}

// Register registers the family's commands.
func Register[C commands.Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) commands.Client { return c })
	r.Add("TIME", f.serverTime, commands.Plain)
	r.Add("LOLWUT", f.lolwut, commands.Plain)
	r.Add("MODULE LIST", f.moduleList, commands.Plain)
	r.Add("PFSELFTEST", selfTest, commands.Slow)
	r.Add("DEBUG", debug, commands.AboutNode|commands.Slow)
	// A real Sentinel has SHUTDOWN too, but here it would stop the whole node.
	r.Add("SHUTDOWN", f.shutdown, commands.AboutNode|commands.Slow)

	r.Mark("COMMAND", commands.AlsoOnSentinel)
	r.Add("COMMAND", f.describeCommands, commands.Plain)
	r.AddRest("COMMAND", f.describeCommands, commands.Plain)

	r.Add("RAFT ARCHIVE", f.raft, commands.Slow|commands.AboutNode)
	r.Add("RAFT LOG", f.raft, commands.Slow|commands.AboutNode)
	r.Add("RAFT SNAPSHOT", f.raft, commands.Slow|commands.AboutNode)
	r.Add("RAFT VERIFY", f.raft, commands.Slow|commands.AboutNode)
	r.Add("RAFT NODES", f.raft, commands.Slow|commands.AboutNode|commands.ShowsNode)
	r.Add("RAFT SHARD", f.raft, commands.Slow|commands.AboutNode|commands.ShowsNode)
	r.Add("RAFT STATUS", f.raft, commands.Slow|commands.AboutNode|commands.ShowsNode)
	r.AddRest("RAFT", f.raft, commands.Slow)
}

var errNoShutdown = resp.NewError("ERR No shutdown in progress.")

func (f *Family) describeCommands(_ commands.Client, args [][]byte) resp.Reply {
	return f.Table.CommandReply(args)
}

func (f *Family) moduleList(commands.Client, [][]byte) resp.Reply { return f.Features.ModuleList() }

func (f *Family) serverTime(_ commands.Client, _ [][]byte) resp.Reply {
	us := f.Engine.TimeOfDay().UnixMicro()
	return resp.BulkArray([]string{strconv.FormatInt(us/1e6, 10), strconv.FormatInt(us%1e6, 10)})
}

// fort is what LOLWUT draws: a redoubt, seen from above.
const fort = `
           /\
     _____/  \_____
     \    ____    /
      \  |    |  /
     < |  | /\ |  | >
      /  |_||_|  \
     /____    ____\
          \  /
           \/

`

// lolwut ignores all options except VERSION, which has to be a number.
func (f *Family) lolwut(_ commands.Client, args [][]byte) resp.Reply {
	if len(args) > 2 && syntax.Is(args[1], "VERSION") {
		if _, ok := fsm.ParseInt(args[2]); !ok {
			return syntax.ErrNotInteger
		}
	}
	return resp.NewVerbatim("txt", fort+"Redis ver. "+f.Features.RedisVersion()+"\n")
}

// shutdown stops the process and does not answer. SAVE and NOSAVE only concern Redis's files.
func (f *Family) shutdown(c commands.Client, args [][]byte) resp.Reply {
	var save, nosave, abort, now, force bool
	for _, arg := range args[1:] {
		switch {
		case syntax.Is(arg, "NOSAVE"):
			nosave = true
		case syntax.Is(arg, "SAVE"):
			save = true
		case syntax.Is(arg, "NOW"):
			now = true
		case syntax.Is(arg, "FORCE"):
			force = true
		case syntax.Is(arg, "ABORT"):
			abort = true
		default:
			return syntax.ErrSyntax
		}
	}
	if abort && (save || nosave || now || force) || save && nosave {
		return syntax.ErrSyntax
	}
	if abort {
		return errNoShutdown
	}
	if f.Files != nil {
		if !f.saveFirst(c, save, nosave) && !force {
			f.Files.Choose(saving.AsConfigured)
			return errShutdown
		}
		// Once the caller is disconnected, scripts copy the files or start Redis. That must wait for the last save.
		f.callers.Store(c.Conn().KeepOpen(), nil)
	}
	c.Dismiss()
	f.Log.Info("a client asks this node to shut down",
		zap.Stringer("client", c.Conn().RemoteAddr()))
	if f.Stop != nil {
		go f.Stop()
	}
	return resp.Reply{}
}

var errShutdown = resp.NewError("ERR Errors trying to SHUTDOWN. Check logs.")

// saveFirst saves while a failure can still cancel the shutdown.
func (f *Family) saveFirst(c commands.Client, save, nosave bool) (ok bool) {
	defer c.BeginWait()()
	choice := saving.AsConfigured
	if save {
		choice = saving.MustSave
	} else if nosave {
		choice = saving.NoSave
	}
	return f.Files.Shutdown(choice) == nil
}

func (f *Family) raft(c commands.Client, args [][]byte) resp.Reply {
	defer c.BeginWait()()
	return f.Engine.Raft(c.Context(), args)
}
