package command

import (
	"strconv"
	"strings"

	"redoubt/internal/resp"
)

// movedPrefix begins the reply to a call on a slot of another shard.
const movedPrefix = "MOVED "

// movedMark is the field Int of that reply. A script may return the same text after it has written, and must not be executed again.
const movedMark = 1

// Moved returns the reply to a call that was not executed because this shard does not serve its slot. The state machine
// knows no addresses, so the reply has none. The server adds the address, or routes the call.
func Moved(slot uint16) resp.Reply {
	return resp.Reply{Kind: resp.Error, Int: movedMark, Text: movedPrefix + strconv.Itoa(int(slot))}
}

// MovedSlot returns the slot of a reply that Moved has made.
func MovedSlot(reply *resp.Reply) (slot uint16, ok bool) {
	if !reply.IsError() || reply.Int != movedMark {
		return 0, false
	}
	text, found := strings.CutPrefix(reply.Text, movedPrefix)
	if !found {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 14)
	return uint16(n), err == nil
}
