package server

import (
	"context"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/clients"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/commands/info"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// handlerClient exposes a session to command handlers. Each command family declares and documents the subset of methods
// that it needs. The struct holds a single pointer, so converting it to an interface does not allocate.
type handlerClient struct{ *session }

// handle calls the handler of a command.
func (s *session) handle(e *commands.Entry, args [][]byte) resp.Reply {
	return s.handlers.Call(e, handlerClient{session: s}, args)
}

// These methods implement commands.Client.

func (c handlerClient) ID() int64                       { return c.State.ID }
func (c handlerClient) Context() context.Context        { return c.Life.Ctx }
func (c handlerClient) Conn() *connection.Conn          { return c.State.Conn }
func (c handlerClient) Relayed() *relay.Conn            { return c.State.Relayed }
func (c handlerClient) Identity() *access.Identity      { return &c.Who }
func (c handlerClient) DB() int                         { return c.SelectedDB() }
func (c handlerClient) SpeaksCluster() bool             { return c.Backends.SpeaksCluster() }
func (c handlerClient) InExec() bool                    { return c.Multi.Executing }
func (c handlerClient) Execute(req *fsm.Request) error  { return c.executeForHandler(req) }
func (c handlerClient) ErrorReply(err error) resp.Reply { return c.failures.Reply(err) }
func (c handlerClient) BeginWait() (end func())         { return c.Wait.Begin() }

// These methods give a family one part of the connection.

func (c handlerClient) Output() *output.Writer        { return &c.Out }
func (c handlerClient) Profile() *clientlist.Profile  { return &c.State.Profile }
func (c handlerClient) Subscriptions() *broker.Client { return &c.Subs }
func (c handlerClient) SyncOptions() *dump.Options    { return &c.Options.ReplConf }
func (c handlerClient) Tracker() *tracking.Tracker    { return c.Cache.Tracker }

// These methods read and change the connection's state.

func (c handlerClient) Kind() emulation.Kind     { return c.Options.Kind }
func (c handlerClient) IsEarly() bool            { return c.early }
func (c handlerClient) IsLoading() bool          { return c.isLoading() }
func (c handlerClient) LoadingError() resp.Reply { return c.loadingError() }
func (c handlerClient) HasOneDatabase() bool     { return c.Backends.HasOneDatabase() }
func (c handlerClient) HasQueuedCalls() bool     { return len(c.Multi.Queue) > 0 }
func (c handlerClient) SetReadOnly(on bool)      { c.Options.ReadOnly.Store(on) }
func (c handlerClient) SetDebugging(on bool)     { c.Options.Debugging = on }
func (c handlerClient) IsForeignSentinel() bool  { return c.Options.ForeignSentinel }
func (c handlerClient) MarkForeignSentinel()     { c.Options.ForeignSentinel = true }
func (c handlerClient) ExpectSelect()            { c.Options.ExpectsSelect = true }

func (c handlerClient) Select(db int) {
	c.Options.DB.Store(int32(db))
	c.Options.ExpectsSelect = false
}

func (c handlerClient) BeginInterruptibleWait(unblock func(resp.Reply) bool) (end func()) {
	hide, asleep := c.Wait.BeginInterruptible(unblock), c.clock.now()
	return func() {
		hide()
		c.work.Begun += c.clock.now() - asleep // the statistics do not count the time spent waiting
	}
}

// These methods concern users and settings.

func (c handlerClient) CheckAgain() resp.Reply { return c.exec.CheckAgain(c.work.handling) }

func (c handlerClient) SeesSlowLog() bool { return c.users.Sees(&c.Who, load.DetailsNeed) }

// These methods concern pushes: invalidations, and published messages.

func (c handlerClient) NoteRedirection()                  { c.handback.NoteRedirection() }
func (c handlerClient) HangsUpOn(refusal resp.Reply) bool { return c.hangsUpOn(&refusal) }

func (c handlerClient) CheckServed(channel []byte) resp.Reply { return c.Backends.CheckServed(channel) }

func (c handlerClient) AwaitReceiving() resp.Reply {
	if c.work.stillReceiving != nil {
		return resp.Reply{}
	}
	return c.awaitCluster(func() (err error) {
		c.work.stillReceiving, err = c.broker.Deliveries.Attend()
		return err
	})
}

func (c handlerClient) HasMissedMessages() bool {
	return c.work.stillReceiving != nil && !c.work.stillReceiving()
}

func (c handlerClient) BeginDelivery() resp.Reply {
	if c.work.delivery.finish != nil {
		return resp.Reply{}
	}
	return c.awaitCluster(func() (err error) {
		if over := c.node.headStart.Load(); over != nil && !c.node.isJoining() {
			<-*over
		}
		c.work.delivery.finish, err = c.broker.Deliveries.Begin()
		return err
	})
}

func (c handlerClient) ForwardMessage(args [][]byte) resp.Reply {
	reply := c.Backends.ForwardMessage(args)
	// A kill ends the fence that this message may need. A transaction that has written is finished nevertheless.
	hasWritten := c.InExec() && c.Multi.Writes
	if reply.Kind == resp.None && c.IsKilled() && !hasWritten {
		return c.failures.Reply(nodeinfo.ErrAbandoned)
	}
	return reply
}

func (c handlerClient) ReplyOnDelivery(receivers int) {
	c.work.delivery.counts = append(c.work.delivery.counts, receivers)
}

// These methods implement clients.Other. Any goroutine may call them.

func (c handlerClient) Interrupt(reply resp.Reply) bool { return c.Wait.Interrupt(reply) }
func (c handlerClient) Kill()                           { c.Life.Kill() }

// otherClients is the registry as handlers see it. It implements clients.Registry.
type otherClients struct{ registry *registry }

func (o otherClients) All() []clients.Other    { return asOthers(o.registry.all()) }
func (o otherClients) Listed() []clients.Other { return asOthers(o.registry.listed()) }
func (o otherClients) exists(id int64) bool    { return o.registry.find(id) != nil }

func (o otherClients) Find(id int64) clients.Other {
	if s := o.registry.find(id); s != nil {
		return handlerClient{session: s}
	}
	return nil
}

func asOthers(sessions []*session) []clients.Other {
	others := make([]clients.Other, len(sessions))
	for i, s := range sessions {
		others[i] = handlerClient{session: s}
	}
	return others
}

func (o otherClients) prepareForInvalidations(id int64) (exists bool) {
	s := o.registry.find(id)
	if s == nil {
		return false
	}
	s.Conn.Out.EnablePush()
	s.handback.NoteRedirection()
	return true
}

func (o otherClients) totals() info.ClientTotals {
	t := info.ClientTotals{Max: o.registry.max.Load()}
	for _, s := range o.registry.listed() {
		t.Count++
		t.Subscribers += syntax.OneIf(s.Subs.Subscribed())
		t.LargestInput = max(t.LargestInput, s.Profile.PipelineBytes.Load())
		t.LargestOutput = max(t.LargestOutput, int64(s.Conn.Out.Unsent()))
	}
	return t
}

func (c handlerClient) Line() string {
	var entry clientlist.Entry
	c.FillEntry(&entry, c.clock.now())
	return string(entry.Append(nil))
}
