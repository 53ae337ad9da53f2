// Package scripts implements the SCRIPT and FUNCTION subcommands that inspect or kill running scripts. It also gives
// the script runtime its clock and logger.
package scripts

import (
	"runtime"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
	"redoubt/internal/system/memory"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	// ReadsLocally reports whether reads may be served from this node's possibly stale state.
	ReadsLocally() bool
	// SetDebugging sets whether the client's scripts are rejected with ErrNotDebugged.
	SetDebugging(on bool)
}

// Family holds the handlers' dependencies.
type Family struct {
	Peers         commands.Peers
	Table         *command.Table
	CountPrograms func(local bool) (fsm.Programs, error)
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("SCRIPT DEBUG", scriptDebug, commands.Plain)
	r.Add("SCRIPT KILL", f.kill, commands.Slow|commands.AboutAllNodes)
	r.Add("FUNCTION KILL", f.kill, commands.Slow|commands.AboutAllNodes)
	r.Add("FUNCTION STATS", f.functionStats, commands.Slow|commands.AboutAllNodes)
}

// Connect supplies scripts with their non-replicated dependencies: a clock, process memory usage and the node's logger.
func Connect(table *command.Table, now func() time.Duration, log *zap.Logger) {
	levels := map[int]func(string, ...zap.Field){
		script.LogDebug: log.Debug, script.LogVerbose: log.Debug,
		script.LogNotice: log.Info, script.LogWarning: log.Warn,
	}
	table.Scripts().SetOutside(command.Outside{
		Now:         func() int64 { return int64(now() / time.Millisecond) },
		Memory:      func() int64 { return stats.ReadMemory().Heap },
		Collect:     runtime.GC,
		Available:   memory.Available(),
		MemoryLimit: func() int64 { return debug.SetMemoryLimit(-1) },
		Log: func(level int, text string) {
			if write := levels[level]; write != nil {
				write("a script says", zap.String("text", text))
			}
		},
	})
}

// askOthers executes a call on all other nodes if the client's scripts are routed. Followers are included, because a
// script keeps running on a leader that steps down.
func (f *Family) askOthers(c Client, args [][]byte) []resp.Reply {
	if f.Peers.Shards.View() == nil || c.SpeaksCluster() {
		return nil
	}
	return append(f.Peers.Ask(c, args), f.Peers.AskShards(c, f.Peers.OtherShards(c), args)...)
}

// kill implements SCRIPT KILL and FUNCTION KILL. It tries the other nodes only if it cannot kill a local script.
func (f *Family) kill(c Client, args [][]byte) resp.Reply {
	reply := f.Table.Scripts().Kill(syntax.Is(args[0], "SCRIPT"))
	if !reply.IsError() {
		return reply
	}
	for _, answer := range f.askOthers(c, args) {
		switch code := stats.ErrorCode(answer.Text); {
		case answer.Kind == resp.OK.Kind:
			return resp.OK
		case code == "UNKILLABLE", code == "BUSY":
			reply = answer
		}
	}
	return reply
}

var (
	errNoDebugger = resp.NewError("ERR the script debugger is not supported")
	// ErrNotDebugged rejects the scripts of a client that has asked for the debugger.
	ErrNotDebugged = resp.NewError("ERR the script was not run, since SCRIPT DEBUG asked for a debugger, which " +
		"there is not: SCRIPT DEBUG NO, and scripts run without it")
)

// scriptDebug implements SCRIPT DEBUG. Redoubt has no debugger, so only NO is accepted. redis-cli ignores the error
// and promises its user that all changes will be rolled back, so the scripts of such a client are rejected.
func scriptDebug(c Client, args [][]byte) resp.Reply {
	switch {
	case syntax.Is(args[2], "NO"):
		c.SetDebugging(false)
		return resp.OK
	case syntax.Is(args[2], "YES"), syntax.Is(args[2], "SYNC"):
		c.SetDebugging(true)
		return errNoDebugger
	}
	return syntax.Errorf("Use SCRIPT DEBUG YES/SYNC/NO")
}

func (f *Family) functionStats(c Client, args [][]byte) resp.Reply {
	p, err := f.CountPrograms(c.ReadsLocally())
	if err != nil {
		return c.ErrorReply(err)
	}
	reply := f.Table.Scripts().Stats(p.Libraries, p.Functions)
	if !reply.Field("running_script").IsNull() {
		return reply
	}
	for _, answer := range f.askOthers(c, args) {
		if running := answer.Field("running_script"); len(running.Elems) > 0 {
			reply.Elems[1] = resp.NewMap(running.Elems)
		}
	}
	return reply
}
