package command

import (
	"bytes"
	"encoding/binary"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// In a sharded cluster, sessions live on the home shard. Any other shard executes a ONCE call only with a ticket, which
// the home shard issues by logging a claim, and then records the call in its own copy of the session. See
// docs/internals/design/clients.md#key-versions-and-sessions.

// sessionCopiesMax leaves room for the copies of sessions that have ended since the last sweep.
const sessionCopiesMax = 4 * fsm.SessionsMax

var (
	errTicketOld = resp.NewFailure(resp.CauseClusterDown,
		"CLUSTERDOWN The home shard has not confirmed the session in time; nothing was executed")
	errSessionCopies = resp.NewFailure(resp.CauseMaxMemory,
		"OOM This shard has not deleted the sessions that have ended yet; nothing was executed")
)

// ticket replaces the acknowledged sequence number in a logged ONCE call. It is encoded as ticketMark, the 8-byte
// integer fields, the reply and the key.
type ticket struct {
	asked        shard.Moment // of the executing shard, before the claim
	born, floor  uint64       // of the session, before the claim
	acknowledged uint64
	// done is len(reply)+1 if the home shard has already recorded the call, and otherwise 0. This can happen because
	// widening the placement rule reassigns a deleted key without a slot move, which is what normally carries sessions
	// along.
	done  uint64
	reply []byte
	key   []byte // of the session; empty if the home has none
}

const (
	ticketArg  = 3
	ticketMark = 'T'
)

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func parseTicket(b []byte) (t ticket, ok bool) {
	numbers := []*uint64{&t.asked.Sweeps, &t.asked.Moves, &t.born, &t.floor, &t.acknowledged, &t.done}
	if len(b) <= 8*len(numbers) || b[0] != ticketMark {
		return t, false
	}
	for i, n := range numbers {
		*n = binary.BigEndian.Uint64(b[1+8*i:])
	}
	rest, size := b[1+8*len(numbers):], max(t.done, 1)-1
	if size > uint64(len(rest)) {
		return t, false
	}
	t.reply, t.key = rest[:size], rest[size:]
	if size > 0 { // a client's own argument gets here if the shard learns of shard.Unite while the call is on its way
		if _, err := resp.ParseStored(t.reply); err != nil {
			return t, false
		}
	}
	return t, true
}

// IsOnce reports whether c is a ONCE call.
func IsOnce(c fsm.Call) bool { return len(c.Args) > onceArgs && isOption(c.Args[0], "ONCE") }

// ClaimCalls returns one claim for each ONCE call in req, to be sent to the home shard.
func ClaimCalls(req *fsm.Request) (claims []fsm.Call) {
	caller := []byte(req.Caller)
	for _, c := range req.Calls {
		if IsOnce(c) {
			args := [][]byte{[]byte(claimCommand), c.Args[1], c.Args[2], c.Args[3], caller}
			claims = append(claims, fsm.Call{Args: args})
		} else if string(c.Args[0]) == "ACTAS" {
			caller = c.Args[1]
		}
	}
	return claims
}

// WithTickets returns a copy of calls in which each ONCE carries a ticket built from the replies to ClaimCalls. asked
// must have been read before the claims were made. The argument is always overwritten, so clients cannot forge a
// ticket.
func WithTickets(calls []fsm.Call, asked shard.Moment, replies []resp.Reply) []fsm.Call {
	calls = slices.Clone(calls)
	for i, c := range calls {
		if IsOnce(c) {
			head := appendNumbers([]byte{ticketMark}, asked.Sweeps, asked.Moves)
			calls[i].Args = slices.Clone(c.Args)
			calls[i].Args[ticketArg] = append(head, replies[0].Bytes...)
			replies = replies[1:]
		}
	}
	return calls
}

// claim updates a session as ONCE would, without executing the wrapped command, and returns the home shard's part of
// the ticket. For invalid sequence numbers that part is empty, which makes ONCE reject them.
func (t *versionTable) claim(tx *fsm.Txn, args [][]byte) resp.Reply {
	sequence, acknowledged, bad := parseSequence(args)
	if bad.IsError() {
		return resp.NewBulkString("")
	}
	key := t.sessionKeyOf(tx, string(args[4]), args[1])
	session, _ := tx.Session(key)
	if session == nil {
		return resp.NewBulk(appendNumbers(nil, 0, 0, acknowledged, 0))
	}
	part := appendNumbers(nil, session.Internal.Born, session.Floor, acknowledged)
	if done := session.Find(sequence); done != nil {
		part = append(appendNumbers(part, uint64(1+len(done.Reply))), done.Reply...)
	} else {
		part = appendNumbers(part, 0)
	}
	part = append(part, key...)
	if sequence > session.Floor {
		session.Merge(&fsm.Session{Floor: acknowledged, Highest: sequence})
		tx.SaveSession(key, session)
	}
	return resp.NewBulk(part)
}

// copiedSession is the equivalent of findSession on shards other than the home shard.
func (t *versionTable) copiedSession(tx *fsm.Txn, r *shard.Record, args [][]byte) (onceCall, resp.Reply) {
	ticket, found := parseTicket(args[ticketArg])
	sequence, _, bad := parseSequence(args)
	if found {
		sequence, _, bad = parseSequence([][]byte{2: args[2], ticketArg: {'0'}})
	}
	if bad.IsError() {
		return onceCall{}, bad
	}
	key := t.sessionKey(tx, args[1])
	session, _ := tx.Session(key)
	if found && (!bytes.Equal(ticket.key, key) || session != nil && session.Internal.Born > ticket.born) {
		return onceCall{}, errNoSession
	}
	slot, keyed, _ := t.Lookup(args[0]).CallSlot(args)
	if !found || r.SweptSince(ticket.asked) || keyed && r.ArrivedSince(ticket.asked, slot) {
		if keyed {
			tx.CutOff(Moved(slot)) // routers and Cluster clients repeat the call, which gets a new ticket
		}
		tx.CutOff(errTicketOld)
	}
	if session == nil && tx.Sessions() >= sessionCopiesMax {
		tx.CutOff(errSessionCopies)
	}
	session = tx.Internal().CopyOfSession(session, ticket.born)
	session.Forget(ticket.floor)
	if ticket.done != 0 && sequence > session.Floor && session.Find(sequence) == nil {
		session.Add(sequence, ticket.reply)
	}
	return onceCall{key, session, sequence, ticket.acknowledged}, resp.Reply{}
}
