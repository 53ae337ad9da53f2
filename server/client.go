package server

import (
	"context"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/clients"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/commands/info"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// handlerClient is a session as handlers see it. Each family knows it by an interface with the methods that the
// family needs, and those interfaces document the methods. It has the shape of a pointer, so converting it to an
// interface allocates nothing.
type handlerClient struct{ *session }

// handle calls the handler of a command.
func (s *session) handle(e *commands.Entry, args [][]byte) resp.Reply {
	return s.handlers.Call(e, handlerClient{session: s}, args)
}

// These methods implement commands.Client.

func (c handlerClient) ID() int64                           { return c.id }
func (c handlerClient) Context() context.Context            { return c.life.ctx }
func (c handlerClient) Conn() *connection.Conn              { return c.conn }
func (c handlerClient) Relayed() *relay.Conn                { return c.relayed }
func (c handlerClient) Identity() *access.Identity          { return &c.who }
func (c handlerClient) DB() int                             { return c.SelectedDB() }
func (c handlerClient) SpeaksCluster() bool                 { return c.backends.SpeaksCluster() }
func (c handlerClient) InExec() bool                        { return c.multi.executing }
func (c handlerClient) Describe(req *fsm.Request)           { c.describeClient(req) }
func (c handlerClient) Execute(req *fsm.Request) error      { return c.executeForHandler(req) }
func (c handlerClient) ErrorReply(err error) resp.Reply     { return c.failures.Reply(err) }
func (c handlerClient) AskOwnNode(args [][]byte) resp.Reply { return c.askOwnNode(args) }
func (c handlerClient) BeginWait() (end func())             { return c.wait.begin() }
func (c handlerClient) Leave()                              { c.leaving = true }

// These methods give a family one part of the connection.

func (c handlerClient) Output() *output.Writer        { return &c.out }
func (c handlerClient) Profile() *clientlist.Profile  { return &c.profile }
func (c handlerClient) Subscriptions() *broker.Client { return &c.subs }
func (c handlerClient) SyncOptions() *dump.Options    { return &c.options.replConf }
func (c handlerClient) Tracker() *tracking.Tracker    { return c.cache.Tracker }

// These methods read and change the state of the connection.

func (c handlerClient) Kind() faces.Kind         { return c.options.kind }
func (c handlerClient) IsEarly() bool            { return c.early }
func (c handlerClient) IsLoading() bool          { return c.isLoading() }
func (c handlerClient) LoadingError() resp.Reply { return c.loadingError() }
func (c handlerClient) HasOneDatabase() bool     { return c.backends.HasOneDatabase() }
func (c handlerClient) HasQueuedCalls() bool     { return len(c.multi.queue) > 0 }
func (c handlerClient) ReadsLocally() bool       { return c.readsLocally() }
func (c handlerClient) SetReadOnly(on bool)      { c.options.readOnly.Store(on) }
func (c handlerClient) SetDebugging(on bool)     { c.options.debugs = on }
func (c handlerClient) IsForeignSentinel() bool  { return c.options.foreignSentinel }
func (c handlerClient) MarkForeignSentinel()     { c.options.foreignSentinel = true }
func (c handlerClient) Reset()                   { c.reset() }
func (c handlerClient) ExpectSelect()            { c.options.expectsSelect = true }

func (c handlerClient) Select(db int) {
	c.options.db.Store(int32(db))
	c.options.expectsSelect = false
}

func (c handlerClient) BeginInterruptibleWait(unblock func(resp.Reply) bool) (end func()) {
	hide, asleep := c.wait.beginInterruptible(unblock), c.clock.now()
	return func() {
		hide()
		c.work.Begun += c.clock.now() - asleep // the statistics do not count the time spent waiting
	}
}

// These methods concern users and settings.

func (c handlerClient) CheckAgain() resp.Reply                    { return c.exec.CheckAgain(c.work.handling) }
func (c handlerClient) ChangeEverywhere(call fsm.Call) resp.Reply { return c.changeEverywhere(call) }
func (c handlerClient) StoreSettings(pairs []string) resp.Reply   { return c.storeSettings(pairs) }

func (c handlerClient) LogIn(name []byte, claim hello.Credentials) resp.Reply {
	return c.logIn(name, claim)
}

// These methods concern pushes: invalidations, and published messages.

func (c handlerClient) StartTracking(mode tracking.Mode, prefixes []string) {
	c.startTracking(mode, prefixes)
}

func (c handlerClient) StopTracking()                     { c.endTracking() }
func (c handlerClient) NoteRedirection()                  { c.handback.noteRedirection() }
func (c handlerClient) ReleasePushes()                    { c.releasePushes() }
func (c handlerClient) HangsUpOn(refusal resp.Reply) bool { return c.hangsUpOn(&refusal) }
func (c handlerClient) OpenMirror(kind pubsub.Kind, names [][]byte) resp.Reply {
	return c.openMirror(kind, names)
}

func (c handlerClient) CheckServed(channel []byte) resp.Reply { return c.backends.CheckServed(channel) }

func (c handlerClient) MirroredNames(kind pubsub.Kind, names [][]byte) [][]byte {
	return c.mirroredNames(kind, names)
}

func (c handlerClient) Attend() resp.Reply {
	if c.work.stillAttends != nil {
		return resp.Reply{}
	}
	return c.awaitCluster(func() (err error) {
		c.work.stillAttends, err = c.broker.Deliveries.Attend()
		return err
	})
}

func (c handlerClient) HasMissedMessages() bool {
	return c.work.stillAttends != nil && !c.work.stillAttends()
}

func (c handlerClient) BeginDelivery() resp.Reply {
	if c.work.delivery.finish != nil {
		return resp.Reply{}
	}
	return c.awaitCluster(func() (err error) {
		if over := c.state.headStart.Load(); over != nil && !c.state.isJoining() {
			<-*over
		}
		c.work.delivery.finish, err = c.broker.Deliveries.Begin()
		return err
	})
}

func (c handlerClient) ForwardMessage(args [][]byte) resp.Reply {
	return c.backends.ForwardMessage(args)
}

func (c handlerClient) ReplyOnDelivery(receivers int) {
	c.work.delivery.counts = append(c.work.delivery.counts, receivers)
}

// These methods implement clients.Other. Any goroutine may call them.

func (c handlerClient) Interrupt(reply resp.Reply) bool       { return c.wait.interrupt(reply) }
func (c handlerClient) IsExecutingSince(t time.Duration) bool { return c.isExecutingSince(t) }
func (c handlerClient) Kill()                                 { c.life.kill() }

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
	s.conn.Out.EnablePush()
	s.handback.noteRedirection()
	return true
}

func (o otherClients) totals() info.ClientTotals {
	t := info.ClientTotals{Max: o.registry.max.Load()}
	for _, s := range o.registry.listed() {
		t.Count++
		t.Subscribers += syntax.OneIf(s.subs.Subscribed())
		t.LargestInput = max(t.LargestInput, s.profile.PipelineBytes.Load())
		_, queued := s.conn.Out.Queued()
		t.LargestOutput = max(t.LargestOutput, int64(queued))
	}
	return t
}

// FillEntry describes the session for CLIENT LIST. Any goroutine may call it.
func (s *session) FillEntry(e *clientlist.Entry, now time.Duration) {
	labels, sub := s.profile.Describe(e, s.conn, now), &s.subs.Subscriber
	e.ID = s.id
	e.User = s.who.Name()
	e.DB = int(s.options.db.Load())
	e.Protocol = s.out.Protocol()
	e.Queued = int(s.multi.calls.Load()) - 1
	e.Channels = sub.Count(pubsub.Channels)
	e.Patterns = sub.Count(pubsub.Patterns)
	e.ShardChannels = sub.Count(pubsub.ShardChannels)
	e.BaseBytes = budget.SessionBytes
	e.MultiBytes = s.multi.held.Load()
	flag := func(on bool, letters string) {
		if on {
			e.Flags += letters
		}
	}
	flag(s.subs.Monitoring.Load(), "O")
	flag(labels.Replica, "S")
	flag(sub.Subscribed(), "P")
	flag(e.Queued >= 0, "x")
	flag(s.wait.blocked(), "b")
	tracks, redirect := s.cache.Table.Flags(s.id)
	e.Flags += tracks
	e.Redirect = redirect
	flag(s.conn.Ending(), "A")
	flag(s.options.readOnly.Load(), "r")
	flag(labels.NoEvict, "e")
	flag(labels.NoTouch, "T")
	flag(e.Flags == "", "N")
}

func (c handlerClient) Line() string {
	var entry clientlist.Entry
	c.FillEntry(&entry, c.clock.now())
	return string(entry.Append(nil))
}

// ShownAs is part of recorder.Origin.
func (s *session) ShownAs() (addr, name string) {
	if s.addr == "" {
		s.addr = s.conn.RemoteAddr().String()
	}
	return s.addr, s.profile.Get().Name
}

// ClientInfo is part of recorder.Origin.
func (s *session) ClientInfo() string {
	var entry clientlist.Entry
	s.FillEntry(&entry, s.clock.now())
	if s.class == classProxied && s.addr != "" {
		entry.Addr = s.addr
	}
	return string(entry.Append(nil))
}
