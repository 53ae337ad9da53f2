// Package unit divides the calls of a request into units. A unit is a single call or a whole transaction: it is
// executed atomically, and nothing that splits a request may split a unit.
package unit

import "redoubt/internal/redis/resp"

// Mark is the position of a call in its unit. Its values are stored in log entries.
type Mark uint16

// The values of Mark.
const (
	Single    Mark = iota // the call is a unit by itself
	Continues             // the call is in the same transaction as the previous one
	Begins                // the call is the first of a transaction
	beginsIn              // like Begins, for a transaction that is bound to slot 0; the other slots follow
)

// BeginsIn is Begins for a transaction that executes only if the shard accepts writes to slot.
func BeginsIn(slot uint16) Mark { return beginsIn + Mark(slot) }

// At returns the mark of a transaction's i-th call.
func At(i int) Mark {
	if i == 0 {
		return Begins
	}
	return Continues
}

// Slot returns the argument of BeginsIn, if there was one.
func (m Mark) Slot() (slot uint16, ok bool) {
	if m < beginsIn {
		return 0, false
	}
	return uint16(m - beginsIn), true
}

// BeginsTransaction reports whether the call is the first of a transaction.
func (m Mark) BeginsTransaction() bool { return m >= Begins }

// InTransaction reports whether the call is part of a transaction.
func (m Mark) InTransaction() bool { return m != Single }

// Failure returns the reply to a call whose whole unit has failed. All calls of a transaction get the same reply, which
// takes the place of EXEC's array.
func (m Mark) Failure(reply resp.Reply) resp.Reply {
	reply.ForExec = m.InTransaction()
	return reply
}

// Refusal is Failure for a unit that was rejected or rolled back, which EXEC reports as EXECABORT. A redirect stays as
// it is, so that the transaction can follow it.
func (m Mark) Refusal(reply resp.Reply) resp.Reply {
	if m.InTransaction() && reply.Cause != resp.CauseMoved {
		reply = resp.ExecAborted(reply)
	}
	return m.Failure(reply)
}
