package router

import (
	"errors"
	"fmt"
	"slices"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// Replies from other shards are normally streamed to the client. The router buffers a reply only to merge it with
// others or while an earlier call is being retried, and then charges it to the client.

// freeBytes is the size up to which a reply is buffered without charge, so that memory pressure never loses an
// acknowledgement.
const freeBytes = 256

// errRefused ends the reading of a stream for which Host.Reserve has no room.
var errRefused = errors.New("no room")

// noRoom returns the error for a reply that exceeds the client's budget.
func (c *Client) noRoom(writes bool) resp.Reply {
	excess := fmt.Sprintf("is larger than maxmemory-clients allows for one client (%d MB)", c.host.ReserveMax()>>20)
	if writes {
		return resp.NewFailure(resp.CauseUncertain, "UNCERTAIN the reply to the write "+excess)
	}
	return resp.NewError("ERR the reply " + excess)
}

// keep buffers a remote reply completely, so that the next one can be read. Local replies are returned unchanged.
// writes says whether the call may have had side effects.
func (c *Client) keep(reply resp.Reply, writes bool) resp.Reply {
	if reply.Kind != resp.Encoded {
		return reply
	}
	whole, err := c.readWhole(reply)
	switch {
	case err == nil:
		return resp.NewEncoded(whole)
	case !errors.Is(err, errRefused):
		return errUncertain
	}
	return c.noRoom(writes)
}

// readWhole returns the bytes of a reply of kind Encoded. After an error it has skipped the rest.
func (c *Client) readWhole(reply resp.Reply) ([]byte, error) {
	if reply.Stream == nil {
		return reply.Bytes, c.charge(int64(len(reply.Bytes)))
	}
	defer reply.Drop()
	var parts [][]byte
	err := reply.Stream.EachPart(func(part []resp.Reply) error {
		parts = append(parts, part[0].Bytes)
		return c.charge(int64(len(part[0].Bytes)))
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(parts...), nil
}

func (c *Client) charge(bytes int64) error {
	if bytes > freeBytes && !c.host.Reserve(bytes) {
		return errRefused
	}
	return nil
}

// keepValues is like keep, but for an array of strings from the node's own shard, which may stream the array and each
// string.
func (c *Client) keepValues(reply resp.Reply) resp.Reply {
	var values []resp.Reply
	defer reply.Drop()
	err := reply.AsStream().EachPart(func(elems []resp.Reply) error {
		defer (&resp.Reply{Elems: elems}).Drop()
		values = slices.Grow(values, len(elems))
		for _, elem := range elems {
			if err := c.charge(elem.Parts().Len); err != nil {
				return err
			}
			value, err := elem.Whole()
			if err != nil {
				return err
			}
			values = append(values, value)
		}
		return nil
	})
	switch {
	case errors.Is(err, errRefused):
		return c.noRoom(false)
	case err != nil:
		return nodeinfo.ErrorReply(err)
	}
	return resp.NewArray(values)
}

// Gather buffers the rest of a reply streamed from another shard. Other replies are returned unchanged.
func (c *Client) Gather(call Call, reply resp.Reply) resp.Reply {
	if reply.Stream == nil {
		return reply
	}
	return c.keep(reply, call.writes())
}

// Decode parses another shard's reply, which must be fully buffered. Long aggregates are returned with a Stream.
// Replies that are not encoded are returned unchanged.
func Decode(reply resp.Reply) resp.Reply {
	if reply.Kind != resp.Encoded {
		return reply
	}
	value, err := resp.Parse(reply.Bytes)
	if err != nil {
		return errUncertain
	}
	return value
}

// withoutForgedCause clears a cause that was inferred from error text if a script may have produced that text. It
// keeps resp.CauseAbandoned, with which a script can only end its own client's connection.
func withoutForgedCause(call Call, reply resp.Reply) resp.Reply {
	if reply.Cause == resp.NoCause || reply.Cause == resp.CauseAbandoned || mustRetry(&reply) {
		return reply
	}
	if spec, _ := call.Spec.Unwrap(call.Args); spec.Flags&command.RunsScript != 0 {
		reply.Cause = resp.NoCause
	}
	return reply
}

// eachElement calls f with the elements of a decoded aggregate, which it consumes.
func eachElement(reply *resp.Reply, f func(elem *resp.Reply)) error {
	s := reply.AsStream()
	if s == nil {
		return nil
	}
	if reply.Stream != nil {
		defer s.Close()
	}
	return s.EachPart(func(elems []resp.Reply) error {
		for i := range elems {
			f(&elems[i])
		}
		return nil
	})
}
