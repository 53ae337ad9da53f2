package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// popLog applies one log to the node that answers, and to one that only sees the payloads.
type popLog struct {
	*machine
	follower *machine
}

func newPopLog(t *testing.T, halvings uint8) popLog {
	o := fsm.Options{Version: gate.Next, Halvings: halvings}
	return popLog{machine: newMachineWith(t, o), follower: newMachineWith(t, o)}
}

// want logs a call, and checks the beginning of its reply. id may be nil.
func (l popLog) want(id *fsm.PopID, args [][]byte, want string) {
	l.t.Helper()
	entry, req := l.entry(args, false)
	req.Calls[0].Pop = id
	entry.Batches[0].Payload = fsm.AppendRequest(nil, req)
	remote := entry
	remote.Batches = []fsm.Batch{{Payload: entry.Batches[0].Payload}}
	if a, b := l.fsm.Apply([]fsm.Entry{entry}), l.follower.fsm.Apply([]fsm.Entry{remote}); a != nil || b != nil {
		l.t.Fatal(a, b)
	}
	if got := string(req.Replies[0].Append(nil, 3)); !strings.HasPrefix(got, want) {
		l.t.Errorf("%.40q: got %.80q, want %.80q", args, got, want)
	}
	if l.digest() != l.follower.digest() {
		l.t.Fatalf("%.40q: the nodes differ", args)
	}
}

func (l popLog) wantRecovered(id fsm.PopID, want string) {
	l.t.Helper()
	l.want(nil, RecoverPopCall(id).Args, want)
}

func TestDelayedPopIsNotExecuted(t *testing.T) {
	l := newPopLog(t, 0)
	first, second := fsm.PopID{Record: 7, Sequence: 1}, fsm.PopID{Record: 7, Sequence: 2}
	l.want(nil, words("RPUSH q a b"), ":2")
	l.wantRecovered(first, "*0")
	l.want(&first, words("LPOP q"), "-TRYAGAIN")
	l.want(&second, words("LPOP q"), "$1\r\na")
	l.want(&first, words("LPOP q"), "-TRYAGAIN")
	for range 2 {
		l.wantRecovered(second, "*1\r\n$1\r\na")
	}
	l.want(nil, words("LLEN q"), ":1")
}

func TestLongPopsAreRecordedByAllNodes(t *testing.T) {
	l := newPopLog(t, 0)
	for i, c := range []struct{ fill, pop, want string }{
		{"RPUSH q" + strings.Repeat(" job", 20_000), "LPOP q 20000", "*20000\r\n$3\r\njob"},
		{"SADD s " + strings.Repeat("m", 2<<20) + " " + strings.Repeat("n", 2<<20), "SPOP s 2", "~2\r\n$2097152"},
		{"SETRANGE k 5000000 x", "GETDEL k", "$5000001"},
	} {
		id := fsm.PopID{Record: 1, Sequence: uint64(i + 1)}
		l.want(nil, words(c.fill), ":")
		l.want(&id, words(c.pop), c.want)
		l.wantRecovered(id, "*1\r\n"+c.want)
	}
}

func TestPopRecordsAreBounded(t *testing.T) {
	const notKept = "*1\r\n-UNCERTAIN the command was executed"
	l := newPopLog(t, 10) // 32 KB for each reply, and 256 KB for all
	pop := func(record uint64, jobs, size int) fsm.PopID {
		id := fsm.PopID{Record: record, Sequence: 1}
		l.want(nil, words("RPUSH q"+strings.Repeat(" "+strings.Repeat("j", size), jobs)), ":")
		l.want(&id, words(fmt.Sprint("LPOP q ", jobs)), fmt.Sprintf("*%d\r\n$%d\r\nj", jobs, size))
		l.now++
		return id
	}
	l.wantRecovered(pop(100, 1, 33_000), notKept)
	l.wantRecovered(pop(101, 4, 10_000), notKept)
	var ids []fsm.PopID
	for record := range uint64(15) {
		ids = append(ids, pop(record, 1, 20_000))
	}
	l.wantRecovered(ids[0], notKept)
	l.wantRecovered(ids[5], "*1\r\n*1\r\n$20000")
	if bytes := l.fsm.Memory().DataBytes; bytes != 0 {
		t.Errorf("the records count as %d bytes of data", bytes)
	}
	if l.fsm.ExpireDue(l.now+fsm.PopTTL/2) || !l.fsm.ExpireDue(l.now+fsm.PopTTL) {
		t.Error("the records do not expire after their TTL")
	}
}
