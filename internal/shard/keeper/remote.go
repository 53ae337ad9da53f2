package keeper

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"math"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Service is the name under which other shards reach Keeper.Serve.
const Service = "catalog"

var errMalformed = errors.New("malformed message of another shard")

// question is a batch of idempotent calls for another shard.
type question struct {
	Calls [][][]byte
	Read  bool   `json:",omitempty"`
	Known []byte `json:",omitempty"` // the digest of the replies that the sender expects
}

// here executes calls on the local shard. Failures that are not specific to a call are returned as the error.
func (k *Keeper) here(calls ...fsm.Call) ([]resp.Reply, error) {
	req := &fsm.Request{
		Calls:   calls,
		Users:   fsm.Unchecked,
		Latest:  true,
		NoTouch: true,
	}
	if err := k.Node.DoHere(req); err != nil {
		return nil, err
	}
	for i, reply := range req.Replies {
		if reply.IsError() && (reply.Cause != resp.NoCause || calls[i].Read) {
			return nil, shard.Refusal(reply.Text)
		}
	}
	return req.Replies, nil
}

// ask executes calls on another shard. They must be all reads or all writes. If the replies equal expected, which may
// be nil, they are not sent back.
func (k *Keeper) ask(
	to shard.ID, timeout time.Duration, expected []resp.Reply, calls ...fsm.Call,
) ([]resp.Reply, error) {
	q := question{Read: calls[0].Read}
	for _, c := range calls {
		q.Calls = append(q.Calls, c.Args)
	}
	if expected != nil {
		q.Known = digestOf(encodeReplies(expected))
	}
	request, _ := json.Marshal(q) // cannot fail: a question has only plain fields
	answer, err := k.Peers.Call(to, request, timeout)
	if err != nil {
		return nil, err
	}
	if len(answer) == 0 && expected != nil {
		return expected, nil
	}
	replies, err := resp.ParseStored(answer)
	if err != nil || len(replies.Elems) != len(calls) {
		return nil, errMalformed
	}
	return replies.Elems, nil
}

// Serve handles a request from another shard. It syncs before revealing anything new, so that this shard cannot lose
// state that the other has copied.
func (k *Keeper) Serve(request []byte) ([]byte, error) {
	var q question
	if json.Unmarshal(request, &q) != nil {
		return nil, errMalformed
	}
	calls := make([]fsm.Call, len(q.Calls))
	for i, args := range q.Calls {
		if len(args) == 0 {
			return nil, errMalformed
		}
		calls[i] = fsm.Call{Args: args, Read: q.Read, Aside: q.Read}
	}
	replies, err := k.here(calls...)
	if err != nil {
		return nil, err
	}
	if v := k.Node.View(); v == nil || v.Suspended {
		return nil, shard.ErrSuspended
	}
	answer := encodeReplies(replies)
	if q.Known != nil && bytes.Equal(q.Known, digestOf(answer)) {
		return nil, nil
	}
	return answer, k.Node.Sync()
}

func encodeReplies(replies []resp.Reply) []byte {
	all := resp.NewArray(replies)
	encoded, _ := resp.AppendStored(nil, &all, math.MaxInt32) // cannot fail: the replies are in memory
	return encoded
}

func digestOf(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:]
}
