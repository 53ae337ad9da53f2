package server

import (
	"redoubt/fsm"
	"redoubt/internal/command"
)

// settleWatched waits for those effects of acknowledged writes that the versions of the watched keys would not show to EXEC: the
// move that a push lets a blocked BLMOVE make, and a key that has come and gone in entries that this node has yet to apply.
func (s *session) settleWatched() error {
	t, g := &s.multi, s.gateway
	g.queues.YieldToMoves(s.life.ctx, uint64(s.id), t.watched, s.out.Flush)
	if t.absent.IsEmpty() {
		return nil
	}
	anyRead := command.WatchCall(t.watched[0].DB, [][]byte{t.watched[0].Key})
	return g.engine.Do(&fsm.Request{Calls: []fsm.Call{anyRead}, Local: s.readsLocally(), NoTouch: true, Users: fsm.Unchecked})
}
