package server

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/keywatch/contention"
)

// settleWatched waits for those effects of acknowledged writes that the versions of the watched keys would not show to
// EXEC: the move that a push lets a blocked BLMOVE make, and a key that has come and gone in entries that this node has
// yet to apply.
func (s *session) settleWatched() error {
	t := &s.multi
	s.queues.YieldToMoves(s.life.ctx, s.authorID(), t.watched, s.out.Flush)
	if t.absent.IsEmpty() || s.readsLocally() {
		return nil
	}
	return s.requests.Barrier(false)
}

func (s *session) watchKeys(args [][]byte) resp.Reply {
	if s.multi.open {
		return errWatchInMulti
	}
	db := int(s.options.db.Load())
	begun := time.Now()
	s.multi.awaitTurn(s.life.ctx, s.authorID(), db, args[1:], s.out.Flush)
	s.exec.Waits.AddSince(phase.LockedKey, begun)
	return s.multi.watch(db, args[1:], func(call fsm.Call) resp.Reply {
		return s.replyTo(&fsm.Request{Calls: []fsm.Call{call}, Local: s.readsLocally(), NoTouch: true})
	})
}

func (s *session) unwatch(_ [][]byte) resp.Reply {
	s.multi.unwatch()
	return resp.OK
}

func newContention(broadcast func(message []byte), leading func() bool) *contention.Table {
	send := func(message []byte) { broadcast(append([]byte{nodeinfo.MessageAboutWatches}, message...)) }
	return contention.New(send, leading)
}

// noteRace records whether the transaction has lost the race for its watched keys. No key becomes contended while the
// leader may be of a release that grants no turns.
func (s *session) noteRace(lost bool) {
	if len(s.multi.watched) > 0 && s.engine.Version() >= gate.WatchTurns {
		s.multi.endTurn(int(s.options.db.Load()), lost)
	}
}
