package server

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/socket/connection"
)

// A node at maxclients keeps a few connections in reserve for operators and joining nodes. The ACL user cannot identify
// those, because many applications run with full permissions or without a login. A connection is therefore only a
// candidate until it proves the cluster secret, or an administrator sends a command that connection pools never do.
// Each stage has its own limit, so a reconnecting pool only competes with other candidates.

const (
	// reservedMax bounds the operators, and the proofs of the secret in progress.
	reservedMax = 8
	// candidatesMax bounds the candidates. Beyond it, one is evicted per evictionInterval at most.
	candidatesMax    = 256
	evictionInterval = 2 * time.Millisecond
	candidateTimeout = time.Second
)

// reserve limits the connections in each stage.
type reserve struct{ candidates, proving, operators *connection.Gate }

// newReserve returns a reserve sized to the open-file limit. It is not charged to the client budget, so it must leave
// the node enough descriptors for its own files.
func newReserve(cfg *Config) *reserve {
	places, candidates := reservedMax, candidatesMax
	if cfg.ClientsPossible > 0 {
		const clientsPerPlace, candidatesPerPlace = 64, 4
		places = min(places, 1+cfg.ClientsPossible/clientsPerPlace)
		candidates = min(candidates, max(cfg.ClientsPossible-cfg.MaxClients, candidatesPerPlace*places))
	}
	grace := time.Duration(candidates) * evictionInterval
	return &reserve{
		candidates: connection.NewGate(candidates, grace),
		proving:    connection.NewGate(places, grace),
		operators:  connection.NewGate(places, grace),
	}
}

// reservation is a session's place in the reserve.
type reservation struct {
	*reserve
	client       *clientstate.State
	countRefusal func()
	stage        *connection.Gate
	leave        func()      // leaves stage
	granted      atomic.Bool // shared; the session belongs to an operator
}

func (r *reserve) newReservation(client *clientstate.State, rejected *atomic.Int64) *reservation {
	return &reservation{
		reserve:      r,
		client:       client,
		countRefusal: sync.OnceFunc(func() { rejected.Add(1) }),
		leave:        func() {},
	}
}

// isPending reports whether the session may yet be rejected. r may be nil.
func (r *reservation) isPending() bool { return r != nil && !r.granted.Load() }

// enter moves the session to a stage, waiting for room if necessary. A non-zero timeout limits its stay there.
func (r *reservation) enter(stage *connection.Gate, timeout time.Duration) {
	leave := stage.Enter(func() {
		r.dismiss()
		r.client.Life.Kill()
	})
	r.leave()
	r.stage = stage
	r.leave = leave
	if timeout > 0 {
		timer := time.AfterFunc(timeout, r.dismiss)
		r.leave = func() {
			timer.Stop()
			leave()
		}
	}
}

func (r *reservation) begin() { r.enter(r.candidates, candidateTimeout) }

func (r *reservation) beginProof() {
	if r.stage != r.proving {
		r.enter(r.proving, joiningTimeout)
	}
}

func (r *reservation) grant() {
	r.enter(r.operators, 0)
	r.granted.Store(true)
}

func (r *reservation) dismiss() {
	r.countRefusal()
	r.client.Conn.Dismiss(errMaxClients.Append(nil, 2))
}

// dispatchCandidate dispatches a single call for a session whose reservation is pending.
func (s *session) dispatchCandidate(call []redcon.Command) int {
	if !s.admitCandidate(call[0].Args) {
		s.refuseCandidate()
		s.Out.Emit(&errMaxClients)
		return 1
	}
	n := s.dispatch(call)
	if s.Who.IsAdministrator() && s.reserved.isPending() {
		s.reserved.grant()
	}
	return n
}

func (s *session) refuseCandidate() {
	s.reserved.countRefusal()
	s.Leaving = true
}

// handshakeCommands are sent by client libraries on connect. Libraries ignore some errors from them, and so would miss
// a rejection.
var handshakeCommands = []string{
	"CLIENT CAPA", "CLIENT SETINFO", "CLIENT SETNAME", "CLIENT NO-EVICT", "SELECT", "INFO", "CONFIG GET",
}

// admitCandidate reports whether a call may go on to the usual checks, and advances the reservation.
func (s *session) admitCandidate(args [][]byte) bool {
	spec, _ := s.table.Resolve(args)
	switch {
	case spec == nil, spec.Name == "AUTH", spec.Name == "HELLO": // see handlerClient.LogIn
	case command.ProvesSecret(spec, args):
		s.reserved.beginProof()
	case s.Who.MustLogIn() || !s.mayAdminister(s.Who.User()):
		return false
	case slices.Contains(handshakeCommands, spec.Name), spec.Name == "PING" && s.Who.GavePassword():
	case spec.Flags&command.Admin != 0 && spec.Category != command.CategorySentinel,
		spec.Name == "COMMAND DOCS": // an interactive redis-cli begins with it
		s.reserved.grant()
	default:
		return false
	}
	return true
}

// mayAdminister reports whether a user may inspect or relieve a full node, or join its cluster.
func (s *session) mayAdminister(user *acl.User) bool {
	calls := []string{"CLIENT LIST", "CONFIG SET maxclients 1", "RAFT STATUS", "RAFT JOIN - - - -"}
	return slices.ContainsFunc(calls, func(call string) bool {
		args := bytes.Fields([]byte(call))
		return s.table.Permits(s.Who.Checker(), user, s.table.Find(args), acl.AnyDatabase, args).Reason == acl.NotDenied
	})
}
