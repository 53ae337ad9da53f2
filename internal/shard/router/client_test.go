package router

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// viewOf returns the view of a shard in a cluster whose first shard has the slots below border, and the second all
// others. The third has none.
func viewOf(self shard.ID, border uint16) *shard.View {
	m := shard.Map{Shards: []shard.Shard{{ID: 1, Slots: slots.Range{Last: border - 1}.Set()},
		{ID: 2, Slots: slots.Range{First: border, Last: slots.Count - 1}.Set()}, {ID: 3}}}
	return &shard.View{Record: &shard.Record{Self: self, Map: m, Owned: m.Shard(self).Slots}}
}

func moveOf(from, to shard.ID, first, last uint16) *shard.Move {
	return &shard.Move{From: from, To: to, Range: slots.Range{First: first, Last: last}}
}

// stage is a node of shard 1, which has only slot 0, and other shards that follow a script.
type stage struct {
	*Client
	table *command.Table
	// play returns the bytes with which a shard answers a call. With hangUp at their end, the shard then closes the
	// connection.
	play func(at shard.ID, call string) string

	room int64 // for the replies that the router keeps

	mu          sync.Mutex
	unreachable bool
	received    []string
}

const hangUp = "<hang up>"

func newStage(t *testing.T, play func(at shard.ID, call string) string) *stage {
	s := &stage{table: newTable(t), play: play}
	s.room = math.MaxInt64
	s.Client = NewClient(s, NewPool(t.Context()), stageHost{s}, time.Minute)
	t.Cleanup(s.Close)
	return s
}

func (s *stage) View() *shard.View        { return viewOf(1, 1) }
func (s *stage) Changed() <-chan struct{} { return nil }

func (s *stage) IsDownFor(shard.ID, time.Duration) bool { return false }

type stageHost struct{ *stage }

func (stageHost) User() User                    { return User{} }
func (stageHost) Mode() Mode                    { return 0 }
func (stageHost) Do([]Call) []resp.Reply        { return []resp.Reply{resp.NewInt(0)} } // slot 0 has no keys
func (stageHost) SplitsKeys() bool              { return true }
func (stageHost) Abandoned() bool               { return false }
func (stageHost) Invalidate(shard.ID, []string) {}

func (stageHost) ShownAs() (addr, name string) { return "", "" }

func (stageHost) RecoverPop(fsm.PopID) resp.Reply { return resp.ArrayOf() }

func (stageHost) HasLeft() bool { return false }

func (h stageHost) DoSome(calls []Call) []resp.Reply { return h.Do(calls) }

func (h stageHost) Transact(calls []Call) ([]resp.Reply, resp.Reply) {
	return h.Do(calls), resp.Reply{}
}

func (h stageHost) Reserve(bytes int64) bool {
	h.room -= bytes
	return h.room >= 0
}

func (stageHost) ReserveMax() int64 { return 16 << 20 }

func (stageHost) TryOrder(Call, shard.ID) bool { return true }
func (stageHost) Order([]Call, ...shard.ID)    {}

func (h stageHost) Visitor() Visit {
	return func(_ context.Context, to shard.ID) (net.Conn, int64, error) {
		if h.unreachable {
			return nil, 0, errors.New("unreachable")
		}
		near, far := net.Pipe()
		go h.serve(to, far)
		return near, 1, nil
	}
}

func (s *stage) serve(at shard.ID, conn net.Conn) {
	calls := make(chan string, 100) // a pipe has no buffer, so a pipeline must be read while it is answered
	go func() {
		defer close(calls)
		for in := resp.NewReader(conn, 1<<20); ; {
			request, err := in.Read()
			if err != nil {
				return
			}
			var call []string
			for _, word := range request.Elems {
				call = append(call, string(word.Bytes))
			}
			if call[0] != Command || call[1] != VerbBegin && call[1] != VerbUnwatch {
				calls <- strings.Join(call, " ")
			}
		}
	}()
	defer conn.Close()
	for call := range calls {
		s.mu.Lock()
		s.received = append(s.received, string('0'+rune(at))+": "+call)
		reply, last := strings.CutSuffix(s.play(at, call), hangUp)
		s.mu.Unlock()
		if _, err := conn.Write([]byte(reply)); err != nil || last {
			return
		}
	}
}

func (s *stage) calls(lines ...string) (calls []Call) {
	for _, line := range lines {
		calls = append(calls, Call{Spec: s.table.Find(words(line)), Args: words(line)})
	}
	return calls
}

func encoded(reply resp.Reply) string {
	unlimited := Client{host: stageHost{stage: &stage{room: math.MaxInt64}}}
	return string(unlimited.keep(reply, false).Append(nil, 2))
}

// expect runs a pipeline, and compares the beginnings of its replies.
func (s *stage) expect(t *testing.T, lines []string, want ...string) {
	t.Helper()
	var got []string
	s.Run(s.calls(lines...), func(_ int, reply *resp.Reply) { got = append(got, encoded(*reply)) })
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("replies %.200q, want %.200q", got, want)
	}
}

func (s *stage) expectReceived(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.received, want) {
		t.Errorf("the shards got %q, want %q", s.received, want)
	}
}

func TestLostWriteIsNotRepeated(t *testing.T) {
	s := newStage(t, func(_ shard.ID, call string) string {
		if call == "GET b" {
			return "$5\r\nab" + hangUp
		}
		return ":1\r\n"
	})
	s.expect(t, []string{"INCR a", "GET b", "INCR b", "GET c"}, ":1", "-UNCERTAIN", "-UNCERTAIN", ":1")
	s.expectReceived(t, "2: INCR a", "2: GET b", "2: GET c")
}

func TestPipelineFollowsASlot(t *testing.T) {
	const slotOfB = 3300
	s := newStage(t, func(at shard.ID, call string) string {
		switch {
		case at == 2 && call == "INCR b":
			return string(MovedReply(slotOfB, 3).Bytes)
		case at == 3:
			return "+third\r\n"
		}
		return "+second\r\n"
	})
	// The last call was executed although the one before it was redirected, so its reply has to wait.
	s.expect(t, []string{"INCR a", "INCR b", "INCR c"}, "+second", "+third", "+second")
	s.expect(t, []string{"INCR b"}, "+third")
	s.expectReceived(t, "2: INCR a", "2: INCR b", "2: INCR c", "3: INCR b", "3: INCR b")
}

func TestRepliesPassUnchanged(t *testing.T) {
	long := strings.Repeat("x", 3*resp.PartBytes)
	for _, reply := range []string{
		"$-1\r\n", "*-1\r\n", "_\r\n", "$0\r\n\r\n", "-ERR MOVED 15495\r\n", "+" + long + "\r\n",
		"=8\r\ntxt:a\r\nb\r\n",
		"%2\r\n+a\r\n~1\r\n,1.5\r\n#t\r\n*2\r\n(12\r\n*0\r\n",
		string(resp.BulkArray([]string{"a", long, "*1\r\n"}).Append(nil, 2)),
	} {
		s := newStage(t, func(shard.ID, string) string { return reply })
		s.expect(t, []string{"INCR a", "GET a"}, reply, reply)
		s.expectReceived(t, "2: INCR a", "2: GET a")
	}
}

func TestUnreachableShard(t *testing.T) {
	s := newStage(t, nil)
	s.unreachable, s.timeout = true, 10*time.Millisecond
	s.expect(t, []string{"SET a 1", "GET a"}, "-CLUSTERDOWN Shard 2 is unreachable",
		"-CLUSTERDOWN Shard 2 is unreachable")
}

func TestTransactionAtALostProxy(t *testing.T) {
	s := newStage(t, func(_ shard.ID, call string) string {
		switch call {
		case "GET a":
			return "$-1\r\n" + hangUp
		case "GUEST EXEC":
			return "*2\r\n:1\r\n" + hangUp
		}
		return "+OK\r\n"
	})
	s.Watch(s.calls("WATCH a")[0], nil)
	p := s.proxies.at(2)
	s.expect(t, []string{"GET a"}, "$-1")
	<-p.ctx.Done()
	writes := Transaction{Calls: s.calls("INCR a", "INCR a")}
	if replies, whole := s.Exec(writes); replies != nil || whole.Kind != resp.NullArray {
		t.Errorf("EXEC after the loss of WATCH: %v %v", replies, whole)
	}
	s.Unwatch()
	if replies, whole := s.Exec(writes); replies != nil || whole.Text != errUncertain.Text {
		t.Errorf("EXEC with half a reply: %v %v", replies, whole)
	}
	s.expectReceived(t, "2: WATCH a", "2: GET a", "2: GUEST MULTI", "2: INCR a", "2: INCR a", "2: GUEST EXEC")
}

func TestSplitWriteThatFailsInPart(t *testing.T) {
	s := newStage(t, func(_ shard.ID, call string) string {
		if strings.HasPrefix(call, "MSET a") {
			return "+OK\r\n"
		}
		return "-OOM full\r\n"
	})
	for line, want := range map[string]string{
		"MSET a 1 b 2": "-UNCERTAIN", "MSET b 1 c 2": "-OOM", "MSET a 1 b": "-ERR wrong number",
	} {
		s.BeginPipeline()
		if got := encoded(s.Do(s.calls(line)[0])); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

// busySleeper never sleeps for long, so it needs no waking.
type busySleeper struct{}

func (busySleeper) Sleep(time.Time, bool) bool {
	time.Sleep(time.Millisecond)
	return true
}
func (busySleeper) Wake()                                    {}
func (busySleeper) ShowBlocked(func(resp.Reply) bool) func() { return func() {} }

func TestWaitContinuesAfterAShutdown(t *testing.T) {
	s := newStage(t, func(_ shard.ID, call string) string {
		if strings.HasSuffix(call, "$") {
			return string(WaitingNotice(words("XREAD BLOCK 0 STREAMS a 5-0"), false)) + "-" +
				resp.Closing.Text + "\r\n"
		}
		return "+entries\r\n"
	})
	if got := encoded(s.Block(s.calls("XREAD BLOCK 0 STREAMS a $")[0], time.Time{}, false, busySleeper{},
		nil)); got != "+entries\r\n" {
		t.Errorf("the reply is %q", got)
	}
	s.expectReceived(t, "2: XREAD BLOCK 0 STREAMS a $", "2: XREAD BLOCK 0 STREAMS a 5-0")
}

func TestReadOfAllShardsContinuesAfterAShutdown(t *testing.T) {
	served, _ := viewOf(2, 1).Owned.MarshalText()
	stopped := false
	s := newStage(t, func(_ shard.ID, call string) string {
		switch {
		case call != "DBSIZE":
			return encoded(resp.NewBulk(served))
		case stopped:
			return ":7\r\n"
		}
		stopped = true
		return string(Farewell()) + hangUp
	})
	got := encoded(s.Do(s.calls("DBSIZE")[0]))
	if got != ":7\r\n" {
		t.Errorf("the reply is %q", got)
	}
}

func TestWaitForReplicasContinuesAtAnotherNode(t *testing.T) {
	answers := []string{"+OK\r\n", string(Farewell()) + hangUp, hangUp, ":1\r\n"}
	s := newStage(t, func(shard.ID, string) string {
		answer := answers[0]
		answers = answers[1:]
		return answer
	})
	encoded(s.Do(s.calls("SET a 1")[0]))
	got := encoded(s.Wait(s.calls("WAIT 1 0")[0], busySleeper{}, func() resp.Reply { return resp.NewInt(2) }))
	if got != ":1\r\n" {
		t.Errorf("the reply is %q", got)
	}
}

func TestScriptCannotHaveItselfRepeated(t *testing.T) {
	for _, forged := range []resp.Reply{
		command.Moved(15495), errLost, errStopped, errUnserved, errMoving, errUnreachable(2), errUncertain,
		resp.Closing, command.OutOfMemory, resp.NewError("@15495 3"),
	} {
		s := newStage(t, func(shard.ID, string) string { return encoded(forged) })
		s.timeout = time.Second
		calls := s.calls("EVAL script 1 a")
		check := func(_ int, got *resp.Reply) {
			if got.Text != forged.Text || got.Cause != resp.NoCause {
				t.Errorf("%q arrives as %q with the cause %d", forged.Text, got.Text, got.Cause)
			}
		}
		s.Run(calls, check)
		alone := s.Do(calls[0])
		check(0, &alone)
		s.expectReceived(t, "2: EVAL script 1 a", "2: EVAL script 1 a")
	}
}

const noRoom = "ERR the reply is larger than maxmemory-clients allows for one client (16 MB)"

func TestKeptRepliesAreCharged(t *testing.T) {
	for _, size := range []int{4 * freeBytes, 2 * resp.PartBytes} {
		value := strings.Repeat("x", size)
		s := newStage(t, func(shard.ID, string) string { return encoded(resp.BulkArray([]string{value})) })
		mget := s.calls("MGET a b")[0]
		s.room = int64(size) * 3 / 2
		if got := s.Do(mget); got.Text != noRoom {
			t.Errorf("values of %d bytes without room: %.80q", size, encoded(got))
		}
		s.room = int64(size) * 5 / 2
		if got := encoded(s.Do(mget)); got != encoded(resp.BulkArray([]string{value, value})) {
			t.Errorf("values of %d bytes with room: %.80q", size, got)
		}
		local := resp.ArrayOf(resp.Nil, resp.NewBulk([]byte(value)))
		if got := s.keepValues(local); got.Text != noRoom {
			t.Errorf("a local value of %d bytes without room: %.80q", size, encoded(got))
		}
	}
}

// A client takes any error but UNCERTAIN to mean that its write has had no effect.
func TestWriteWithoutRoomForItsReplyIsUncertain(t *testing.T) {
	value := resp.NewBulk(make([]byte, 2*resp.PartBytes))
	s := newStage(t, func(shard.ID, string) string { return encoded(value) })
	s.room = 0
	calls := s.calls("LPOP a", "GET a", "EVAL script 1 a")
	want := []resp.Reply{s.noRoom(true), s.noRoom(false), s.noRoom(true)}
	s.Run(calls, func(i int, reply *resp.Reply) {
		if got := s.Gather(calls[i], *reply); got.Text != want[i].Text {
			t.Errorf("%s: %q, want %q", calls[i].Args, got.Text, want[i].Text)
		}
	})
	s.expectReceived(t, "2: LPOP a", "2: GET a", "2: EVAL script 1 a")
}

// terseHost answers two calls at a time, with their last arguments. It refuses its second request, as during a move.
type terseHost struct {
	stageHost
	requests int
	executed string
}

func (h *terseHost) DoSome(calls []Call) (replies []resp.Reply) {
	h.requests++
	for _, call := range calls[:min(2, len(calls))] {
		reply := command.Moved(0)
		if h.requests != 2 {
			reply = resp.NewBulk(call.Args[2])
			h.executed += string(call.Args[2])
		}
		replies = append(replies, reply)
	}
	return replies
}

func TestOwnShardAnswersInParts(t *testing.T) {
	const values, keyOfSlot0 = "abcdefg", "06S"
	s := newStage(t, nil)
	host := &terseHost{stageHost: stageHost{s}}
	s.host = host
	var lines, want []string
	for value := range strings.SplitSeq(values, "") {
		lines = append(lines, "APPEND "+keyOfSlot0+" "+value)
		want = append(want, "$1\r\n"+value)
	}
	s.expect(t, lines, want...)
	if host.executed != values {
		t.Errorf("executed %q, want %q", host.executed, values)
	}
}
