package router

import (
	"fmt"
	"strconv"
	"time"

	"redoubt/internal/resp"
	"redoubt/internal/shard"
)

// Command begins the calls with which a node controls its guest. The second word is one of the verbs below. Other sessions do
// not know the command, and the rules of the user do not apply to it.
const Command = "GUEST"

// The verbs of Command.
const (
	// VerbBegin precedes the calls that travel together, and has no reply: see ParseBegin. Once a guest has sent
	// MovedReply, it answers all calls with that reply until the next VerbBegin, so that no call overtakes another.
	VerbBegin = "BEGIN"
	// VerbSlots returns the slots that the shard serves, as text.
	VerbSlots = "SLOTS"
	// VerbUnwatch is UNWATCH without a reply.
	VerbUnwatch = "UNWATCH"
	// VerbExpect, with a key and a version, is WATCH of a key that had this version.
	VerbExpect = "EXPECT"
	// VerbMulti and VerbExec are MULTI and EXEC, for which the user need not have the right.
	VerbMulti, VerbExec = "MULTI", "EXEC"
	// VerbUnblock has the arguments and the reply of CLIENT UNBLOCK.
	VerbUnblock = "UNBLOCK"
	// VerbListen, with prefixes, is CLIENT TRACKING ON BCAST.
	VerbListen = "LISTEN"
)

func control(verb string, args ...[]byte) [][]byte {
	return append([][]byte{[]byte(Command), []byte(verb)}, args...)
}

// Mode has the options of a client's connection that its guests share.
type Mode uint32

// The bits of Mode. All but the first two describe CLIENT TRACKING without BCAST.
const (
	RESP3 Mode = 1 << iota
	NoTouch
	Tracking
	NoLoop
	Uncached // the client does not cache what these calls read
)

func beginCall(mode Mode, wait time.Duration) [][]byte {
	return control(VerbBegin, strconv.AppendUint(nil, uint64(mode), 10), strconv.AppendInt(nil, int64(wait), 10))
}

// ParseBegin parses the arguments of VerbBegin. wait replaces the timeout of a blocking call unless it is 0.
func ParseBegin(args [][]byte) (mode Mode, wait time.Duration, ok bool) {
	if len(args) != 2 {
		return 0, 0, false
	}
	bits, errMode := strconv.ParseUint(string(args[0]), 10, 32)
	ns, errWait := strconv.ParseInt(string(args[1]), 10, 64)
	return Mode(bits), time.Duration(ns), errMode == nil && errWait == nil
}

// movedMark begins MovedReply. RESP does not use it, so no script can forge that reply.
const movedMark = '@'

// MovedReply is the reply of a guest to a call that it has not executed because of a slot that its shard does not serve.
// owner is 0 if it is not known.
func MovedReply(slot uint16, owner shard.ID) resp.Reply {
	return resp.NewEncoded(fmt.Appendf(nil, "%c%d %d\r\n", movedMark, slot, owner))
}

const waitingWord = "waiting"

// WaitingNotice is what a guest sends when a blocking call has begun to wait. args is the call with which another shard
// continues the wait: the $ of XREAD is replaced by an ID.
func WaitingNotice(args [][]byte) []byte {
	return resp.NewPush([]resp.Reply{resp.NewBulkString(waitingWord), resp.ArrayFrom(args, resp.NewBulk)}).Append(nil, 3)
}
