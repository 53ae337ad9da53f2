package router

import (
	"fmt"
	"strconv"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Command begins the calls with which a node controls its proxy. The second word is one of the verbs below. Other
// sessions do not know the command, and the rules of the user do not apply to it.
const Command = "GUEST"

// The verbs of Command.
const (
	// VerbBegin precedes the calls that travel together, and has no reply: see Begin. Once a proxy has sent
	// MovedReply, it answers all calls with that reply until the next VerbBegin, so that no call overtakes another.
	VerbBegin = "BEGIN"
	// VerbSlots returns the slots that the shard serves, as text.
	VerbSlots = "SLOTS"
	// VerbUnwatch is UNWATCH without a reply.
	VerbUnwatch = "UNWATCH"
	// VerbExpect, with a key and a version, is WATCH of a key that had this version.
	VerbExpect = "EXPECT"
	// VerbMulti is MULTI, for which the user need not have the right.
	VerbMulti = "MULTI"
	// VerbExec is EXEC, for which the user need not have the right.
	VerbExec = "EXEC"
	// VerbUnblock has the arguments and the reply of CLIENT UNBLOCK.
	VerbUnblock = "UNBLOCK"
	// VerbListen, with prefixes, is CLIENT TRACKING ON BCAST NOLOOP: see Begin.Author.
	VerbListen = "LISTEN"
)

func control(verb string, args ...[]byte) [][]byte {
	return append([][]byte{[]byte(Command), []byte(verb)}, args...)
}

func appendCall(dst []byte, call [][]byte) []byte {
	return resp.ArrayFrom(call, resp.NewBulk).Append(dst, 2)
}

// Mode has the options of a client's connection that its proxies share.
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
)

// Begin has the arguments of VerbBegin.
type Begin struct {
	Mode Mode
	Wait time.Duration // replaces the timeout of a blocking call unless it is 0
	// Author counts as the author of the writes, for NOLOOP and for the turns of blocked clients. 0 is the proxy.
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

func (b Begin) call() [][]byte {
	number := func(n int64) []byte { return strconv.AppendInt(nil, n, 10) }
	call := control(VerbBegin, number(int64(b.Mode)), number(int64(b.Wait)), number(b.Author), number(int64(b.DB)),
		[]byte(b.Addr), []byte(b.Name[:min(len(b.Name), nameMax)]))
	if b.Router != 0 {
		call = append(call, strconv.AppendUint(nil, b.Router, 10))
	}
	return call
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

// movedMark begins MovedReply. It carries resp.CauseMoved between nodes, which no error can do, because a script may
// return any of those. RESP does not use the mark.
const movedMark = '@'

// MovedReply is the reply of a proxy to a call that it has not executed because of a slot that its shard does not
// serve. owner is 0 if it is not known.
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

// Farewell is the last that a proxy sends when its node stops. The calls that it has not answered were not executed.
func Farewell() []byte { return notice(farewellWord, nil) }

// WaitingNotice is what a proxy sends when a blocking call has taken nothing, and waits. args is the call with which
// another node continues the wait: the $ of XREAD is replaced by an ID. sawEmpty, which needs Begin.Router, says that
// the keys were empty, so that the call may time out.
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
