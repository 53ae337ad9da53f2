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

// ScriptCalls records the commands that a request's scripts call, for the statistics, MONITOR and the audit log. It is
// the request's fsm.Tracer. Each record has the index of its script in the request, and the lists are ordered by it.
type ScriptCalls struct {
	entries   *commands.Table
	monitored bool // some client is in MONITOR, so lines are needed
	counts    []scriptCount
	lines     []scriptLine
	lineBytes int
	failures  []scriptFailure // the last one of each script
}

// idleScriptCalls pools tracers, so that the applier does not reallocate counts for each script.
var idleScriptCalls = sync.Pool{New: func() any { return new(ScriptCalls) }}

// countsMax limits the counts that a pooled ScriptCalls keeps, and those that quote an audited call in full.
const countsMax = 256

// Release lets another request use c, which may be nil. The engine must be done with it.
func (c *ScriptCalls) Release() {
	if c == nil || cap(c.counts) > countsMax {
		return
	}
	clear(c.counts)
	*c = ScriptCalls{counts: c.counts[:0]}
	idleScriptCalls.Put(c)
}

// scriptCount is how often a script has made calls with the same outcome.
type scriptCount struct {
	scriptOutcome
	calls int64
}

type scriptOutcome struct {
	script  int
	entry   *commands.Entry
	code    string // of the error, if there was one
	audited string // the text of the call, if it is audited
	db      int    // of an audited call
}

// scriptLine is a command as MONITOR shows it.
type scriptLine struct {
	script, db int
	words      string
}

type scriptFailure struct {
	script int
	text   string
}

// Begin implements fsm.Tracer. A request may be retried from this script, so Begin drops the records from there on.
func (c *ScriptCalls) Begin(script int) {
	for len(c.counts) > 0 && c.counts[len(c.counts)-1].script >= script {
		c.counts = c.counts[:len(c.counts)-1]
	}
	for len(c.lines) > 0 && c.lines[len(c.lines)-1].script >= script {
		c.lineBytes -= len(c.lines[len(c.lines)-1].words)
		c.lines = c.lines[:len(c.lines)-1]
	}
	for len(c.failures) > 0 && c.failures[len(c.failures)-1].script >= script {
		c.failures = c.failures[:len(c.failures)-1]
	}
}

// Called implements fsm.Tracer.
func (c *ScriptCalls) Called(script, db int, args [][]byte, reply *resp.Reply) {
	entry := c.entries.Find(args)
	outcome := scriptOutcome{script: script, entry: entry}
	if reply.IsError() {
		outcome.code = stats.ErrorCode(reply.Text)
		if last := len(c.failures) - 1; last >= 0 && c.failures[last].script == script {
			c.failures[last].text = reply.Text
		} else {
			c.failures = append(c.failures, scriptFailure{script: script, text: reply.Text})
		}
	}
	if entry.IsAudited(args) {
		outcome.db = db
		outcome.audited = entry.Spec.Name
		if len(c.counts) < countsMax { // a loop can make any number of different calls
			outcome.audited = auditlog.Format(entry.Spec.WithoutSecrets(args))
		}
	}
	c.count(outcome)
	if c.monitored && !entry.Hidden && c.lineBytes < scriptTextMax {
		words := string(monitor.AppendWords(nil, redacted(entry, args)))
		c.lineBytes += len(words)
		c.lines = append(c.lines, scriptLine{script: script, db: db, words: words})
	}
}

func (c *ScriptCalls) count(outcome scriptOutcome) {
	for i := len(c.counts) - 1; i >= 0 && c.counts[i].script == outcome.script; i-- {
		if c.counts[i].scriptOutcome == outcome {
			c.counts[i].calls++
			return
		}
	}
	c.counts = append(c.counts, scriptCount{scriptOutcome: outcome, calls: 1})
}

// Audited returns audit events for the calls that the scripts made. replies holds the scripts' own replies.
func (c *ScriptCalls) Audited(replies []resp.Reply) (events []auditlog.Event) {
	for i := range c.counts {
		n := &c.counts[i]
		if n.audited == "" || n.script >= len(replies) {
			continue
		}
		outcome := auditlog.OK
		if n.code != "" {
			outcome = auditlog.Failed
		} else if replies[n.script].IsError() { // some errors undo the script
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
func (c *ScriptCalls) trace(script int) string {
	if c == nil {
		return ""
	}
	var text []byte
	for _, line := range c.lines {
		if line.script == script {
			text = append(monitor.AppendSource(text, line.db, "lua"), line.words...)
		}
	}
	return string(text)
}

// propagates reports whether a script's error was propagated from a command that it called.
func (c *ScriptCalls) propagates(script int, text string) bool {
	return c != nil && slices.ContainsFunc(c.failures, func(f scriptFailure) bool {
		return f.script == script && strings.HasPrefix(text, f.text)
	})
}
