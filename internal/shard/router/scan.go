package router

import (
	"bytes"
	"cmp"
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

// cursorMark is the bit that the cursors of all shards have: see datatype.CursorOf.
const cursorMark = 1 << 52

// firstSpread is the cursor that follows the last home key.
const firstSpread = 1

// scan executes SCAN. If the database has home keys, they come first, with the cursors of the home shard, so that a
// scan from before SHARD SPREAD misses none. The cursors for the spread keys then lack cursorMark.
func (c *Client) scan(call Call) resp.Reply {
	cursor, err := strconv.ParseUint(string(call.Args[1]), 10, 64)
	if err != nil && len(call.Args[1]) > 0 || command.SlotOfCursor(cursor) >= slots.Count {
		return c.host.Do([]Call{call})[0] // an error, or the end
	}
	var keys resp.List
	var refusal resp.Reply
	mixed := c.view().Map.Placement.HasHomeKeys(call.DB)
	switch {
	case !mixed:
	case cursor == firstSpread:
		cursor = 0
	case cursor > 0 && cursor < cursorMark:
		cursor |= cursorMark
	default:
		cursor, refusal = c.scanHome(call, &keys)
		if refusal.IsError() {
			return refusal
		}
		if cursor != 0 || keys.Len() >= scanCount(call) {
			return scanReply(cmp.Or(cursor, firstSpread), &keys)
		}
	}
	cursor, refusal = c.scanSpread(call, cursor, &keys)
	if refusal.IsError() {
		return refusal
	}
	if mixed {
		cursor &^= cursorMark
	}
	return scanReply(cursor, &keys)
}

func scanReply(cursor uint64, keys *resp.List) resp.Reply {
	return resp.ArrayOf(resp.NewBulkString(strconv.FormatUint(cursor, 10)), keys.Reply(resp.Array))
}

func scanCount(call Call) int64 {
	count := int64(scanCountDefault)
	for i := 2; i+1 < len(call.Args); i += 2 {
		if bytes.EqualFold(call.Args[i], []byte("COUNT")) {
			count, _ = fsm.ParseInt(call.Args[i+1])
		}
	}
	return count
}

// scanHome runs one SCAN step over the home keys, appends the results to keys, and returns the next cursor.
func (c *Client) scanHome(call Call, keys *resp.List) (next uint64, refusal resp.Reply) {
	p := c.view().Map.Placement
	for retry := newBackoff(); ; {
		answers, _, refusal := c.askEach([]shard.ID{shard.Home}, call)
		if !refusal.IsError() {
			next, refusal = takeKeys(&answers[0].reply, keys, func(key []byte) bool { return !p.Spreads(call.DB, key) })
		}
		if !c.again(&retry, shard.Home, &refusal) {
			return next, refusal
		}
	}
}

// takeKeys consumes the reply of one shard, adds the keys that are wanted, and returns the cursor.
func takeKeys(reply *resp.Reply, keys *resp.List, wanted func(key []byte) bool) (next uint64, refusal resp.Reply) {
	if reply.IsError() {
		return 0, *reply
	}
	err := eachElement(&reply.Elems[1], func(key *resp.Reply) {
		if wanted(key.Content()) {
			keys.Add(key)
		}
	})
	if err != nil {
		return 0, nodeinfo.ErrorReply(err)
	}
	next, _ = strconv.ParseUint(string(reply.Elems[0].Content()), 10, 64)
	return next, resp.Reply{}
}

// scanSpread adds spread keys and returns the next cursor. Each step covers consecutive slots of one shard, so keys
// appear in the same order as on an unsharded node even if slots move between steps. If a step yields few keys, the
// scan continues with the next slots.
func (c *Client) scanSpread(call Call, cursor uint64, keys *resp.List) (next uint64, refusal resp.Reply) {
	count := scanCount(call)
	call.Args = slices.Clone(call.Args)
	for more := true; more; more = more && cursor != 0 && keys.Len() < count {
		call.Args[1] = strconv.AppendUint(nil, cursor, 10)
		retry := newBackoff()
		place := func(*shard.View) uint16 { return uint16(command.SlotOfCursor(cursor)) }
		step := func(to shard.ID) (refusal resp.Reply) {
			cursor, more, refusal = c.scanAt(to, call, cursor, keys)
			return refusal
		}
		if refusal := c.follow(&retry, place, func() resp.Reply { return step(c.view().Self) },
			step); refusal.IsError() {
			return 0, refusal
		}
	}
	return cursor, resp.Reply{}
}

// scanAt runs one SCAN step on a shard, appends the results to keys, and returns the next cursor. exhausted is set if
// the step reached another shard's slot.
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
	p := c.view().Map.Placement
	next, refusal = takeKeys(&a.reply, keys, func(key []byte) bool {
		return int(fsm.Slot(key)) < end && (to != shard.Home || p.Spreads(call.DB, key))
	})
	if refusal.IsError() {
		return cursor, false, refusal
	}
	if next == 0 || command.SlotOfCursor(next) >= end {
		return command.CursorOfSlot(end), true, resp.Reply{}
	}
	return next, false, resp.Reply{}
}
