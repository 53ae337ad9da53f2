package request

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/raftnode"
)

// The scripts have no spaces, at which clientCall splits.
const (
	pollScript = "EVAL if(redis.call('exists',KEYS[2])==0)then--[[]]return(redis.call('rpoplpush',KEYS[1],'active'))end 2 q paused"
	look       = "EVAL return(redis.call('llen',KEYS[1])) 1 q"
)

// must executes a request, and returns its replies and how many entries it has added to the log.
func (n *fakeNode) must(req *fsm.Request) (replies string, entries uint64) {
	n.t.Helper()
	before := n.machine.Applied().Index
	if err := n.Do(req); err != nil {
		n.t.Fatal(err)
	}
	for i := range req.Replies {
		replies += string(req.Replies[i].Append(nil, 2))
	}
	return strings.Join(strings.Fields(replies), " "), n.machine.Applied().Index - before
}

func TestWritesThatFindNothingAreNotLogged(t *testing.T) {
	n := newFakeNode(t, 0)
	n.must(clientRequest(n, "ZADD due 100 job", "SADD s a", "XADD x 1-1 f v",
		"SCRIPT LOAD "+strings.Fields(pollScript)[1]))
	polls := map[string]string{"LPOP q": "$-1", "RPOP q 2": "*-1", "LMPOP 2 q r LEFT": "*-1", "RPOPLPUSH q r": "$-1",
		"LMOVE q r LEFT LEFT": "$-1", "SPOP q": "$-1", "SMOVE s q b": ":0", "ZPOPMIN q": "*0", "ZPOPMAX q": "*0",
		"ZMPOP 1 q MIN": "*-1",
		"GETDEL q":      "$-1", "DEL q": ":0", "ZREM due other": ":0", "ZREMRANGEBYSCORE due -inf 99": ":0",
		"XTRIM x MAXLEN 5": ":0",
		"LREM q 0 a":       ":0", pollScript: "$-1"}
	for line, want := range polls {
		for _, atomic := range []bool{false, true} {
			req := clientRequest(n, line, "ZCARD due", line)
			req.Atomic = atomic
			if got, entries := n.must(req); got != want+" :1 "+want || entries != 0 {
				t.Errorf("%s: %q, with %d entries", line, got, entries)
			}
		}
		if req := clientRequest(n, line); n.TryRead(req, false, nil) != nodeinfo.Done {
			t.Errorf("%s is not answered without blocking", line)
		}
	}
}

func TestRequestIsLoggedAsAWholeAtItsFirstChange(t *testing.T) {
	n := newFakeNode(t, 0)
	n.must(clientRequest(n, "RPUSH q a b"))
	req := clientRequest(n, "LLEN q", "LPOP empty", "LPOP q", pollScript, "LPOP q")
	if n.TryRead(req, false, nil) != nodeinfo.MustLog || len(req.Replies) > 0 {
		t.Errorf("not left to the log: %v", req.Replies)
	}
	if got, entries := n.must(req); got != ":2 $-1 $1 a $1 b $-1" || entries != 1 {
		t.Errorf("%q, with %d entries", got, entries)
	}
	if stats := n.machine.Stats(); stats.KeyHits != 1 || stats.KeyMisses != 1 {
		t.Errorf("%d hits and %d misses", stats.KeyHits, stats.KeyMisses)
	}
}

func TestEmptyIsNeverAnsweredFromThePast(t *testing.T) {
	for _, line := range []string{"LPOP q", pollScript, look} {
		n := newFakeNode(t, 0)
		n.reader.local = true
		n.barrier = func() error { return raftnode.ErrNoLeader } // a deposed leader
		if err := n.Do(clientRequest(n, line)); !errors.Is(err, nodeinfo.ErrNoLeader) {
			t.Errorf("%s without a leader: %v", line, err)
		}
		if n.TryRead(clientRequest(n, line), false, nil) != nodeinfo.MustWait {
			t.Errorf("%s is answered without a lease", line)
		}
		n.barrier = func() error { return n.writer.write(clientRequest(n, "RPUSH q a")) } // a follower that lags
		req := clientRequest(n, line)
		req.Local = true
		if got, _ := n.must(req); got != "$1 a" && got != ":1" {
			t.Errorf("%s on a follower: %q", line, got)
		}
	}
}

func TestWritesThatFindSomethingWaitForNoBarrier(t *testing.T) {
	n := newFakeNode(t, 0)
	n.must(clientRequest(n, "RPUSH q a"))
	n.barrier = func() error { return errors.New("a read barrier") }
	if n.TryRead(clientRequest(n, "LPOP q"), false, nil) != nodeinfo.MustLog {
		t.Error("not left to the log")
	}
	if got, _ := n.must(clientRequest(n, "LPOP q")); got != "$1 a" {
		t.Errorf("got %q", got)
	}
}

// A client that has only closed its sending side looks the same, so its request is dropped only after an election.
func TestClientThatLeftDuringAnElectionPopsNothing(t *testing.T) {
	for terms, want := range []string{":0", ":1"} {
		n := newFakeNode(t, 0)
		n.barrier = func() error {
			n.view.Term += uint64(terms)
			return n.writer.write(clientRequest(n, "RPUSH q a"))
		}
		req := clientRequest(n, "LPOP q")
		req.Abandoned = func() bool { return true }
		err := n.Do(req)
		n.barrier = nil
		if left, _ := n.must(clientRequest(n, "LLEN q")); left != want ||
			errors.Is(err, nodeinfo.ErrNoLeader) != (terms > 0) {
			t.Errorf("after %d elections: %v, and the length is %s", terms, err, left)
		}
	}
}

func TestScriptsThatWriteHaveClusterRulesOnlyIfTheLogHas(t *testing.T) {
	for version, want := range map[uint32]string{
		gate.ClusterRules - 1: "+OK", gate.ClusterRules: "-ERR Command 'mset'",
	} {
		n := newFakeNodeAt(t, version, 0)
		req := clientRequest(n, "EVAL return(redis.call('mset','a',1,'b',2)) 0")
		req.Clustered = true
		if got, _ := n.must(req); !strings.HasPrefix(got, want) {
			t.Errorf("version %d: %q", version, got)
		}
	}
}

func TestRefusalsApplyToWritesThatFindNothing(t *testing.T) {
	for want, refuse := range map[string]func(n *fakeNode){
		command.NoRoomToDelete.Text: func(n *fakeNode) { n.space = raftnode.SpaceNone },
		command.ErrFollowing.Text:   func(n *fakeNode) { n.readOnly = true },
	} {
		n := newFakeNode(t, 0)
		n.must(clientRequest(n, look))
		refuse(n)
		for _, line := range []string{"LPOP q", pollScript} {
			if n.TryRead(clientRequest(n, line), false, nil) == nodeinfo.Done {
				t.Errorf("%s is answered without blocking", line)
			}
			if got, _ := n.must(clientRequest(n, line)); !strings.HasPrefix(got, "-"+want) {
				t.Errorf("%s: got %q, want %q", line, got, want)
			}
		}
		if got, _ := n.must(clientRequest(n, look)); got != ":0" {
			t.Errorf("a script that only reads: %q", got)
		}
	}
}

func TestTransactionFindsItsNewScript(t *testing.T) {
	n := newFakeNode(t, 0)
	req := clientRequest(n, "EVAL return(1) 0", fmt.Sprintf("SCRIPT EXISTS %x", sha1.Sum([]byte("return(1)"))))
	req.Atomic = true
	if got, _ := n.must(req); got != ":1 *1 :1" {
		t.Errorf("got %q", got)
	}
}

// Client libraries send the text of a script once, and its digest from then on, without waiting for the first reply.
func TestPipelineFindsItsNewScript(t *testing.T) {
	const script = "return(redis.call('del','q'))"
	sha := fmt.Sprintf("%x", sha1.Sum([]byte(script)))
	for next, want := range map[string]string{"evalsha " + sha + " 0": ":0 :0", "SCRIPT EXISTS " + sha: ":0 *1 :1"} {
		n := newFakeNode(t, 0)
		if got, _ := n.must(clientRequest(n, "EVAL "+script+" 0", next)); got != want {
			t.Errorf("%s: %q", next, got)
		}
	}
}

// These repeat the constants of package lane.
const busyAfter, coldRuns = 7, 64

func (n *fakeNode) isTried(line string) bool {
	req := clientRequest(n, line)
	return n.lane.WorthTrying(n.lane.HintOf(req), req)
}

func TestHintsSeparateBusyAndIdleQueues(t *testing.T) {
	n := newFakeNode(t, 0)
	tried := n.isTried
	n.must(clientRequest(n, "LPOP idle"))
	for range busyAfter {
		if !tried("LPOP q") {
			t.Fatal("a few pops have ended the tries")
		}
		n.must(clientRequest(n, "RPUSH q a"))
		n.must(clientRequest(n, "LPOP q"))
	}
	if _, entries := n.must(clientRequest(n, "LPOP idle")); entries != 0 || tried("LPOP q") || tried("SET k v") {
		t.Errorf("%d entries for the idle queue; the busy one is tried: %v", entries, tried("LPOP q"))
	}
	for _, want := range []uint64{1, 0} {
		if _, entries := n.must(clientRequest(n, "LPOP q")); entries != want {
			t.Errorf("the drained queue has cost %d entries, not %d", entries, want)
		}
	}
}

func TestColdScriptsAreTriedAsReads(t *testing.T) {
	n := newFakeNode(t, 0)
	const line = "EVAL return(redis.call('incr','computed')) 0"
	run := func(times int) (tried bool) {
		for range times {
			n.must(clientRequest(n, line))
		}
		return n.isTried(line)
	}
	if run(busyAfter + 1) {
		t.Fatal("a busy script is tried")
	}
	n.beforePropose = func(req *fsm.Request) { req.Cold = true }
	run(1)
	n.beforePropose = nil
	if !run(coldRuns-1) || run(1) {
		t.Error("the script is not tried exactly while it may be cold")
	}
}

func TestSlowScriptsDoNotRunWithoutBlocking(t *testing.T) {
	n := newFakeNode(t, 0)
	eval := func(script string, times int) *fsm.Request {
		req := &fsm.Request{Users: fsm.Unchecked}
		for range times {
			args := call("EVAL", script, "0").Args
			req.Calls = append(req.Calls, n.table.Find(args).CallOf(0, args))
		}
		return req
	}
	const short = "for i = 1, 1000 do end"
	if n.TryRead(eval(short, 1), false, nil) != nodeinfo.MustWait {
		t.Error("a script was compiled")
	}
	n.must(eval(short, 1))
	if n.TryRead(eval(short, 1), false, nil) != nodeinfo.Done {
		t.Error("a short script was not run")
	}
	if n.TryRead(eval(short, 100), false, nil) != nodeinfo.MustWait {
		t.Error("a long pipeline was run")
	}
	for _, script := range []string{
		"while true do end", "while true do redis.call('lpop', 'q') end", "return redis.call('keys', '*')",
	} {
		req := eval(script, 1)
		req.Calls[0] = call("SCRIPT", "LOAD", script)
		n.must(req)
		req = eval(script, 1)
		if n.TryRead(req, false, nil) != nodeinfo.MustWait || len(req.Replies) > 0 {
			t.Errorf("%s: %v", script, req.Replies)
		}
	}
}

func TestLargeSamplesAreNotDrawnWithoutBlocking(t *testing.T) {
	n := newFakeNode(t, 0)
	n.must(clientRequest(n, "SADD s a", "HSET h a 1", "ZADD z 1 a"))
	for _, line := range []string{"SRANDMEMBER s -20000", "HRANDFIELD h -20000", "ZRANDMEMBER z -20000"} {
		req := clientRequest(n, line)
		if n.TryRead(req, false, nil) != nodeinfo.MustWait {
			t.Errorf("%s is answered without blocking", line)
		}
		req.Discard()
	}
}
