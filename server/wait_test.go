package server

import "testing"

// Synced is part of lateSyncer.
func (e *fakeEngine) Synced() func() bool {
	return func() bool { return !e.unsynced.Load() }
}

// TestWaitAOFCountsEndedSyncs: the first number of the reply is 1 only if the engine says that its sync has ended.
func TestWaitAOFCountsEndedSyncs(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	if got := c.call("WAITAOF", "1", "0", "0"); got != "*2\r\n:1\r\n:1\r\n" {
		t.Errorf("after the sync: %q", got)
	}
	s.engine.unsynced.Store(true)
	if got := c.call("WAITAOF", "1", "2", "1"); got != "*2\r\n:0\r\n:1\r\n" {
		t.Errorf("before the sync: %q", got)
	}
}
