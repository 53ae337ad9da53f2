package router

import (
	"fmt"
	"strconv"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Command is the control command that a router sends to its proxy, followed by one of the verbs below. Ordinary
// sessions do not recognize it, and ACL rules do not apply to it.
const Command = "GUEST"

// The verbs of Command.
const (
	// VerbBegin precedes each batch of calls and has no reply: see Begin. After one MovedReply, a proxy gives that
	// reply to every call until the next VerbBegin, so that no call overtakes another.
	VerbBegin = "BEGIN"
	// VerbSlots returns the slots that the shard serves, as text.
	VerbSlots = "SLOTS"
	// VerbUnwatch is like UNWATCH, but without a reply.
	VerbUnwatch = "UNWATCH"
	// VerbExpect takes a key and a version, and acts as if WATCH had seen the key at that version.
	VerbExpect = "EXPECT"
	// VerbMulti is like MULTI, but without the ACL check.
	VerbMulti = "MULTI"
	// VerbExec is like EXEC, but without the ACL check.
	VerbExec = "EXEC"
	// VerbUnblock has the arguments and the reply of CLIENT UNBLOCK.
	VerbUnblock = "UNBLOCK"
	// VerbListen, with prefixes, is CLIENT TRACKING ON BCAST NOLOOP: see Begin.Author.
	VerbListen = "LISTEN"
	// VerbPop takes an fsm.PopID and a call, and executes the call so that its reply is recorded. It needs
	// gate.RepeatablePops, and so does VerbRecover.
	VerbPop = "POP"
	// VerbRecover takes an fsm.PopID, and has the reply of command.RecoverPopCall.
	VerbRecover = "RECOVER"
	// VerbFence takes a pubsub.Fence, broadcasts it, and returns one that has its stamp. It needs gate.OrderedMessages.
	VerbFence = "FENCE"
)

func control(verb string, args ...[]byte) [][]byte {
	return append([][]byte{[]byte(Command), []byte(verb)}, args...)
}

// Mode holds the connection options that a client's proxies inherit.
type Mode uint32

// The bits of Mode. Tracking is CLIENT TRACKING without BCAST.
const (
	RESP3 Mode = 1 << iota
	NoTouch
	Tracking
	NoLoop
	Uncached // the client does not cache what these calls read
	Busy     // with Begin.Router: the first attempt of the blocking call needs no offer
	Traced   // the node of the client has monitors: see TraceNotice
	Silent   // the client has sent CLIENT REPLY OFF, so its calls may queue for any time
)

// Begin holds the arguments of VerbBegin.
type Begin struct {
	Mode Mode
	Wait time.Duration // replaces the timeout of a blocking call unless it is 0
	// Author is the client ID to which writes are attributed, for NOLOOP and for fairness among blocked clients. 0
	// means the proxy itself.
	Author int64
	DB     int // the selected database
	// Addr and Name are for MONITOR, SLOWLOG and ACL LOG. Cluster version 3 does not send them.
	Addr, Name string
	// Router identifies the client's node, if a blocking call follows and the shard has gate.Offers. The proxy then
	// sends an OfferNotice before each attempt.
	Router uint64
}

// nameMax bounds Begin.Name, which travels with each request.
const nameMax = 256

// append appends the encoded VerbBegin call.
func (b Begin) append(dst []byte) []byte {
	args := [][]byte{
		[]byte(VerbBegin), resp.Decimal(int64(b.Mode)), resp.Decimal(int64(b.Wait)), resp.Decimal(b.Author),
		resp.Decimal(int64(b.DB)), []byte(b.Addr), []byte(b.Name[:min(len(b.Name), nameMax)]),
	}
	if b.Router != 0 {
		args = append(args, strconv.AppendUint(nil, b.Router, 10))
	}
	return resp.AppendCommand(dst, Command, args...)
}

// ParseBegin parses the arguments of VerbBegin. It ignores further ones, which a later release may add.
func ParseBegin(args [][]byte) (_ Begin, ok bool) {
	if len(args) < 3 { // cluster version 3 names no database
		return Begin{}, false
	}
	var numbers [4]int64
	for i := range min(len(numbers), len(args)) {
		numbers[i], ok = fsm.ParseInt(args[i])
		if !ok {
			return Begin{}, false
		}
	}
	b := Begin{
		Mode:   Mode(numbers[0]),
		Wait:   time.Duration(numbers[1]),
		Author: numbers[2],
		DB:     int(numbers[3]),
	}
	if len(args) >= 6 {
		b.Addr = string(args[4])
		b.Name = string(args[5])
	}
	if len(args) >= 7 {
		var err error
		if b.Router, err = strconv.ParseUint(string(args[6]), 10, 64); err != nil {
			return Begin{}, false
		}
	}
	return b, b.DB >= 0 && b.DB < fsm.Databases
}

// movedMark is the first byte of a MovedReply, and is not a RESP type. An error reply would not do, because a script
// can forge any error.
const movedMark = '@'

// MovedReply is a proxy's reply to a call that it did not execute because its shard does not serve the slot. owner is 0
// if unknown.
func MovedReply(slot uint16, owner shard.ID) resp.Reply {
	return resp.NewEncoded(fmt.Appendf(nil, "%c%d %d\r\n", movedMark, slot, owner))
}

// The kinds of pushes from a proxy, besides invalidations.
const (
	farewellWord = "farewell"
	waitingWord  = "waiting"
	idleWord     = "idle"
	offerWord    = "offer"
	traceWord    = "trace"
)

func notice(kind string, args [][]byte) []byte {
	return resp.NewPush([]resp.Reply{resp.NewBulkString(kind), resp.ArrayFrom(args, resp.NewBulk)}).Append(nil, 3)
}

// Farewell returns the last message that a proxy sends when its node stops. It guarantees that unanswered calls were
// not executed.
func Farewell() []byte { return notice(farewellWord, nil) }

// WaitingNotice returns the message that a proxy sends when a blocking call starts to wait. args is the call with which
// another node can resume the wait, with XREAD's $ resolved to an ID. sawEmpty, which requires Begin.Router, says that
// the keys were empty and the call may therefore time out.
func WaitingNotice(args [][]byte, sawEmpty bool) []byte {
	if sawEmpty {
		return notice(idleWord, args)
	}
	return notice(waitingWord, args)
}

// TraceNotice is what a proxy sends ahead of the reply to a script in the mode Traced: see recorder.Traces.
func TraceNotice(call, trace string) []byte {
	return notice(traceWord, [][]byte{[]byte(call), []byte(trace)})
}

// OfferNotice asks for the permission to attempt a blocking call once. The router answers with one byte, or closes the
// proxy.
func OfferNotice() []byte { return notice(offerWord, nil) }

// The answers to OfferNotice.
const (
	AcceptOffer byte = '+'
	repeatOffer byte = '?'
)
