package mover

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/shard"
	"redoubt/internal/system/failpoint"
)

// Answer is the state of a shard after a request.
type Answer struct {
	Record  *shard.Record `json:",omitempty"` // synced; nil after a piece, and if sharding is off
	Hidden  int64         `json:",omitempty"` // the number of hidden rows
	Page    *shard.Page   `json:",omitempty"` // only after Ask
	Refusal shard.Refusal `json:",omitempty"`
	Arrival logClock      `json:",omitzero"` // when the request arrived; set only by a leader
}

// Serve handles a request that another shard sent with Submit or Ask.
func Serve(n Node, request []byte) ([]byte, error) {
	arrival := readLogClock(n)
	var step shard.Step
	var query *shard.Query
	err := fsm.EachCall(request, func(c fsm.Call) (err error) {
		if len(c.Args) == 2 && string(c.Args[0]) == shard.ScanCommand {
			return json.Unmarshal(c.Args[1], &query)
		}
		step, err = shard.Parse(c.Args)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("request of another shard: %w", err)
	}
	var answer Answer
	if query != nil {
		answer.Page, err = readPage(n, *query)
	} else {
		answer, err = execute(n, step)
	}
	if err != nil {
		return nil, err
	}
	answer.Arrival = arrival
	return json.Marshal(answer)
}

// OnlyReads reports whether a request of Submit has no step.
func OnlyReads(request []byte) bool { return string(request) == string(fsm.AppendCalls(nil, nil)) }

// execute logs step, if not nil, in the local shard and returns the resulting state. It reads the record before
// syncing, so that the returned record is durable.
func execute(n Node, step shard.Step) (answer Answer, err error) {
	if step == nil {
		err = n.Barrier()
	} else {
		err = logStep(n, step)
	}
	if refusal, ok := errors.AsType[shard.Refusal](err); ok {
		return Answer{Refusal: refusal}, nil
	}
	if _, isPiece := step.(*shard.Piece); err != nil || isPiece { // no sync: Ready detects lost pieces
		return answer, err
	}
	if view := n.View(); view != nil {
		answer.Record = view.Record
		answer.Hidden = n.Hidden().Rows
	}
	return answer, n.Sync()
}

// logStep logs a step in the node's own shard.
func logStep(n Node, step shard.Step) error {
	call := shard.Call(step)
	failpoint.ShardSteps.Before(call.Args[1])
	reply, err := n.Log(call)
	failpoint.ShardSteps.After(call.Args[1])
	if err == nil && reply.IsError() {
		return shard.Refusal(reply.Text)
	}
	return err
}

// Submit logs a step in a shard, which may be the node's own, and returns the state of that shard afterwards. A nil
// step only reads the state. After a shard.Refusal the step was not executed.
func Submit(n Node, peers Peers, to shard.ID, step shard.Step, timeout time.Duration) (answer Answer, err error) {
	if view := n.View(); view == nil || view.Self == to {
		answer, err = execute(n, step)
	} else {
		answer, err = send(peers, to, step, timeout)
	}
	if err == nil && answer.Refusal != "" {
		err = answer.Refusal
	}
	return answer, err
}

func send(peers Peers, to shard.ID, step shard.Step, timeout time.Duration) (answer Answer, err error) {
	var calls []fsm.Call
	if step != nil {
		calls = append(calls, shard.Call(step))
	}
	return exchange(peers, to, calls, timeout)
}

func exchange(peers Peers, to shard.ID, calls []fsm.Call, timeout time.Duration) (answer Answer, err error) {
	reply, err := peers.Call(to, fsm.AppendCalls(nil, calls), timeout)
	if err != nil {
		return answer, fmt.Errorf("shard %d: %w", to, err)
	}
	err = json.Unmarshal(reply, &answer)
	return answer, err
}

// Ask reads a page of a shard, which may be the node's own.
func Ask(n Node, peers Peers, to shard.ID, q shard.Query, timeout time.Duration) (*shard.Page, error) {
	if view := n.View(); view == nil || view.Self == to {
		return readPage(n, q)
	}
	answer, err := exchange(peers, to, []fsm.Call{{Args: q.Call().Args}}, timeout) // reads are not encoded
	if err == nil && answer.Page == nil {
		err = fmt.Errorf("shard %d has answered without a page", to)
	}
	return answer.Page, err
}

func readPage(n Node, q shard.Query) (*shard.Page, error) {
	reply, err := n.Read(q.Call())
	if err != nil {
		return nil, err
	}
	return shard.DecodePage(reply)
}
