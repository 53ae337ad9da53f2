package request

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// TestStaleAfterAHold has a transaction wait for a locked key, while a key that it watches changes.
func TestStaleAfterAHold(t *testing.T) {
	for name, do := range map[string]func(*fakeNode, *fsm.Request) error{
		"Do": (*fakeNode).Do,
		"BeginWrite": func(n *fakeNode, req *fsm.Request) error {
			done := make(chan error, 1)
			if n.BeginWrite(req, func(err error) { done <- err }) != nodeinfo.Later {
				return errors.New("not begun")
			}
			return <-done
		},
	} {
		n := newFakeNode(t, 0)
		release := lockKey(t, n, "k")
		n.beforeReceive = func(<-chan struct{}) {
			if err := n.Do(clientRequest(n, "SET fence 1")); err != nil {
				t.Error(err)
			}
			release()
		}
		req := clientRequest(n, "SET a 1", "SET k 1")
		req.Atomic, req.Watched = true, []fsm.Watched{{Key: []byte("fence")}}
		if err := do(n, req); err != nil || !req.Stale || len(req.Replies) != 0 {
			t.Errorf("%s: %v, stale %v, replies %s", name, err, req.Stale, texts(req))
		}
	}
}

// TestOutcomes has a request of three calls, whose attempts end in every way. Each attempt answers one call unless it
// fails.
func TestOutcomes(t *testing.T) {
	n := newFakeNode(t, 0)
	down := nodeinfo.ErrorReply(nodeinfo.ErrNoLeader).Text
	fail, unknown := failure(nodeinfo.ErrNoLeader), failure(nodeinfo.ErrUncertain)
	for _, c := range []struct {
		outcomes []outcome
		want     string
		err      error
	}{
		{[]outcome{{kind: postponed}, blockedBy(lockedKey), {kind: answered}}, "1 2 3 ", nil},
		{[]outcome{{kind: answered}, fail}, "1 " + down + "0 " + down + "0 ", nil},
		{[]outcome{fail}, "", nodeinfo.ErrNoLeader},
		{[]outcome{blockedBy(lockedKey), unknown}, "", nodeinfo.ErrUncertain},
	} {
		req, attempts := clientRequest(n, "INCR a", "INCR a", "INCR a"), 0
		err := n.writer.execute(req, func(req *fsm.Request) outcome {
			return attemptPart(req, len(req.Replies)+1, nil, func(part *fsm.Request) outcome {
				out := c.outcomes[attempts]
				attempts++
				if out.err == nil {
					part.Replies = append(part.Replies, resp.NewInt(int64(attempts)))
					part.Ran++
				}
				return out
			})
		})
		if !errors.Is(err, c.err) || texts(req) != c.want ||
			err == nil && req.Ran != int64(len(req.Replies)-strings.Count(c.want, down)) {
			t.Errorf("%v: %v, %q, ran %d", c.outcomes, err, texts(req), req.Ran)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("an attempt without an outcome went unnoticed")
		}
	}()
	_ = n.writer.execute(clientRequest(n, "INCR a"), func(*fsm.Request) outcome { return outcome{} })
}

// The server checks the rest of a pipeline again if the users change between two attempts.
func TestUsersChangeWithinARequest(t *testing.T) {
	n := newFakeNode(t, 0)
	req := clientRequest(n, "INCR a", "INCR a")
	req.Room = func(_, _ int64) bool { return true }
	err := n.writer.execute(req, func(req *fsm.Request) outcome {
		req.Users = uint64(len(req.Replies)) // only the first attempt has the version of the state
		return attemptPart(req, len(req.Replies)+1, nil, n.logOrRead)
	})
	if err != nil || req.Replies[0].Int != 1 || fsm.LackedRoom(&req.Replies[1]) == 0 || !req.Outdated ||
		req.Unexecuted != 1 {
		t.Errorf("%v, replies %s", err, texts(req))
	}
}

// TestLargeRepliesEndARequest: the replies to a pipeline of writes do not pile up. The calls that are left were not
// executed.
func TestLargeRepliesEndARequest(t *testing.T) {
	if testing.Short() {
		t.Skip("stores 40 MB")
	}
	const pops = 40
	n := newFakeNode(t, 0)
	if err := n.Do(clientRequest(n,
		slices.Repeat([]string{"RPUSH l " + strings.Repeat("v", 1<<20)}, pops)...)); err != nil {
		t.Fatal(err)
	}
	req, length := clientRequest(n, slices.Repeat([]string{"LPOP l"}, pops)...), clientRequest(n, "LLEN l")
	req.Room = func(_, _ int64) bool { return true }
	if err := errors.Join(n.Do(req), n.Do(length)); err != nil {
		t.Fatal(err)
	}
	done := slices.IndexFunc(req.Replies, func(r resp.Reply) bool { return fsm.LackedRoom(&r) > 0 })
	if left := length.Replies[0].Int; done < 1 || done > pops/2 || left != int64(pops-done) ||
		fsm.LackedRoom(&req.Replies[pops-1]) == 0 {
		t.Errorf("%d calls were answered, and %d elements are left", done, left)
	}
}

// TestRefusedCallsAmongOthers checks that the other calls of a request keep their places, also for its tracer, and that
// a held key is skipped if the request says so.
func TestRefusedCallsAmongOthers(t *testing.T) {
	n := newFakeNode(t, 0)
	full := clientRequest(n, "SET a 1", "SET k 1", "SET b 1")
	full.Calls = append(full.Calls, command.SetConfigCall(false, "maxmemory", "1"))
	if err := n.Do(full); err != nil {
		t.Fatal(err)
	}
	defer lockKey(t, n, "k")()
	req := clientRequest(n, "SET x 1", "DEL a", "SET x 1", "DEL k", "SET x 1",
		"EVAL return(redis.call('exists','b')) 0", "DEL b")
	var scripts scriptIndexes
	req.Trace, req.SkipHeld = &scripts, true
	if err := n.Do(req); err != nil {
		t.Fatal(err)
	}
	oom := command.OutOfMemory.Text + "0"
	if want := fmt.Sprintf("%s 1 %[1]s 0 %[1]s 1 1 ", oom); texts(req) != want ||
		!req.Replies[3].IsNull() || !req.Held {
		t.Errorf("got %s, held %v; want %s", texts(req), req.Held, want)
	}
	if !slices.Equal(scripts.called, []int{5}) {
		t.Errorf("the calls that have run scripts: %v", scripts.called)
	}
}

// scriptIndexes notes the calls of a request that have run scripts.
type scriptIndexes struct{ begun, called []int }

func (s *scriptIndexes) Begin(call int) { s.begun = append(s.begun, call) }

func (s *scriptIndexes) Called(call, _ int, _ [][]byte, _ *resp.Reply) {
	s.called = append(s.called, call)
}

// TestRestOfARequest has a request that does not fit into an entry of the log. Nobody notices.
func TestRestOfARequest(t *testing.T) {
	n := newFakeNode(t, 6)
	var scripts scriptIndexes
	req := &fsm.Request{Trace: &scripts}
	want := ""
	for i := range 3 {
		c := call("EVAL", "for i = 1, 170000 do end return redis.call('incr', KEYS[1])", "1", "a")
		c.Script = true
		req.Calls = append(req.Calls, c)
		want += fmt.Sprintf(":%d\r\n", i+1)
	}
	if err := n.writer.write(req); err != nil {
		t.Fatal(err)
	}
	if n.logged["EVAL"] <= len(req.Calls) {
		t.Error("the request has fitted into one entry")
	}
	got := ""
	for _, r := range req.Replies {
		got += string(r.Append(nil, 2))
	}
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if fmt.Sprint(scripts) != "{[0 1 2] [0 1 2]}" {
		t.Errorf("the scripts that have begun, and those that have called a command: %v", scripts)
	}
}

func TestPartsShareReplyQuota(t *testing.T) {
	const size = 100_000
	n := newFakeNode(t, 0)
	if err := n.Do(clientRequest(n, "SET a "+strings.Repeat("x", size))); err != nil {
		t.Fatal(err)
	}
	req := clientRequest(n, "GET a", "GET a", "GET a")
	req.Room = func(_, after int64) bool { return after < 3*size }
	for range req.Calls {
		attemptPart(req, len(req.Replies)+1, nil, func(part *fsm.Request) outcome {
			if err := n.Do(part); err != nil {
				t.Fatal(err)
			}
			return outcome{kind: answered}
		})
	}
	var lacked []int64
	for i := range req.Replies {
		lacked = append(lacked, fsm.LackedRoom(&req.Replies[i])/size)
	}
	if want := []int64{0, 0, 3}; !slices.Equal(lacked, want) {
		t.Errorf("the replies lacked room for %v values, want %v", lacked, want)
	}
}
