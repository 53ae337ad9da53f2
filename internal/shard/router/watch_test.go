package router

import (
	"testing"

	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// The node may hold keys that were watched before sharding began, which no other shard would compare.
func TestTransactionDoesNotLeaveItsWatchedKeys(t *testing.T) {
	s := newStage(t, func(shard.ID, string) string { return "+OK\r\n" })
	writes := Transaction{Calls: s.calls("INCR a"), Watched: true}
	if _, whole := s.Exec(writes); whole.Kind != resp.NullArray {
		t.Errorf("EXEC: %v", whole)
	}
	s.Watch(s.calls("WATCH a")[0], nil)
	if _, whole := s.Exec(writes); whole.Kind != resp.NullArray {
		t.Errorf("EXEC after another WATCH: %v", whole)
	}
	s.expectReceived(t, "2: WATCH a")
}
