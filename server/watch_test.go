package server

import (
	"testing"
	"time"

	"redoubt/fsm"
)

// A key that has come and gone counts if that was after WATCH.
func TestWatchOfAbsentKey(t *testing.T) {
	s := startBlockServer(t)
	c, other := s.dial(t), s.dial(t)
	comeAndGo := func() { other.play(t, []step{{"SET a 1", "OK"}, {"FLUSHALL", "OK"}}) }
	comeAndGo()
	c.play(t, []step{{"WATCH a", "OK"}, {"MULTI", "OK"}, {"EXEC", "*0"}})

	c.play(t, []step{{"WATCH a a", "OK"}, {"WATCH b", "OK"}})
	comeAndGo()
	c.play(t, []step{{"WATCH a", "OK"}, {"MULTI", "OK"}, {"EXEC", "*-1"}, {"MULTI", "OK"}, {"EXEC", "*0"}})
}

func TestWatchOfKeyThatOneEntryCreatesAndDeletes(t *testing.T) {
	s := startBlockServer(t)
	c := s.dial(t)
	c.call("WATCH", "a")
	s.dial(t).play(t, []step{{"MULTI", "OK"}, {"SET a 1", "QUEUED"}, {"DEL a", "QUEUED"}, {"EXEC", ":1"}})
	c.play(t, []step{{"MULTI", "OK"}, {"EXEC", "*-1"}})
}

func TestWatchSeesMoveOfBlockedClient(t *testing.T) {
	s := startBlockServer(t)
	s.queues.SetYieldMax(time.Hour)
	mover := s.waiter("BRPOPLPUSH from to 0")
	watcher := s.dial(t)
	pusher := s.dial(t)
	watcher.play(t, []step{{"WATCH to", "OK"}, {"MULTI", "OK"}})
	pusher.call("CLIENT", "PAUSE", "1000000", "WRITE") // keeps the mover from being served
	push := fsm.Call{Args: [][]byte{[]byte("LPUSH"), []byte("from"), []byte("x")}}
	if err := s.machine.Do(&fsm.Request{Calls: []fsm.Call{push}, Users: fsm.Unchecked}); err != nil {
		t.Fatal(err)
	}
	watcher.send(request("EXEC"))
	eventually(t, "EXEC waits for the move", s.queues.AnyProducers)
	pusher.call("CLIENT", "UNPAUSE")
	watcher.want("*-1\r\n")
	mover.want("$1\r\nx\r\n")
}
