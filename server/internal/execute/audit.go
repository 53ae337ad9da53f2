package execute

import (
	"cmp"
	"maps"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/monitoring/stats"
)

// The node that admits a call audits it, and the nodes to which it passes the call do not. The calls of a script are
// the exception: only the node that runs the script learns of them.

const (
	// secretHolder is the user of a client that has proven the cluster secret. No ACL user has a space in its name.
	secretHolder = "(cluster secret)"
	// auditBurst is how many intents or outcomes a client writes before it waits for the process log, which drops
	// lines when its queue is full.
	auditBurst = 64
)

// attribute adds the client to an event.
func (c *Client) attribute(e auditlog.Event) auditlog.Event {
	e.Addr, _ = c.Front.ShownAs()
	e.User = c.Who.Name()
	if c.Who.IsAdministrator() || c.Who.Trusted() {
		e.User = secretHolder
	}
	return e
}

// auditIntent logs the intent to execute a call, if the call is audited. A non-empty actAs overrides the user.
func (c *Client) auditIntent(e *commands.Entry, db int, args [][]byte, actAs string) {
	log := &c.Config.Recorder.Audit
	if !e.IsAudited(args) || !log.On.Load() || c.IsPeer || c.IsProxied || c.intents[&args[0]] != nil {
		return
	}
	event := c.attribute(auditlog.Event{
		ID:      log.NextID(),
		DB:      db,
		Call:    c.formatAudited(e.Spec, args),
		Outcome: auditlog.Intent,
	})
	event.User = cmp.Or(actAs, event.User)
	log.Write(event)
	if c.intents == nil {
		c.intents = make(map[*[]byte]*auditlog.Event)
	}
	c.intents[&args[0]] = &event
	if len(c.intents)%auditBurst == 0 {
		c.syncAudit()
	}
}

// formatAudited returns a call without its secrets. The value of an unknown setting counts as one, since the name may
// be a misspelt masterauth.
func (c *Client) formatAudited(spec *command.Spec, args [][]byte) string {
	shown := slices.Clone(spec.WithoutSecrets(args))
	if spec.Name == "CONFIG SET" || spec.Name == "SENTINEL SET" {
		for i := -spec.Arity - 1; i < len(args); i += 2 { // the shortest call ends with a value
			if !c.Config.IsParameter(string(args[i-1])) {
				shown[i] = []byte(command.Redacted)
			}
		}
	}
	return auditlog.Format(shown)
}

// auditSegment announces the audited calls that a segment passes to the engine.
func (c *Client) auditSegment(seg *Segment) {
	actAs := ""
	for i := range seg.Queue {
		if q := &seg.Queue[i]; q.IsForEngine() && !q.Denied.IsError() {
			actAs = cmp.Or(q.ActAs, actAs)
			c.auditIntent(q.Entry, q.DB, q.Args, actAs)
		}
	}
	for i := range seg.Calls {
		if call := &seg.Calls[i]; seg.Queue == nil && call.Index != recorder.NoIndex && call.IsAudited() {
			c.auditIntent(call.Entry, int(call.DB), *call.Args, "")
		}
	}
	c.syncAudit()
}

// syncAudit flushes the logged intents, because the process could die as soon as their calls commit.
func (c *Client) syncAudit() {
	if len(c.intents) > 0 {
		_ = c.Config.Recorder.Audit.Logger.Sync() // a broken log must not lock the operators out
	}
}

// AuditOutcome writes the outcome of a call, if it was announced.
func (c *Client) AuditOutcome(args [][]byte, reply *resp.Reply) {
	if len(c.intents) == 0 || c.intents[&args[0]] == nil {
		return
	}
	event := c.attribute(*c.intents[&args[0]]) // a transaction may have logged in meanwhile
	event.Outcome = auditlog.OK
	if reply.IsError() {
		event.Outcome = auditlog.Failed
		event.Reason = stats.ErrorCode(reply.Text)
	}
	if reply.Cause == resp.CauseUncertain {
		event.Outcome = auditlog.Unknown
	}
	c.Config.Recorder.Audit.Write(event)
	delete(c.intents, &args[0])
	if len(c.intents)%auditBurst == 0 {
		c.syncAudit()
	}
}

// EndAudit logs the given outcome for every intent that is still open.
func (c *Client) EndAudit(outcome auditlog.Outcome) {
	if c.intents == nil {
		return
	}
	byID := func(a, b *auditlog.Event) int { return cmp.Compare(a.ID, b.ID) }
	for _, event := range slices.SortedFunc(maps.Values(c.intents), byID) {
		event.Outcome = outcome
		c.Config.Recorder.Audit.Write(*event)
	}
	c.intents = nil
}

// auditUnanswered writes the outcomes of a transaction that has ended without replies.
func (c *Client) auditUnanswered(req *fsm.Request, err error) {
	switch {
	case len(c.intents) == 0:
	case err != nil && c.Config.Failures.Reply(err).Cause == resp.CauseUncertain:
		c.EndAudit(auditlog.Unknown)
	case err != nil || req.Stale:
		c.EndAudit(auditlog.Failed)
	}
}

// Handle audits a call that handler executes.
func (c *Client) Handle(e *commands.Entry, args [][]byte, handler func() resp.Reply) resp.Reply {
	if e.IsAudited(args) {
		c.auditIntent(e, c.Front.SelectedDB(), args, "")
		c.syncAudit()
	}
	reply := handler()
	c.AuditOutcome(args, &reply)
	if e.Spec.Name == "RAFT JOIN" && !command.Inquires(e.Spec, args) {
		c.auditJoin(e.Spec, args, &reply)
	}
	return reply
}

// auditJoin audits a request to join, or a failed login by the cluster secret. Nodes and tools repeat both.
func (c *Client) auditJoin(spec *command.Spec, args [][]byte, reply *resp.Reply) {
	event := c.attribute(auditlog.Event{
		Call:    spec.Name,
		Outcome: auditlog.Denied,
	})
	if command.ProvesSecret(spec, args) {
		event.User = secretHolder
	}
	switch {
	case reply.IsError():
		event.Reason = stats.ErrorCode(reply.Text)
	case command.LogsIn(args[2:]):
		return
	default:
		event.Call = auditlog.Format(spec.WithoutSecrets(args))
		event.Outcome = auditlog.Answered
	}
	c.Config.Recorder.Audit.Aggregate(event)
}

// auditScripts audits what the scripts of an executed request have called. It does not wait for the process log.
func (c *Client) auditScripts(req *fsm.Request) {
	if scripts, ok := req.Trace.(*recorder.ScriptCalls); ok && c.Config.Recorder.Audit.On.Load() {
		for _, event := range scripts.Audited(req.Replies) {
			c.Config.Recorder.Audit.Write(c.attribute(event))
		}
	}
}
