// Package recorder counts the calls that a server has executed, and reports them to COMMANDLOG, LATENCY and MONITOR.
package recorder

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/hotkeys"
	"redoubt/server/internal/monitoring/latency"
	"redoubt/server/internal/monitoring/monitor"
	"redoubt/server/internal/monitoring/slowlog"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/socket/connection"
)

// Recorder observes executed calls. It counts them, and reports them to COMMANDLOG, LATENCY and MONITOR. It is safe for
// concurrent use.
type Recorder struct {
	Entries *commands.Table // has the counters of each command
	limits  *connection.Limits

	Audit    auditlog.Log
	Stats    *stats.Server
	Latency  latency.Monitor
	Monitors monitor.Set
	HotKeys  hotkeys.Tracker

	SlowLog, SlowWaits, LargeRequests, LargeReplies slowlog.Log // of COMMANDLOG; SLOWLOG shows the first
	// Stalls returns what has held up the node during a wait that ends now.
	Stalls func(wait time.Duration) phase.Times

	// Ordinary and Queued have the latencies of all commands, by whether they waited in the queue for costly calls.
	Ordinary, Queued histogram.Precise

	LatencyTracking atomic.Bool               // whether the latencies of commands are measured
	percentiles     atomic.Pointer[[]float64] // that INFO shows, from 0 to 100
	// reportThreshold is the shortest duration, in nanoseconds, for which COMMANDLOG, LATENCY or MONITOR wants to hear
	// of a segment. Faster segments cost a single comparison.
	reportThreshold atomic.Int64
	mu              sync.Mutex // serializes UpdateThreshold
}

// New returns a recorder that follows the given settings.
func New(counters *stats.Server, entries *commands.Table, limits *connection.Limits, values dynamic.Values) *Recorder {
	rec := &Recorder{Stats: counters, Entries: entries, limits: limits}
	rec.Stats.Reset(&fsm.Stats{})
	thenUpdate := func(setThreshold func(int64)) func(int64) {
		return func(n int64) {
			setThreshold(n)
			rec.UpdateThreshold()
		}
	}
	dynamic.AuditLog.Watch(values, rec.Audit.On.Store)
	dynamic.LatencyTracking.Watch(values, rec.LatencyTracking.Store)
	dynamic.LatencyPercentiles.Watch(values, rec.SetPercentiles)
	dynamic.LatencyThreshold.Watch(values, thenUpdate(rec.Latency.SetThreshold))
	dynamic.SlowLogThreshold.Watch(values, thenUpdate(rec.SlowLog.SetThreshold))
	dynamic.SlowLogMaxLen.Watch(values, rec.SlowLog.SetMax)
	dynamic.SlowWaitThreshold.Watch(values, thenUpdate(rec.SlowWaits.SetThreshold))
	dynamic.SlowWaitMaxLen.Watch(values, rec.SlowWaits.SetMax)
	dynamic.LargeRequestThreshold.Watch(values, rec.LargeRequests.SetThreshold)
	dynamic.LargeRequestMaxLen.Watch(values, rec.LargeRequests.SetMax)
	dynamic.LargeReplyThreshold.Watch(values, rec.LargeReplies.SetThreshold)
	dynamic.LargeReplyMaxLen.Watch(values, rec.LargeReplies.SetMax)
	return rec
}

// Reset implements CONFIG RESETSTAT. store holds the store's current counters.
func (rec *Recorder) Reset(store *fsm.Stats) {
	rec.Stats.Reset(store)
	for _, entry := range rec.Entries.Called() {
		entry.Stats.Reset()
	}
}

// UpdateThreshold recomputes reportThreshold.
func (rec *Recorder) UpdateThreshold() {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	threshold := int64(math.MaxInt64)
	for _, us := range []int64{rec.SlowLog.Threshold(), rec.SlowWaits.Threshold()} {
		if us >= 0 && us < math.MaxInt64/1000 {
			threshold = min(threshold, us*1000)
		}
	}
	if ms := rec.Latency.Threshold(); ms > 0 && ms < math.MaxInt64/1_000_000 {
		threshold = min(threshold, ms*1_000_000)
	}
	if rec.Monitors.Count() > 0 {
		threshold = math.MinInt64
	}
	rec.reportThreshold.Store(threshold)
}

// AddMonitor shows all further calls to a client, until remove is called. For oneShard, see monitor.Set.Add.
func (rec *Recorder) AddMonitor(client monitor.Client, oneShard bool) (remove func()) {
	rec.Monitors.Add(client, oneShard)
	rec.UpdateThreshold()
	return func() {
		rec.Monitors.Remove(client)
		rec.UpdateThreshold()
	}
}

// Origin is where calls come from: a session, or a Caller of another listener.
type Origin interface {
	// ShownAs returns the address and optional client name that SLOWLOG and MONITOR display.
	ShownAs() (addr, name string)
	// ClientInfo returns the CLIENT LIST line that ACL LOG displays.
	ClientInfo() string
}

// Call is a command that was executed, for the statistics.
type Call struct {
	Entry      *commands.Entry
	Args       *[][]byte // a pointer keeps the struct small, since every call has one
	ReplyBytes int64     // 0 if the reply was not sent in RESP
	DB         int32
	Index      int32 // its index in the engine's request, or NoIndex
	Failed     bool
	Refused    bool // the call was not executed; Failed is set too
	Shown      bool // MONITOR has shown the call already, when it began
}

// IsAudited reports whether the call belongs in the audit log.
func (c *Call) IsAudited() bool { return c.Entry.IsAudited(*c.Args) }

func hasFastFlag(c Call) bool   { return c.Entry.Spec.Flags&command.Fast != 0 }
func lacksFastFlag(c Call) bool { return !hasFastFlag(c) }

// NoIndex is the index of a call that is not part of the pipeline's request.
const NoIndex = -1

// Segment is a batch of one client's calls that were executed together. Only the total time is known, so each call is
// charged an equal share of the busy time, and reports the total as its latency.
type Segment struct {
	From    Origin
	Ran     []Call       // at least one
	Scripts *ScriptCalls // what their scripts have called, or nil
	Traces  *Traces      // the same for the scripts that the router has executed
	Waits   *phase.Times // what has blocked their requests
	Routed  bool         // the router has executed them
	Took    time.Duration
	Busy    time.Duration // the part of Took in which the engine ran them; 0 if unknown
	ForPeer bool          // the calls were sent by another node, which shows them to MONITOR itself
	Proxied bool          // the calls were routed by another shard, which records them too
}

// Record adds a segment to the statistics, and reports it if it has reached reportThreshold.
func (rec *Recorder) Record(seg *Segment) {
	rec.Stats.Add(metric.Commands, int64(len(seg.Ran)))
	if seg.Scripts != nil {
		rec.recordScripts(seg.Scripts)
	}
	if seg.Took >= rec.ReportThreshold() {
		rec.reportCalls(seg)
	}
	rec.noteLarge(seg)
	if rec.HotKeys.Active() {
		rec.noteHotKeys(seg)
	}
	latency := seg.Took
	switch {
	case !rec.LatencyTracking.Load():
		latency = -1
	case seg.Waits[phase.Queue] > 0:
		rec.Queued.Note(latency, int64(len(seg.Ran)))
	case !isSlowHandler(seg.Ran[0]): // WAIT or SAVE is slow by design
		rec.Ordinary.Note(latency, int64(len(seg.Ran)))
	}
	share := seg.busyTime() / time.Duration(len(seg.Ran))
	// A pipeline often repeats a command, so each run of one command updates its shared counters only once.
	for i := 0; i < len(seg.Ran); {
		entry := seg.Ran[i].Entry
		var calls, failed int64
		for ; i < len(seg.Ran) && seg.Ran[i].Entry == entry; i++ {
			switch {
			case seg.Ran[i].Refused:
				entry.Stats.Reject()
				continue
			case seg.Ran[i].Failed:
				failed++
			}
			calls++
		}
		if calls > 0 {
			entry.Stats.Add(calls, failed, share, latency)
		}
	}
}

// reportCalls passes a segment to COMMANDLOG, LATENCY and MONITOR.
func (rec *Recorder) reportCalls(seg *Segment) {
	rec.noteSlow(seg)
	rec.noteWait(seg)
	if rec.Latency.Wants(seg.Took) {
		if slices.ContainsFunc(seg.Ran, lacksFastFlag) {
			rec.Latency.Note(nodeinfo.EventCommand, seg.Took)
		}
		if slices.ContainsFunc(seg.Ran, hasFastFlag) {
			rec.Latency.Note(nodeinfo.EventFastCommand, seg.Took)
		}
	}
	if rec.Monitors.Count() > 0 {
		rec.Show(seg)
	}
}

// CountRefusal counts a call that is not executed.
func (rec *Recorder) CountRefusal(args [][]byte, text string) {
	if spec := rec.Entries.Specs.Lookup(args[0]); spec != nil {
		if entry := rec.Entries.Of(spec); entry != nil {
			entry.Stats.Reject()
		}
	}
	rec.Stats.CountError(text)
}

// Show shows a segment to MONITOR, with the calls that its scripts have made.
func (rec *Recorder) Show(seg *Segment) {
	if seg.ForPeer {
		return
	}
	size := 0
	for i := range seg.Ran {
		if c := &seg.Ran[i]; !c.Entry.Hidden && !c.Shown {
			size += monitor.WordsSize(*c.Args)
		}
	}
	if int64(size) > cmp.Or(rec.limits.Pushed.Hard.Load(), rec.limits.Budget.Size()) { // no client could get the text
		rec.Monitors.DisconnectAll()
		return
	}
	text := make([]byte, 0, size+len(seg.Ran)*monitor.LineOverhead)
	now := time.Now()
	addr, _ := seg.From.ShownAs()
	for i := range seg.Ran {
		c := &seg.Ran[i]
		if !c.Entry.Hidden && !c.Shown {
			text = monitor.AppendWords(monitor.AppendHead(text, now, int(c.DB), addr), redacted(c.Entry, *c.Args))
		}
		if c.Entry.MayRunScript() {
			text = appendTrace(text, now, cmp.Or(seg.Traces.take(*c.Args), seg.Scripts.trace(int(c.Index))))
		}
	}
	rec.Monitors.Show(text, seg.Proxied)
}

// noteSlow adds the calls of a slow segment to SLOWLOG. If each call's share of the time reaches the threshold, all are
// added. Otherwise it is unknown which one was slow, and the first without the Fast flag stands for the segment. As in
// Redis, time spent waiting does not count; noteWait reports that.
func (rec *Recorder) noteSlow(seg *Segment) {
	threshold := rec.SlowLog.Threshold()
	took := seg.busyTime()
	if threshold < 0 || took.Microseconds() < threshold {
		return
	}
	note := func(c *Call) { c.addTo(&rec.SlowLog, seg.From, took.Microseconds()) }
	if share := took / time.Duration(len(seg.Ran)); share.Microseconds() < threshold {
		at := slices.IndexFunc(seg.Ran, lacksFastFlag)
		note(&seg.Ran[max(0, at)])
		return
	}
	for i := range seg.Ran {
		note(&seg.Ran[i])
	}
}

// noteLarge adds the calls with large requests or replies to COMMANDLOG.
func (rec *Recorder) noteLarge(seg *Segment) {
	for i := range seg.Ran {
		c := &seg.Ran[i]
		if size := requestBytes(*c.Args); rec.LargeRequests.Wants(size) {
			c.addTo(&rec.LargeRequests, seg.From, size)
		}
		if rec.LargeReplies.Wants(c.ReplyBytes) {
			c.addTo(&rec.LargeReplies, seg.From, c.ReplyBytes)
		}
	}
}

// requestBytes returns the size of a call as an array of bulk strings.
func requestBytes(args [][]byte) int64 {
	header := func(n int) int {
		size := len("$0\r\n")
		for ; n >= 10; n /= 10 {
			size++
		}
		return size
	}
	size := header(len(args))
	for _, arg := range args {
		size += header(len(arg)) + len(arg) + len("\r\n")
	}
	return int64(size)
}

// addTo adds the call to a log of COMMANDLOG, unless its command is never logged.
func (c *Call) addTo(log *slowlog.Log, from Origin, amount int64) {
	if c.Entry.Spec.Flags&command.SkipSlowlog == 0 {
		log.Add(c.entry(from, amount))
	}
}

func (c *Call) entry(from Origin, amount int64) slowlog.Entry {
	addr, name := from.ShownAs()
	return slowlog.Entry{Amount: amount, Args: redacted(c.Entry, *c.Args), Addr: addr, Name: name}
}

// redacted returns a call in a form that is safe to show to other clients, who may lack permission to list users.
func redacted(entry *commands.Entry, args [][]byte) [][]byte {
	if entry.Spec.Name == "ACL SETUSER" {
		return append(args[:2:2], slices.Repeat([][]byte{[]byte(command.Redacted)}, len(args)-2)...)
	}
	return entry.Spec.WithoutSecrets(args)
}

// recordScripts adds the commands that scripts have called to the statistics. Their time is charged to the script.
func (rec *Recorder) recordScripts(scripts *ScriptCalls) {
	for i := range scripts.counts {
		c := &scripts.counts[i]
		failed := int64(0)
		rec.Stats.Add(metric.Commands, c.calls)
		if c.code != "" {
			failed = c.calls
			rec.Stats.CountErrors(c.code, c.calls)
		}
		c.entry.Stats.Add(c.calls, failed, 0, -1)
	}
}

// CountFailure counts the error reply to a call, unless recordScripts counts it for a command inside a script.
func (rec *Recorder) CountFailure(scripts *ScriptCalls, call int, text string) {
	if !scripts.propagates(call, text) {
		rec.Stats.CountError(text)
	}
}

// NewScriptCalls returns a tracer for a request with scripts.
func (rec *Recorder) NewScriptCalls() *ScriptCalls {
	c := idleScriptCalls.Get().(*ScriptCalls)
	c.entries = rec.Entries
	c.monitored = rec.Monitors.Count() > 0
	return c
}

// ReportThreshold returns the shortest duration of a segment that is reported.
func (rec *Recorder) ReportThreshold() time.Duration {
	return time.Duration(rec.reportThreshold.Load())
}
