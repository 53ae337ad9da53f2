package simdisk

import (
	"bytes"
	"math"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/engine"
	"redoubt/raftnode/raftlog"
)

func TestRaftLogSurvivesKillsAndPowerCuts(t *testing.T) {
	payload := func(index uint64) []byte { return bytes.Repeat([]byte{byte(index)}, 20_000) }
	synctest.Test(t, func(t *testing.T) {
		const appends, delay = 5, time.Millisecond
		d := New(t.TempDir(), 1)
		defer d.Forget()
		d.Slow(delay)
		opts := raftlog.Options{Dir: t.TempDir(), MemTableBytes: 256 << 10, Logger: engine.Quiet{}}
		acked, losses := uint64(1), 0
		for round := range 20 {
			m := d.Mount()
			opts.FS = m
			log := value(raftlog.Open(opts))
			if round >= 10 {
				log.AllowPieces()
			}
			if round == 0 {
				must(log.Bootstrap())
			}
			last := value(log.LastIndex())
			if last < acked || last > acked+1 {
				t.Fatalf("round %d: the log ends at %d, and %d was acknowledged", round, last, acked)
			}
			if round > 0 {
				losses += int(acked + 1 - last)
				for _, e := range value(log.Entries(2, last+1, math.MaxUint64)) {
					expect(t, "intact entry", bytes.Equal(e.GetData(), payload(e.GetIndex())), true)
				}
			}
			done := make(chan error)
			go func() {
				for i := last + 1; i <= last+4*appends; i++ {
					must(log.Append(nil, []*pb.Entry{{Term: new(uint64(1)), Index: new(i), Data: payload(i)}}, true))
				}
				done <- log.Close()
			}()
			time.Sleep(appends*delay + delay/2)
			acked = value(log.LastIndex())
			expect(t, "appends before the kill", acked-last, appends)
			m.Detach()
			if round%3 != 0 {
				d.CutPower()
			}
			must(<-done)
			expect(t, "open files", len(m.OpenFiles()), 0)
			m.Release()
		}
		expect(t, "some unacknowledged entries were lost", losses > 0, true)
	})
}

func TestClosingAWALIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, m := start(t, 0)
		log := value(raftlog.Open(raftlog.Options{FS: m, Dir: "log", MemTableBytes: 256 << 10, Logger: engine.Quiet{}}))
		d.Slow(time.Second)
		began := time.Now()
		must(log.Close())
		expect(t, "duration", time.Since(began), 0)
	})
}
