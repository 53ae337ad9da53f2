package bounds

import (
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/command"
)

// form is a way in which calls reach the state machine.
type form struct {
	name      string
	allows    func(spec *command.Spec, c *testCase) bool
	request   func(spec *command.Spec, calls [][][]byte) *fsm.Request
	repeats   bool // a request has several calls
	allAnswer bool // all nodes make the replies
	wordsMax  int  // of a call; 0: any number
}

var forms = []form{
	{name: "alone", allows: lacks(0), request: alone},
	{name: "multi", allows: lacks(command.Internal | command.NoMulti), request: inMulti, repeats: true},
	{name: "script", allows: lacks(command.Internal | command.NoScript), request: inScript, repeats: true,
		allAnswer: true, wordsMax: 7000},
	{name: "once", allows: returnsMuch, request: inOnce, allAnswer: true},
}

func lacks(flags command.Flags) func(*command.Spec, *testCase) bool {
	return func(spec *command.Spec, _ *testCase) bool { return spec.Flags&flags == 0 }
}

// returnsMuch reports whether ONCE takes a call, and differs from the call alone: all nodes need the reply.
func returnsMuch(spec *command.Spec, c *testCase) bool {
	return spec.Flags&(command.Internal|command.Blocking) == 0 && c.changes &&
		c.amounts[returned] > int64(10*trialShape.count)
}

func request(atomic bool, calls ...fsm.Call) *fsm.Request {
	room := func(_, after int64) bool { return after <= unitBytes() } // as a server grants it to the replies of reads
	return &fsm.Request{
		Calls:     calls,
		Atomic:    atomic,
		Users:     fsm.Unchecked,
		Room:      room,
		Clustered: needsCluster(calls[len(calls)/2].Args),
	}
}

// needsCluster reports whether a call, or a script with these arguments, is refused unless its client speaks Cluster.
func needsCluster(args [][]byte) bool {
	return slices.ContainsFunc(args[:min(len(args), 5)], func(arg []byte) bool { return string(arg) == "CLUSTERSCAN" })
}

func write(words ...string) fsm.Call {
	var c fsm.Call
	for _, word := range words {
		c.Args = append(c.Args, []byte(word))
	}
	return c
}

func alone(spec *command.Spec, calls [][][]byte) *fsm.Request {
	return request(false, spec.CallOf(0, calls[0]))
}

// inMulti returns a transaction that writes before the calls and deletes the value after them, so that their replies
// can't come from the state before or after the entry.
func inMulti(spec *command.Spec, calls [][][]byte) *fsm.Request {
	req := request(true, write("EXPIRE", "big", "100000"))
	for _, args := range calls {
		req.Calls = append(req.Calls, spec.CallOf(0, args))
	}
	req.Calls = append(req.Calls, write("DEL", "big"))
	return req
}

// callAll is a script that makes calls of ARGV[1] words each, and returns all replies.
const callAll = `local words, replies = tonumber(ARGV[1]), {}
for i = 2, #ARGV, words do replies[#replies + 1] = redis.pcall(unpack(ARGV, i, i + words - 1)) end
return replies`

func inScript(_ *command.Spec, calls [][][]byte) *fsm.Request {
	eval := write("EVAL", callAll, "0", strconv.Itoa(len(calls[0])))
	eval.Args = append(eval.Args, slices.Concat(calls...)...)
	return request(false, eval)
}

func inOnce(_ *command.Spec, calls [][][]byte) *fsm.Request {
	once := write("ONCE", "session", "1", "0")
	once.Args = append(once.Args, calls[0]...)
	return request(false, once)
}
