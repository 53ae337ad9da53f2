package lineage

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/recovery"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

// serveState adds a line without a roster, whose base is a real state with the member old:1.
func (s *site) serveState(hashes ...archive.Hash) {
	fs := vfs.NewMem()
	m := must(fsm.Open(fsm.Options{FS: fs, Dir: "/state", Exec: must(command.NewTable()).Exec, Logger: engine.Quiet{}}))
	meta := must(raftnode.InitialMembership(1, []raftnode.Member{{ID: 1, RaftAddr: "old:1"}}))
	must(0, m.Apply([]fsm.Entry{{Position: fsm.Position{Index: 1, Term: 1}, Meta: meta}}))
	must(0, m.Checkpoint("/base"))
	must(0, m.Close())
	w := must(archive.OpenWriter(s.Context(), s.store, first, s.recipients))
	must(w.Append(s.Context(), []*pb.Entry{{Index: new(uint64(2)), Term: new(uint64(2))}}, hashes))
	_, _, err := w.WriteBase(s.Context(), archive.Checkpoint{
		FS:     fs,
		Dir:    "/base",
		Index:  1,
		Time:   minute(0),
		Verify: fsm.VerifyTable,
	})
	must(0, err)
	s.Recovery = recovery.Options{FS: fs, Rand: rand.Uint64, Now: time.Now, Root: "/data", NodeID: 1, RaftAddr: "a:1"}
	s.RestoreTo = minute(1)
	s.Logger = zap.NewNop()
}

// wantFailure checks that a restore fails, leaves nothing behind, and is reported.
func (s *site) wantFailure(w *Watch, why string) {
	s.Helper()
	err := w.Restore(s.Context())
	left := must(s.Recovery.FS.List("/data"))
	if f := w.Look(s.Context()); err == nil || len(left) > 0 || f.RestoreStatus != Blocked || !strings.Contains(f.Why, why) {
		s.Errorf("the restore returns %v, and leaves %v and the facts %+v", err, left, f)
	}
}

func TestRestoreWaitsAtWrongHash(t *testing.T) {
	s := newSite(t)
	s.serveState(archive.Hash{Index: 2, Sum: 1})
	s.wantFailure(s.want(History, Restorable, ""), "does not lead to the state")
}

func TestRestoreFindsMembersWithoutRoster(t *testing.T) {
	s := newSite(t)
	s.serveState()
	s.running = []Sighting{{Addr: "old:1", Cluster: 1}}
	w := s.want(History, Restorable, "")
	s.wantFailure(w, "old:1")
	s.running = nil
	s.now += retryMin
	must(0, w.Restore(t.Context()))
	parent := must(datadir.Inspect(s.Recovery.FS, "/data")).Identity.Parent
	if parent.Index != 2 || parent.RestoredTo != minute(1).UnixMilli() || parent.Supersedes != 1 {
		t.Errorf("the parent is %+v", parent)
	}
}
