package command

import (
	"bytes"
	"encoding/binary"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// In a sharded cluster, a ONCE call must be recorded by the shard that executes it, but only the home shard knows
// whether its session exists and what the client has acknowledged. Any other shard therefore takes three steps:
//
//  1. It has the home shard log a claim (ClaimCalls), which renews the session and returns its state (claimResult).
//  2. It puts that state into the call as a ticket (WithTickets), and logs the call.
//  3. Applying the call checks that the ticket is still valid, and records the reply in the shard's own copy of the
//     session (findSessionCopy).
//
// Copies do not expire. Instead, each shard regularly asks the home shard which sessions have ended, and logs a sweep,
// which deletes their copies.
//
// See docs/internals/design/clients.md#sessions-with-shards.

// sessionCopiesMax leaves room for the copies of sessions that have ended since the last sweep.
const sessionCopiesMax = 4 * fsm.SessionsMax

var (
	errTicketOld = resp.NewFailure(resp.CauseClusterDown,
		"CLUSTERDOWN The home shard has not confirmed the session in time; nothing was executed")
	errSessionCopies = resp.NewFailure(resp.CauseMaxMemory,
		"OOM This shard has not deleted the sessions that have ended yet; nothing was executed")
)

// claimResult is the state of a session on the home shard just before a claim.
type claimResult struct {
	key          []byte // the session's key; empty if there is no such session
	generation   uint64 // distinguishes successive sessions with the same key
	floor        uint64 // see fsm.Session
	acknowledged uint64 // the client's argument, whose place in the call the ticket takes

	// executed is set if the home shard has itself executed the call. A retry may reach another shard if the call
	// deleted its key, and the placement rule has since spread that key's prefix over all shards. No slot move has
	// carried the session along in that case, so the ticket carries the reply.
	executed bool
	reply    []byte // the stored reply of that execution; empty if it was not kept
}

// A ticket permits a shard to execute one ONCE call. It is encoded as follows, with big-endian integers of 8 bytes:
//
//	ticketMark | sweeps | moves | generation | floor | acknowledged | reply size | reply | key
//
// The part from the generation on is the encoded claimResult. The reply size is 0 unless the call was executed, and
// otherwise one more than the reply's length.
type ticket struct {
	claimedAfter shard.Moment // the executing shard's position before it sent the claim
	claimResult
}

const (
	ticketArg         = 3 // the ticket replaces ONCE's acknowledged sequence number
	ticketMark        = 'T'
	ticketHeaderBytes = 1 + 6*8
)

func (c *claimResult) encode() []byte {
	var replySize uint64
	if c.executed {
		replySize = uint64(len(c.reply)) + 1
	}
	return slices.Concat(appendNumbers(nil, c.generation, c.floor, c.acknowledged, replySize), c.reply, c.key)
}

func encodeTicket(claimedAfter shard.Moment, result []byte) []byte {
	return append(appendNumbers([]byte{ticketMark}, claimedAfter.Sweeps, claimedAfter.Moves), result...)
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// parseTicket must not trust b. If a shard starts to require tickets (shard.Unite) while a call is on its way to the
// log, b is the client's own argument.
func parseTicket(b []byte) (t ticket, ok bool) {
	if len(b) < ticketHeaderBytes || b[0] != ticketMark {
		return t, false
	}
	var replySize uint64
	rest := b[1:]
	for _, n := range []*uint64{
		&t.claimedAfter.Sweeps, &t.claimedAfter.Moves, &t.generation, &t.floor, &t.acknowledged, &replySize,
	} {
		*n = binary.BigEndian.Uint64(rest)
		rest = rest[8:]
	}
	t.executed = replySize > 0
	if t.executed {
		replySize--
	}
	if replySize > uint64(len(rest)) {
		return t, false
	}
	t.reply = rest[:replySize]
	t.key = rest[replySize:]
	if len(t.reply) == 0 {
		return t, true
	}
	_, err := resp.ParseStored(t.reply)
	return t, err == nil
}

// IsOnce reports whether c is a ONCE call.
func IsOnce(c fsm.Call) bool { return len(c.Args) > onceArgs && isOption(c.Args[0], "ONCE") }

// ClaimCalls returns one claim for each ONCE call in req, to be sent to the home shard.
func ClaimCalls(req *fsm.Request) (claims []fsm.Call) {
	user := []byte(req.Caller)
	for _, c := range req.Calls {
		if IsOnce(c) {
			session := c.Args[1]
			sequence, acknowledged := c.Args[2], c.Args[3]
			args := [][]byte{[]byte(claimCommand), session, sequence, acknowledged, user}
			claims = append(claims, fsm.Call{Args: args})
		} else if string(c.Args[0]) == "ACTAS" { // the following calls belong to another user
			user = c.Args[1]
		}
	}
	return claims
}

// WithTickets returns a copy of calls in which each ONCE carries a ticket built from the replies to ClaimCalls.
// claimedAfter must have been read before the claims were sent. The argument is always overwritten, so clients cannot
// forge a ticket.
func WithTickets(calls []fsm.Call, claimedAfter shard.Moment, replies []resp.Reply) []fsm.Call {
	calls = slices.Clone(calls)
	for i, c := range calls {
		if IsOnce(c) {
			calls[i].Args = slices.Clone(c.Args)
			calls[i].Args[ticketArg] = encodeTicket(claimedAfter, replies[0].Bytes)
			replies = replies[1:]
		}
	}
	return calls
}

// claim runs on the home shard, with the arguments "session sequence acknowledged user". It updates the session as ONCE
// would, without executing a command, and replies with a claimResult. If the sequence numbers are invalid the reply is
// empty, which yields an invalid ticket.
func (t *versionTable) claim(tx *fsm.Txn, args [][]byte) resp.Reply {
	sequence, acknowledged, bad := parseSequenceNumbers(args)
	if bad.IsError() {
		return resp.NewBulkString("")
	}
	result := claimResult{acknowledged: acknowledged}
	sessionName, user := args[1], string(args[4])
	key := t.sessionKeyOf(tx, user, sessionName)
	session, _ := tx.Session(key)
	if session == nil {
		return resp.NewBulk(result.encode())
	}
	result.key = key
	result.generation = session.Born
	result.floor = session.Floor
	if done := session.Find(sequence); done != nil {
		result.executed = true
		result.reply = done.Reply
	}
	reply := resp.NewBulk(result.encode())
	if sequence > session.Floor {
		session.Merge(&fsm.Session{Floor: acknowledged, Highest: sequence})
		tx.SaveSession(key, session)
	}
	return reply
}

// findSessionCopy is findSession for a shard other than the home shard. It validates the call's ticket, and returns the
// shard's copy of the session, brought up to date with the ticket. If the call has to be repeated later, it aborts the
// transaction with tx.CutOff, which does not return.
func (t *versionTable) findSessionCopy(tx *fsm.Txn, r *shard.Record, args [][]byte) (onceCall, resp.Reply) {
	sequence, bad := parseSequence(args[2])
	ticket, hasTicket := parseTicket(args[ticketArg])
	if !hasTicket {
		// Report invalid numbers as such, since no retry would get a ticket for them.
		_, _, bad = parseSequenceNumbers(args)
	}
	if bad.IsError() {
		return onceCall{}, bad
	}
	key := t.sessionKey(tx, args[1])
	session, _ := tx.Session(key)

	// The home shard had no such session, or it has since been replaced by a newer one.
	if hasTicket && (!bytes.Equal(ticket.key, key) || session != nil && session.Born > ticket.generation) {
		return onceCall{}, errNoSession
	}

	// After a sweep or a slot move, this shard may have forgotten that it executed the call. Only a ticket issued
	// since then proves that the session is alive, and so that nothing was forgotten.
	slot, hasKeys, _ := t.Lookup(args[0]).CallSlot(args)
	if !hasTicket || r.SweptSince(ticket.claimedAfter) || hasKeys && r.ArrivedSince(ticket.claimedAfter, slot) {
		if hasKeys {
			tx.CutOff(Moved(slot)) // routers and Cluster clients repeat the call, which gets a new ticket
		}
		tx.CutOff(errTicketOld)
	}
	if session == nil && tx.Sessions() >= sessionCopiesMax {
		tx.CutOff(errSessionCopies)
	}

	session = tx.CopyOfSession(session, ticket.generation)
	session.Forget(ticket.floor)
	if ticket.executed && sequence > session.Floor && session.Find(sequence) == nil {
		session.Add(sequence, ticket.reply)
	}
	return onceCall{key: key, session: session, sequence: sequence, acknowledged: ticket.acknowledged}, resp.Reply{}
}
