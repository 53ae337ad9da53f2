package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/internal/node/datadir"
	"redoubt/internal/node/offline"
	"redoubt/raftnode"
	"redoubt/test/memfs"
)

// TestReservationSurvivesPowerCuts cuts the power at steps of a reservation, and repeats the reservation as a start
// does.
func TestReservationSurvivesPowerCuts(t *testing.T) {
	t.Parallel()
	disk := vfs.NewCrashableMem()
	aloneOn(t, disk, "SET", "key", "recovered")
	opts := offlineOptions(t, Config{DataDir: "data", RaftListen: "127.0.0.1:0"})
	opts.FS = disk
	recoverInPlace(t, opts)
	aloneOn(t, disk, "APPEND", "key", " and used")

	cuts := &crashes{disk: disk}
	opts.FS = errorfs.Wrap(memfs.AtomicRenames(disk), cuts)
	reservation := offline.Reservation{Founders: map[uint64]string{2: opts.RaftAddr}, Self: 2}
	if err := offline.Reserve(opts, reservation); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(cuts.after); i += 16 {
		opts.FS = cuts.after[i]
		if err := offline.Reserve(opts, reservation); err != nil {
			t.Fatalf("cut %d: %v", i, err)
		}
		d, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
		if err != nil {
			t.Fatal(err)
		}
		err = d.ReadIdentity()
		if id := d.Identity(); err != nil || id.NodeID != 2 || id.Quarantine == nil ||
			d.Missing(datadir.BeforeRecovery) {
			t.Fatalf("cut %d: %+v, %v", i, id, err)
		}
		if err := errors.Join(d.RecordQuarantine(nil), d.Close()); err != nil {
			t.Fatal(err)
		}
		if got, _ := aloneOn(t, opts.FS, "GET", "key"); string(got.Bytes)+got.Text != "recovered and used" {
			t.Fatalf("cut %d: the value is %q", i, got.Bytes)
		}
	}
}

func TestStatelessNodeIsNoSurvivor(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	opts := offlineOptions(t, Config{DataDir: "data", RaftListen: "127.0.0.1:0"})
	opts.FS = disk
	d, err := datadir.Lock(disk, opts.Rand, opts.Root)
	if err != nil {
		t.Fatal(err)
	}
	incarnation, err := d.PendingIncarnation()
	if err != nil {
		t.Fatal(err)
	}
	members, err := raftnode.InitialMembership(7, []raftnode.Member{
		{ID: 1, RaftAddr: opts.RaftAddr, Incarnation: incarnation, Learner: true},
		{ID: 2, RaftAddr: opts.RaftAddr},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.TakePlace(datadir.Place{Members: members}, opts.Now())
	if err := errors.Join(err, d.Close()); err != nil {
		t.Fatal(err)
	}
	if err := openOnDisk(t, disk).Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := offline.OpenSurvivor(opts); err == nil ||
		!strings.Contains(err.Error(), "never held an acknowledged entry") {
		t.Errorf("opening the survivor: %v", err)
	}
}
