package lineage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/start/decide"
	"redoubt/internal/shard"
	"redoubt/internal/storage/atomicfile"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// minute returns a time of day that is no whole second.
func minute(n int) time.Time {
	return time.UnixMilli(1_800_000_000_789).Add(time.Duration(n) * time.Minute)
}

// site is an archive and the settings of an empty node.
type site struct {
	*testing.T
	Watch
	keys       Keys
	store      *objectstore.Memory
	recipients archive.Recipients
	now        time.Duration
}

func newSite(t *testing.T) *site {
	t.Parallel()
	return newSerialSite(t)
}

func newSerialSite(t *testing.T) *site {
	s := &site{T: t, store: &objectstore.Memory{}}
	s.Watch = Watch{Location: s.store, Founders: []string{"a:1"}, Clock: func() time.Duration { return s.now }}
	return s
}

// line writes the line of one cluster.
type line struct {
	*archive.Writer
	ctx  context.Context
	last uint64
}

// begin adds a line with one write and no base.
func (s *site) begin(id shard.ID, manifest archive.Line, members ...string) *line {
	store := archive.ShardStore(s.store, uint32(id))
	l := &line{Writer: must(archive.OpenWriter(s.Context(), store, manifest, s.recipients)), ctx: s.Context()}
	l.write(manifest.Created)
	must(0, l.RecordRoster(l.ctx, archive.Roster{Index: 1, Members: members}))
	return l
}

// serve adds a line with a base.
func (s *site) serve(id shard.ID, manifest archive.Line, members ...string) *line {
	l := s.begin(id, manifest, members...)
	l.writeBase(manifest.Created)
	return l
}

// writeBase adds a base at the last entry.
func (l *line) writeBase(at time.Time) {
	fs := vfs.NewMem()
	must(0, atomicfile.WriteIn(fs, "/table", []byte("rows"), func() error { return nil }))
	_, _, err := l.WriteBase(l.ctx, archive.Checkpoint{FS: fs, Dir: "/", Index: l.last, Time: at,
		Verify: func(vfs.FS, string) error { return nil }})
	must(0, err)
}

func (l *line) write(times ...time.Time) {
	for _, at := range times {
		l.last++
		data := binary.AppendUvarint([]byte{1}, uint64(at.UnixMilli()))
		must(l.Append(l.ctx, []*pb.Entry{{Index: new(l.last), Term: new(uint64(1)), Data: data}}, nil))
	}
}

// want checks what a new watch finds.
func (s *site) want(state decide.Archive, why string) {
	s.Helper()
	w := s.Watch
	got, err := w.Look(s.Context())
	if got != state || (err == nil) != (state == decide.ArchiveClean) || !strings.Contains(fmt.Sprint(err), why) {
		s.Errorf("got state %d and %v, want state %d and %q", got, err, state, why)
	}
}

var first = archive.Line{Cluster: 1, Created: minute(0)}

func TestOnlyAnEmptyListingIsClean(t *testing.T) {
	s := newSite(t)
	s.want(decide.ArchiveClean, "")
	s.store.SetFault(func(objectstore.Op, string) error { return errors.New("denied") })
	s.want(decide.ArchiveUnknown, "denied")
	s.store.SetFault(nil)
	s.serve(2, first)
	s.want(decide.ArchiveUsed, "other shards")
	s.begin(1, first)
	must(0, s.store.Delete(t.Context(), "redoubt-archive.json"))
	must(0, s.store.Delete(t.Context(), "lines/0000000000000001.json"))
	s.want(decide.ArchiveUsed, "has an earlier cluster")
}

func TestUnwritableDirectoryIsNotClean(t *testing.T) {
	if os.Getuid() == 0 {
		// Root may write everywhere, but access(2) judges by the real user, which root can change and change back.
		const nobody, unchanged = 65534, -1
		if err := syscall.Setreuid(nobody, unchanged); err != nil {
			t.Skipf("needs a user other than root: %v", err)
		}
		t.Cleanup(func() { must(0, syscall.Setreuid(0, unchanged)) })
	}
	s := newSerialSite(t)
	mountPoint := t.TempDir()
	must(0, os.Chmod(mountPoint, 0o777))
	t.Chdir(mountPoint) // only the owner may search its parents
	s.Location = objectstore.Dir("archive")
	s.want(decide.ArchiveClean, "")
	must(0, os.Chmod(mountPoint, 0o555))
	s.want(decide.ArchiveUnknown, "not mounted")
}

func TestShardAsksHome(t *testing.T) {
	s := newSite(t)
	var home shard.Map
	silence := errors.New("refused")
	s.AskHome = func(context.Context) (shard.Map, error) { return home, silence }
	s.serve(1, first, "home:1")
	s.want(decide.ArchiveUnknown, "home shard")
	silence = nil
	s.want(decide.ArchiveClean, "")
	home = shard.Map{LastID: 2, Shards: []shard.Shard{{ID: 2, Peers: []string{"a:1"}}}}
	s.want(decide.ArchiveUsed, "SHARD REPAIR LOST 2")
	s.serve(2, archive.Line{Cluster: 2, Created: minute(1)}, "a:1")
	s.want(decide.ArchiveUsed, "shard-2")
	home.Shards = nil // the shard was removed
	s.want(decide.ArchiveClean, "")
	home.LastID = 1
	s.want(decide.ArchiveUsed, "does not know")
	silence = errors.New("refused")
	s.want(decide.ArchiveUsed, "home shard")
}

func TestOutageKeepsEvidence(t *testing.T) {
	s := newSite(t)
	s.serve(1, first)
	_, _ = s.Look(t.Context())
	s.store.SetFault(func(objectstore.Op, string) error { return errors.New("denied") })
	s.now += lookInterval
	s.want(decide.ArchiveUsed, "denied")
}

func TestHistoryOfAnotherInstallation(t *testing.T) {
	s := newSite(t)
	s.serve(1, archive.Line{Cluster: 1, Created: minute(0), Installation: "production"}).write(minute(4))
	s.want(decide.ArchiveUsed, `belongs to the installation "production"`)
	s.Installation = "production"
	s.want(decide.ArchiveUsed, history.FormatTime(minute(4).UnixMilli())+". Bring back")
}
