package shard

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// The internal commands that carry steps. Pieces use a separate command so that a full shard can reject them.
const (
	StepCommand  = "NODE|SHARD"
	PieceCommand = "NODE|PIECE"
)

// A Step is a logged change to a Record. Any step may be duplicated, delayed or lost. A rejected step changes nothing.
type Step interface {
	// apply checks the step, and then changes the record and the transaction.
	apply(r *Record, tx *fsm.Txn) error
}

// steps maps the name under which a step is logged to its type.
var steps = map[string]reflect.Type{}

// register adds steps to the table. A step's type name and field names are part of the log format and must not change.
func register(all ...Step) bool {
	for _, s := range all {
		steps[nameOf(s)] = reflect.TypeOf(s).Elem()
	}
	return true
}

func nameOf(s Step) string { return strings.ToUpper(reflect.TypeOf(s).Elem().Name()) }

// Call returns the call that logs a step.
func Call(s Step) fsm.Call {
	body, _ := json.Marshal(s) // cannot fail: steps have only plain fields
	if piece, ok := s.(*Piece); ok {
		return fsm.Call{Args: [][]byte{[]byte(PieceCommand), []byte(nameOf(s)), body, piece.Data}}
	}
	return fsm.Call{Args: [][]byte{[]byte(StepCommand), []byte(nameOf(s)), body}}
}

var errUnknownStep = errors.New("unknown step")

// Parse is the reverse of Call.
func Parse(args [][]byte) (Step, error) {
	if len(args) < 3 || steps[string(args[1])] == nil {
		return nil, errUnknownStep
	}
	s := reflect.New(steps[string(args[1])]).Interface().(Step)
	if piece, ok := s.(*Piece); ok {
		piece.Data = args[len(args)-1]
	}
	if json.Unmarshal(args[2], s) != nil { // the text of that error may differ between builds
		return nil, errors.New("malformed step")
	}
	return s, nil
}

// Execute implements StepCommand and PieceCommand.
func Execute(tx *fsm.Txn, args [][]byte) resp.Reply {
	step, err := Parse(args)
	if err == nil {
		err = execute(tx, step)
	}
	if err != nil {
		return Reply(err)
	}
	return resp.OK
}

func execute(tx *fsm.Txn, step Step) error {
	if s, ok := step.(interface{ since() uint32 }); ok && tx.Version() < s.since() {
		return errUnknownStep
	}
	r, err := Decode(tx.Ownership())
	if err != nil {
		tx.Fail(err)
		return err
	}
	_, founds := step.(interface{ founds() })
	_, repairs := step.(interface{ repairs() })
	switch {
	case r == nil && !founds:
		return ErrOff
	case r == nil && tx.Replication().IsInUse():
		return refusef("sharding cannot be turned on while replicate-for or the write fence is set")
	case r == nil:
		r = new(Record)
	case r.Suspended && !repairs:
		return ErrSuspended
	case r.Halted != 0 && !repairs:
		return ErrHalted
	}
	if err := step.apply(r, tx); err != nil {
		return err
	}
	if r.Self == 0 {
		tx.SetOwnership(nil)
	} else {
		r.store(tx)
	}
	return nil
}

// Refusal is the error for a step that was definitely not executed. Like an error reply, it starts with an error code.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Reply converts the refusal to an error reply. Refusals cross shards as text, so the cause is decoded from the text.
func (r Refusal) Reply() resp.Reply { return resp.DecodeError(string(r)) }

// Refusals that callers tell apart.
const (
	ErrOff          Refusal = "ERR sharding is off: see CONFIG SET sharding"
	ErrSuspended    Refusal = "ERR this shard was restored or replaced, and waits for SHARD REPAIR"
	ErrHalted       Refusal = "ERR a SHARD REPAIR is under way: if it was interrupted, send it again"
	ErrNotHome      Refusal = "ERR only the home shard changes the map"
	ErrVersion      Refusal = "ERR the shards have different cluster versions"
	ErrOtherCluster Refusal = "ERR the applicant is a shard of another cluster"
	ErrFull         Refusal = "OOM the slots do not fit within the maxmemory of the target"
	ErrEarly        Refusal = "TRYAGAIN the time of the target has not reached that of the decision"
)

func refusef(format string, args ...any) error { return Refusal("ERR " + fmt.Sprintf(format, args...)) }

// Reply converts a step's error to an error reply.
func Reply(err error) resp.Reply {
	if refusal, ok := errors.AsType[Refusal](err); ok {
		return refusal.Reply()
	}
	return resp.NewError("ERR " + err.Error())
}
