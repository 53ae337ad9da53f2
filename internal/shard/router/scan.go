package router

import (
	"bytes"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// scanCountDefault is the default of the option COUNT.
const scanCountDefault = 10

// scan executes SCAN. A step stays within consecutive slots of one shard, so the keys come in the order of one
// unsharded node, wherever they move between the steps. If those slots had few keys, the call goes on with the next
// ones.
func (c *Client) scan(call Call) resp.Reply {
	cursor, err := strconv.ParseUint(string(call.Args[1]), 10, 64)
	if err != nil && len(call.Args[1]) > 0 || command.SlotOfCursor(cursor) >= slots.Count {
		return c.host.Do([]Call{call})[0] // an error, or the end
	}
	count := int64(scanCountDefault)
	for i := 2; i+1 < len(call.Args); i += 2 {
		if bytes.EqualFold(call.Args[i], []byte("COUNT")) {
			count, _ = fsm.ParseInt(call.Args[i+1])
		}
	}
	var keys resp.List
	call.Args = slices.Clone(call.Args)
	for goOn := true; goOn; goOn = goOn && cursor != 0 && keys.Len() < count {
		call.Args[1] = strconv.AppendUint(nil, cursor, 10)
		retry := newBackoff()
		place := func(*shard.View) uint16 { return uint16(command.SlotOfCursor(cursor)) }
		step := func(to shard.ID) (refusal resp.Reply) {
			cursor, goOn, refusal = c.scanAt(to, call, cursor, &keys)
			return refusal
		}
		if refusal := c.follow(&retry, place, func() resp.Reply { return step(c.view().Self) },
			step); refusal.IsError() {
			return refusal
		}
	}
	return resp.ArrayOf(resp.NewBulkString(strconv.FormatUint(cursor, 10)), keys.Reply(resp.Array))
}

// scanAt makes a step at one shard, adds its keys, and returns the next cursor. exhausted means that the step has
// reached a slot of another shard.
func (c *Client) scanAt(
	to shard.ID, call Call, cursor uint64, keys *resp.List,
) (next uint64, exhausted bool, refusal resp.Reply) {
	answers, _, refusal := c.askEach([]shard.ID{to}, call)
	if refusal.IsError() {
		return cursor, false, refusal
	}
	a, end := &answers[0], command.SlotOfCursor(cursor)
	defer a.reply.Drop()
	switch {
	case a.reply.IsError():
		return cursor, false, a.reply
	case !a.steady || !a.served.Has(uint16(end)):
		if move := c.view().Map.Move; a.steady && move != nil && move.From == to && move.Range.Has(uint16(end)) {
			c.hints[uint16(end)] = move.To
		}
		return cursor, false, command.Moved(uint16(end))
	}
	for end < slots.Count && a.served.Has(uint16(end)) {
		end++
	}
	err := eachElement(&a.reply.Elems[1], func(key *resp.Reply) {
		if int(fsm.Slot(key.Content())) < end {
			keys.Add(key)
		}
	})
	if err != nil {
		return cursor, false, nodeinfo.ErrorReply(err)
	}
	next, _ = strconv.ParseUint(string(a.reply.Elems[0].Content()), 10, 64)
	if next == 0 || command.SlotOfCursor(next) >= end {
		return command.CursorOfSlot(end), true, resp.Reply{}
	}
	return next, false, resp.Reply{}
}
