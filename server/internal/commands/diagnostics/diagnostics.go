// Package diagnostics implements MONITOR, SLOWLOG, COMMANDLOG, LATENCY and HOTKEYS on top of package recorder.
package diagnostics

import (
	"context"
	"math"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/latency"
	"redoubt/server/internal/monitoring/monitor"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/monitoring/slowlog"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Subscriptions() *broker.Client
	Output() *output.Writer
	// ReleasePushes sends the pushes that have waited since broker.Client.BeginChange.
	ReleasePushes()
}

// Family holds the handlers' dependencies.
type Family struct {
	Recorder *recorder.Recorder
	Peers    commands.Peers
	Shards   link.Cluster
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("MONITOR", f.monitor, commands.AboutAllNodes)

	r.Mark("SLOWLOG", commands.AboutNode)
	r.Add("SLOWLOG GET", f.slowLogGet, commands.Diagnoses)
	r.Add("SLOWLOG LEN", f.logLen, commands.Plain)
	r.Add("SLOWLOG RESET", f.logReset, commands.Plain)

	r.Mark("COMMANDLOG", commands.AboutNode)
	r.Add("COMMANDLOG GET", f.commandLogGet, commands.ShowsNode)
	r.Add("COMMANDLOG LEN", f.logLen, commands.ShowsNode)
	r.Add("COMMANDLOG RESET", f.logReset, commands.Plain)

	r.Add("HOTKEYS GET", f.hotKeysGet, commands.Slow|commands.AboutAllNodes)
	r.Add("HOTKEYS RESET", f.hotKeysReset, commands.Slow|commands.AboutAllNodes)
	r.Add("HOTKEYS START", f.hotKeysStart, commands.Slow|commands.AboutAllNodes)
	r.Add("HOTKEYS STOP", f.hotKeysStop, commands.Slow|commands.AboutAllNodes)

	r.Mark("LATENCY", commands.AboutNode)
	r.Add("LATENCY DOCTOR", f.latencyDoctor, commands.Diagnoses)
	r.Add("LATENCY GRAPH", f.latencyGraph, commands.Diagnoses)
	r.Add("LATENCY HISTOGRAM", f.latencyHistogram, commands.Diagnoses)
	r.Add("LATENCY HISTORY", f.latencyHistory, commands.Diagnoses)
	r.Add("LATENCY LATEST", f.latencyLatest, commands.Diagnoses)
	r.Add("LATENCY RESET", f.latencyReset, commands.Plain)
}

// monitor implements MONITOR. The client sees every call on every node that is made after its OK, and none before.
func (f *Family) monitor(c Client, _ [][]byte) resp.Reply {
	switch {
	case c.InExec():
		return resp.NewError("ERR MONITOR isn't allowed for DENY BLOCKING client")
	case c.Subscriptions().Monitoring.Load():
		return resp.Reply{}
	}
	c.Subscriptions().BeginChange()
	ctx, endFeeds := context.WithCancel(c.Context())
	oneShard := commands.SeesOneShard(c)
	remove := f.Recorder.AddMonitor(&c.Conn().Out, oneShard)
	c.Subscriptions().StartMonitoring(func() {
		endFeeds()
		remove()
	})
	if !c.Relayed().IsCall() {
		feeds := &monitor.Feeds{
			Engine: f.Peers.Engine,
			Nodes:  f.Peers.Nodes,
			Client: relay.Describe(c.Conn()),
			Show:   func(ctx context.Context, lines []byte) { f.Recorder.Monitors.ShowTo(ctx, &c.Conn().Out, lines) },
		}
		feeds.Client.Plain = !oneShard
		if commands.SeesAllShards(c) {
			feeds.Shards = f.Shards
		}
		feeds.Start(ctx)
	}
	c.Output().Emit(&resp.OK)
	c.ReleasePushes()
	return resp.Reply{}
}

// slowGetDefault is how many entries SLOWLOG GET returns without an argument.
const slowGetDefault = "10"

func (f *Family) slowLogGet(_ Client, args [][]byte) resp.Reply {
	switch len(args) {
	case 2:
		return newestEntries(&f.Recorder.SlowLog, []byte(slowGetDefault))
	case 3:
		return newestEntries(&f.Recorder.SlowLog, args[2])
	}
	return syntax.UnknownSubcommand("SLOWLOG", args[1])
}

func (f *Family) commandLogGet(_ Client, args [][]byte) resp.Reply {
	return newestEntries(f.logOf(args), args[2])
}

var (
	errSlowCount = resp.NewError("ERR count should be greater than or equal to -1")
	errLogType   = resp.NewError("ERR type should be one of the following: slow, large-request, large-reply, slow-wait")
)

// logOf returns the log that the last argument of COMMANDLOG names, or nil. SLOWLOG LEN and RESET have no argument.
func (f *Family) logOf(args [][]byte) *slowlog.Log {
	switch name := args[len(args)-1]; {
	case len(args) == 2, syntax.Is(name, "SLOW"):
		return &f.Recorder.SlowLog
	case syntax.Is(name, "SLOW-WAIT"):
		return &f.Recorder.SlowWaits
	case syntax.Is(name, "LARGE-REQUEST"):
		return &f.Recorder.LargeRequests
	case syntax.Is(name, "LARGE-REPLY"):
		return &f.Recorder.LargeReplies
	}
	return nil
}

// newestEntries answers GET for a log, which may be nil.
func newestEntries(log *slowlog.Log, countArg []byte) resp.Reply {
	count, ok := fsm.ParseInt(countArg)
	switch {
	case !ok || count < -1:
		return errSlowCount
	case log == nil:
		return errLogType
	case count == -1:
		count = math.MaxInt64
	}
	return resp.ArrayFrom(log.Newest(count), func(e slowlog.Entry) resp.Reply {
		entry := resp.ArrayOf(resp.NewInt(e.ID), resp.NewInt(e.At.Unix()), resp.NewInt(e.Amount),
			resp.ArrayFrom(e.Args, resp.NewBulk),
			resp.NewBulkString(e.Addr), resp.NewBulkString(e.Name))
		if e.Phase != "" {
			entry.Elems = append(entry.Elems, resp.NewBulkString(e.Phase))
		}
		return entry
	})
}

func (f *Family) logLen(_ Client, args [][]byte) resp.Reply {
	if log := f.logOf(args); log != nil {
		return resp.NewInt(int64(log.Len()))
	}
	return errLogType
}

func (f *Family) logReset(_ Client, args [][]byte) resp.Reply {
	if log := f.logOf(args); log != nil {
		log.Reset()
		return resp.OK
	}
	return errLogType
}

func (f *Family) latencyReset(_ Client, args [][]byte) resp.Reply {
	return resp.NewInt(f.Recorder.Latency.Reset(args[2:]))
}

func (f *Family) latencyHistory(_ Client, args [][]byte) resp.Reply {
	series, _ := f.Recorder.Latency.Series(nodeinfo.Event(args[2]))
	return resp.ArrayFrom(series.Samples, func(sample latency.Sample) resp.Reply {
		return resp.ArrayOf(resp.NewInt(sample.Unix), resp.NewInt(sample.Millis))
	})
}

func (f *Family) latencyLatest(_ Client, _ [][]byte) resp.Reply {
	list := []resp.Reply{}
	for _, name := range f.Recorder.Latency.Events() {
		if series, ok := f.Recorder.Latency.Series(name); ok {
			last := series.Samples[len(series.Samples)-1]
			list = append(list,
				resp.ArrayOf(resp.NewBulkString(string(name)), resp.NewInt(last.Unix), resp.NewInt(last.Millis),
					resp.NewInt(series.Longest)))
		}
	}
	return resp.NewArray(list)
}

// latencyHistogram implements LATENCY HISTOGRAM [command ...]. A container stands for its subcommands.
func (f *Family) latencyHistogram(_ Client, args [][]byte) resp.Reply {
	table := f.Recorder.Entries
	var entries []*commands.Entry
	if len(args) == 2 {
		entries = table.Called()
	}
	for _, name := range args[2:] {
		if spec := table.Specs.Named(name); spec != nil {
			entries = append(entries, table.Family(spec)...)
		}
	}
	pairs := []resp.Reply{}
	for _, r := range entries {
		if took := r.Stats.Latencies(); took.Count > 0 {
			pairs = append(pairs, resp.NewBulkString(r.Spec.FullName()), cumulative(&took))
		}
	}
	return resp.NewMap(pairs)
}

// cumulative returns the entry of one command in LATENCY HISTOGRAM.
func cumulative(d *histogram.Distribution) resp.Reply {
	pairs := []resp.Reply{}
	for _, b := range histogram.Octaves(d) {
		pairs = append(pairs, resp.NewInt(b.UpTo.Microseconds()), resp.NewInt(b.Count))
	}
	return resp.NewMap([]resp.Reply{
		resp.NewBulkString("calls"), resp.NewInt(d.Count), resp.NewBulkString("histogram_usec"),
		resp.NewMap(pairs),
	})
}

func (f *Family) latencyGraph(_ Client, args [][]byte) resp.Reply {
	series, ok := f.Recorder.Latency.Series(nodeinfo.Event(args[2]))
	if !ok {
		return syntax.Errorf("No samples available for event '%s'", args[2])
	}
	return resp.NewVerbatim("txt", series.Graph(string(args[2]), time.Now().Unix()))
}

func (f *Family) latencyDoctor(_ Client, _ [][]byte) resp.Reply {
	return resp.NewVerbatim("txt", f.Recorder.Latency.Doctor(f.Recorder.SlowLog.Threshold() < 0))
}
