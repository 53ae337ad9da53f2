package recorder

import (
	"slices"
	"strings"
	"sync"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/monitor"
	"redoubt/server/internal/monitoring/stats"
)

// scriptTextMax limits the bytes of MONITOR output that a request buffers for its scripts' commands.
const scriptTextMax = 16 << 20

// ScriptCalls notes which commands the scripts of a request call, for the statistics, MONITOR and the audit log. It
// is the request's fsm.Tracer.
type ScriptCalls struct {
	entries *commands.Table
	shown   bool // some client has called MONITOR
	counts  []scriptCount
	lines   []scriptLine
	bytes   int             // of the lines
	failed  []scriptFailure // the last failure in each script
}

// idleScriptCalls pools tracers, so that the applier does not reallocate counts for each script.
var idleScriptCalls = sync.Pool{New: func() any { return new(ScriptCalls) }}

// keptCounts bounds the memory of an idle ScriptCalls.
const keptCounts = 256

// Release lets another request use c, which may be nil. The engine must be done with it.
func (c *ScriptCalls) Release() {
	if c == nil || cap(c.counts) > keptCounts {
		return
	}
	clear(c.counts)
	*c = ScriptCalls{counts: c.counts[:0]}
	idleScriptCalls.Put(c)
}

// In the following, call is the index of the script in the request.

// scriptCount is how often a script has called a command with the same outcome.
type scriptCount struct {
	call    int
	entry   *commands.Entry
	code    string // of the error, if there was one
	calls   int64
	audited string // the text of the call, if it is audited
	db      int    // of an audited call
}

// scriptLine is a command as MONITOR shows it.
type scriptLine struct {
	call, db int
	words    string
}

type scriptFailure struct {
	call int
	text string
}

// Begin is part of fsm.Tracer. A request may run again: the calls of an earlier run are forgotten.
func (c *ScriptCalls) Begin(call int) {
	for len(c.counts) > 0 && c.counts[len(c.counts)-1].call >= call {
		c.counts = c.counts[:len(c.counts)-1]
	}
	for len(c.lines) > 0 && c.lines[len(c.lines)-1].call >= call {
		c.bytes -= len(c.lines[len(c.lines)-1].words)
		c.lines = c.lines[:len(c.lines)-1]
	}
	for len(c.failed) > 0 && c.failed[len(c.failed)-1].call >= call {
		c.failed = c.failed[:len(c.failed)-1]
	}
}

// Called is part of fsm.Tracer.
func (c *ScriptCalls) Called(call, db int, args [][]byte, reply *resp.Reply) {
	r, code := c.entries.Find(args), ""
	if reply.IsError() {
		code = stats.ErrorCode(reply.Text)
		if last := len(c.failed) - 1; last >= 0 && c.failed[last].call == call {
			c.failed[last].text = reply.Text
		} else {
			c.failed = append(c.failed, scriptFailure{call, reply.Text})
		}
	}
	n := scriptCount{call: call, entry: r, code: code, calls: 1}
	if r.IsAudited(args) {
		n.audited, n.db = r.Spec.Name, db
		if len(c.counts) < keptCounts { // a loop can make any number of different calls
			n.audited = auditlog.Format(r.Spec.WithoutSecrets(args))
		}
	}
	c.count(n)
	if c.shown && !r.Hidden && c.bytes < scriptTextMax {
		words := string(monitor.AppendWords(nil, redacted(r, args)))
		c.bytes += len(words)
		c.lines = append(c.lines, scriptLine{call, db, words})
	}
}

func (c *ScriptCalls) count(n scriptCount) {
	for i := len(c.counts) - 1; i >= 0 && c.counts[i].call == n.call; i-- {
		if old := &c.counts[i]; old.entry == n.entry && old.code == n.code && old.audited == n.audited &&
			old.db == n.db {
			old.calls++
			return
		}
	}
	c.counts = append(c.counts, n)
}

// Audited returns audit events for the calls that the scripts made. replies holds the scripts' own replies.
func (c *ScriptCalls) Audited(replies []resp.Reply) (events []auditlog.Event) {
	for i := range c.counts {
		n := &c.counts[i]
		if n.audited == "" || n.call >= len(replies) {
			continue
		}
		outcome := auditlog.OK
		if n.code != "" {
			outcome = auditlog.Failed
		} else if replies[n.call].IsError() { // some errors undo the script
			outcome = auditlog.Unknown
		}
		events = append(events, auditlog.Event{
			DB:      n.db,
			Call:    n.audited,
			Context: "lua",
			Outcome: outcome,
			Reason:  n.code,
			Count:   n.calls,
		})
	}
	return events
}

// trace returns one script's MONITOR lines, without timestamps.
func (c *ScriptCalls) trace(call int) string {
	if c == nil {
		return ""
	}
	var text []byte
	for _, line := range c.lines {
		if line.call == call {
			text = append(monitor.AppendSource(text, line.db, "lua"), line.words...)
		}
	}
	return string(text)
}

// passesOn reports whether a script's error was propagated from a command that it called.
func (c *ScriptCalls) passesOn(call int, text string) bool {
	return c != nil && slices.ContainsFunc(c.failed, func(f scriptFailure) bool {
		return f.call == call && strings.HasPrefix(text, f.text)
	})
}
