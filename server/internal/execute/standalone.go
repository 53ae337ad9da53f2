package execute

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/socket/connection"
)

// Standalone is a client without a connection, such as an HTTP request. It is its own Frontend, and collects the
// replies. Its requests have to be made within Serve.
type Standalone struct {
	Client
	Addr    net.Addr
	Context context.Context // done when the client has left

	share   *connection.Share // nil unless the account is open
	served  atomic.Bool       // the node works for the client
	replies []resp.Reply

	// The remaining fields describe the current request.
	begun  atomic.Int64 // by Config.Clock
	waited atomic.Bool  // the client was still there after load.AwaitedAfter
	queued atomic.Bool  // a call has entered the lane
}

// NewStandalone returns a client that has no user yet.
func NewStandalone(cfg *Config, addr net.Addr) *Standalone {
	s := &Standalone{
		Addr:    addr,
		Context: context.Background(),
	}
	s.Client = Client{
		Config: cfg,
		Front:  s,
		Who:    &access.Identity{},
		Cache:  &Cache{},
	}
	return s
}

// OpenAccount keeps the client's replies charged until release is called. For evict, see Budget.NewShare.
func (s *Standalone) OpenAccount(evict func(reason error, bytes int64)) (share *connection.Share, release func()) {
	share = s.Config.Budget.NewShare(evict)
	share.IsServed = s.served.Load
	s.share = share
	s.Account = &quota.Account{} // after ErrUncertain the engine may still use the previous one
	s.Account.Init(share)
	return share, func() {
		share.Close()
		s.share = nil
		s.Account = nil
	}
}

// Serve calls requests with an open account.
func (s *Standalone) Serve(requests func()) {
	if s.share == nil {
		_, release := s.OpenAccount(nil)
		defer release()
	}
	s.served.Store(true)
	defer s.served.Store(false)
	defer s.share.Moved()
	requests()
}

// Execute runs and records a segment, and returns a reply to each call, or none if a watched key has changed.
func (s *Standalone) Execute(b Backend, seg *Segment, recheck Recheck) (replies []resp.Reply, stale bool) {
	err := nodeinfo.ErrNoLeader // the error that tells a client that nothing was executed
	s.begun.Store(s.Config.Clock())
	s.waited.Store(false)
	s.queued.Store(false)
	if s.HasLeft() && command.AreExpendable(seg.Request.Calls) {
		s.answerAll(b, seg, err)
	} else {
		s.Serve(func() {
			err = s.Run(b, seg, recheck)
			s.Account.Keep(s.replies...)
		})
	}
	s.EndAudit(auditlog.Failed) // calls that were denied when they were checked again
	if err == nil && seg.Request.Stale {
		return nil, true
	}
	seg.ResetRequest(err)
	if len(seg.Calls) > 0 {
		s.Record(seg)
	}
	replies = s.replies
	s.replies = nil
	return replies, false
}

// HasLeft reports whether the client has left.
func (s *Standalone) HasLeft() bool { return s.Context.Err() != nil }

// ShownAs is part of Frontend.
func (s *Standalone) ShownAs() (addr, name string) { return s.Addr.String(), "" }

// ClientInfo is part of Frontend.
func (s *Standalone) ClientInfo() string { return s.InfoAs(s.Who.Name()) }

// InfoAs is ClientInfo for a client that claims to be a user.
func (s *Standalone) InfoAs(user string) string {
	return fmt.Sprintf("id=0 addr=%s name= db=0 user=%s", s.Addr, user)
}

// Describe is part of Frontend.
func (s *Standalone) Describe(req *fsm.Request) {
	req.Abandoned = s.HasLeft
	req.Origin = s
	req.Clock = s.Config.Clock
}

// Identify is part of Frontend.
func (s *Standalone) Identify() (addr, name, user string) { return s.Addr.String(), "", s.Who.Name() }

// Attention is part of Frontend. As on a connection, only a client that was seen to wait can give up.
func (s *Standalone) Attention() load.Attention {
	switch {
	case !s.HasLeft():
		s.waited.Store(time.Duration(s.Config.Clock()-s.begun.Load()) >= load.AwaitedAfter)
		return load.Waiting
	case s.waited.Load():
		return load.GaveUp
	}
	return load.Indifferent
}

// IsKilled is part of Frontend.
func (s *Standalone) IsKilled() bool { return false }

// Backlog is part of Frontend.
func (s *Standalone) Backlog() load.Backlog {
	b := load.Backlog{Admitted: s.queued.Load()}
	if s.HasLeft() {
		b.Held = max(load.RequestSlot, s.share.Portion())
	}
	return b
}

// NoteWait is part of Frontend.
func (s *Standalone) NoteWait(p phase.Phase) {
	if p == phase.Queue {
		s.queued.Store(true)
	}
}

// Protocol is part of Frontend.
func (*Standalone) Protocol() int { return 0 }

// SelectedDB is part of Frontend. The client calls no handlers, and its requests name their databases.
func (*Standalone) SelectedDB() int { return 0 }

// RenewIdentity is part of Frontend.
func (s *Standalone) RenewIdentity() {
	if now := s.Config.Users.Current(); now != s.Who.Users() {
		s.Who.Reauthenticate(now)
	}
}

// LogDenial is part of Frontend.
func (s *Standalone) LogDenial(args [][]byte) {
	s.Config.Users.LogDenial(s.Who, access.TopLevel, args, s.ClientInfo)
}

// AwaitMemory is part of Frontend.
func (s *Standalone) AwaitMemory(bytes int64) bool { return s.Account.Await(bytes) }

// Dismiss is part of Frontend. The client sends no call before it has the reply to the last one.
func (*Standalone) Dismiss() {}

// KeepReplies is part of Frontend. Execute charges the replies instead, since a Backend may answer from many requests.
func (*Standalone) KeepReplies(*fsm.Request) {}

// Emit is part of Frontend.
func (s *Standalone) Emit(reply *resp.Reply) int64 {
	s.replies = append(s.replies, *reply)
	return 0
}
