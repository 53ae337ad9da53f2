package command

import (
	"strconv"
	"strings"

	"redoubt/internal/resp"
)

// movedPrefix begins the reply to a call on a slot of another shard.
const movedPrefix = "MOVED "

// Moved returns the reply to a call that was not executed because this shard does not serve its slot. The state machine
// knows no addresses, so the reply has none. The server adds the address, or routes the call.
func Moved(slot uint16) resp.Reply { return resp.NewError(movedPrefix + strconv.Itoa(int(slot))) }

// MovedSlot returns the slot of a reply that Moved has made.
func MovedSlot(reply *resp.Reply) (slot uint16, ok bool) {
	if !reply.IsError() {
		return 0, false
	}
	text, found := strings.CutPrefix(reply.Text, movedPrefix)
	if !found {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 14)
	return uint16(n), err == nil
}
