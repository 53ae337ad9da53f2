package lineage

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/recovery"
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

// site is an archive, the nodes that run, and the settings of an empty node.
type site struct {
	*testing.T
	Config
	store      *objectstore.Memory
	recipients archive.Recipients
	now        time.Duration
	running    []Sighting
}

func newSite(t *testing.T) *site {
	t.Parallel()
	return newSerialSite(t)
}

func newSerialSite(t *testing.T) *site {
	s := &site{T: t, store: &objectstore.Memory{}}
	s.Config = Config{Location: s.store, Founders: []string{"a:1"}, Clock: func() time.Duration { return s.now }}
	s.Ask = func(_ context.Context, addrs []string) []Sighting {
		return slices.DeleteFunc(slices.Clone(s.running), func(n Sighting) bool {
			return !slices.Contains(addrs, n.Addr)
		})
	}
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

// want checks the facts of a new watch after the quiet period.
func (s *site) want(state State, moment RestoreStatus, why string) *Watch {
	s.Helper()
	w := NewWatch(s.Config)
	w.Look(s.Context())
	s.now += QuietPeriod
	if f := w.Look(s.Context()); f.State != state || f.RestoreStatus != moment || !strings.Contains(f.Why, why) {
		s.Errorf("got %+v, want state %d, moment %d and %q", f, state, moment, why)
	}
	return w
}

func (s *site) wantTarget(at time.Time, id archive.ClusterID, last uint64) {
	s.Helper()
	s.RestoreTo = at
	if got := s.want(History, Restorable, "").target; got != (recovery.Target{Line: id, Before: last + 1}) {
		s.Errorf("the target is %+v, want entry %d of line %d", got, last, id)
	}
}

var first = archive.Line{Cluster: 1, Created: minute(0)}

func TestOnlyAnEmptyListingIsClean(t *testing.T) {
	s := newSite(t)
	s.want(Clean, Unset, "")
	s.store.SetFault(func(objectstore.Op, string) error { return errors.New("denied") })
	s.want(Unknown, Unset, "denied")
	s.store.SetFault(nil)
	s.RestoreTo = minute(1)
	s.want(Clean, Blocked, "no history")
	s.RestoreTo = time.Time{}
	s.serve(2, first)
	s.want(History, Unset, "other shards")
	s.begin(1, first)
	must(0, s.store.Delete(t.Context(), "redoubt-archive.json"))
	must(0, s.store.Delete(t.Context(), "lines/0000000000000001.json"))
	s.want(History, Unset, "has an earlier cluster")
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
	s.want(Clean, Unset, "")
	must(0, os.Chmod(mountPoint, 0o555))
	s.want(Unknown, Unset, "not mounted")
}

func TestNamedMomentIncludesLastWrite(t *testing.T) {
	s := newSite(t)
	s.serve(1, first).write(minute(2), minute(4), minute(4).Add(-time.Millisecond))
	_, advice, _ := strings.Cut(s.want(History, Unset, "").facts.Why, "last written at ")
	last, _, _ := strings.Cut(advice, ". ")
	s.wantTarget(must(time.Parse(time.RFC3339, last)), 1, 4)
	s.wantTarget(minute(2), 1, 2)
	s.wantTarget(minute(2).Add(-time.Millisecond), 1, 1)
	s.wantTarget(minute(1e7), 1, 4)
	s.RestoreTo = minute(-1)
	s.want(History, Blocked, "does not go back")
}

func TestSlowReaderIsNoSurvivor(t *testing.T) {
	s := newSite(t)
	s.RestoreTo = minute(0)
	s.serve(1, first, "a:1")
	s.running = []Sighting{{Addr: "a:1", Reads: true}}
	s.want(History, Blocked, "a:1 has yet to find its cluster")
}

func TestRestoreAwaitsEndOfCluster(t *testing.T) {
	s := newSite(t)
	s.RestoreTo = minute(0)
	l := s.serve(1, first, "a:1")
	w := NewWatch(s.Config)
	for _, want := range []RestoreStatus{Pending, Blocked, Blocked} {
		if f := w.Look(t.Context()); f.RestoreStatus != want {
			t.Errorf("while the line grows: %+v", f)
		}
		l.write(minute(1))
		s.now += QuietPeriod
	}
	must(0, l.RecordRoster(t.Context(), archive.Roster{Index: 9, Members: []string{"moved:1"}}))
	must(0, l.RecordRoster(t.Context(), archive.Roster{Index: 8, Members: []string{"outdated:1"}}))
	for cluster, want := range map[archive.ClusterID]RestoreStatus{0: Blocked, 1: Blocked, 77: Restorable} {
		s.running = []Sighting{{Addr: "moved:1", Cluster: cluster}}
		s.want(History, want, "")
	}
}

func TestRestoreNeedsInstallation(t *testing.T) {
	s := newSite(t)
	s.Installation = "staging"
	s.serve(1, first)
	s.wantTarget(minute(9), 1, 1)
	s.serve(1, archive.Line{Cluster: 2, Parent: 1, Created: minute(5), Installation: "production"})
	s.want(History, Blocked, `"production"`)
	s.Installation = ""
	s.want(History, Blocked, `"production"`)
	s.Installation = "production"
	s.wantTarget(minute(9), 2, 1)
}

func TestRestoreFollowsChain(t *testing.T) {
	s := newSite(t)
	s.serve(1, first).write(minute(2), minute(4))
	second := s.serve(1, archive.Line{Cluster: 2, Parent: 1, Created: minute(10)})
	second.write(minute(12))
	s.wantTarget(minute(99), 2, 2)
	s.wantTarget(minute(3), 1, 2)
	s.serve(1, archive.Line{Cluster: 3, Parent: 1, Supersedes: []archive.ClusterID{2}, Created: minute(20)})
	s.wantTarget(minute(15), 2, 2)
	s.wantTarget(minute(99), 3, 1)
	second.write(minute(21))
	s.want(History, Blocked, "forks")
}

func TestRestoreWaitsAtGapAndFork(t *testing.T) {
	s := newSite(t)
	l := s.serve(1, first)
	l.write(minute(1))
	l.last++
	l.write(minute(3))
	s.wantTarget(minute(1), 1, 2)
	s.RestoreTo = minute(99)
	s.want(History, Blocked, "3-3 is missing")
	s.begin(1, archive.Line{Cluster: 2, Parent: 1, Created: minute(10)})
	s.want(History, Blocked, "has no base")
	s.serve(1, archive.Line{Cluster: 3, Parent: 1, Created: minute(20)})
	s.want(History, Blocked, "forks")
}

func TestRestoreNeedsKeys(t *testing.T) {
	s := newSite(t)
	key := must(age.GenerateHybridIdentity())
	s.recipients = must(archive.ParseRecipients([]string{key.Recipient().String()}))
	s.serve(1, first)
	s.want(History, Unset, "recover --plan")
	s.RestoreTo = minute(1)
	s.want(History, Blocked, "Config.RestoreIdentities")
	s.Identities = must(archive.ParseIdentities([]string{key.String()}))
	s.want(History, Blocked, "--archive-recipient")
	s.Encrypts = true
	s.want(History, Restorable, "")
}

func TestMomentIsSpentOnceItsLineHasBase(t *testing.T) {
	s := newSite(t)
	s.serve(1, first)
	restored := archive.Line{Cluster: 2, Parent: 1, RestoredTo: minute(20), Created: minute(10)}
	s.begin(1, restored)
	s.want(History, Unset, formatRestoreTime(minute(0)))
	s.wantTarget(minute(20), 1, 1)
	s.serve(1, restored).write(minute(20))
	s.wantTarget(s.want(History, Spent, "spent").facts.LastWrite, 2, 2)
}

func TestNewShardIgnoresMoment(t *testing.T) {
	s := newSite(t)
	var home shard.Map
	silence := errors.New("refused")
	s.AskHome = func(context.Context) (shard.Map, error) { return home, silence }
	s.RestoreTo = minute(5)
	s.serve(1, first, "home:1")
	s.want(Unknown, Blocked, "home shard")
	silence = nil
	s.want(Clean, Unset, "")
	home = shard.Map{LastID: 2, Shards: []shard.Shard{{ID: 2, Peers: []string{"a:1"}}}}
	s.want(History, Blocked, "SHARD REPAIR LOST 2")
}

func TestShardAsksHome(t *testing.T) {
	s := newSite(t)
	var home shard.Map
	silence := errors.New("refused")
	s.AskHome = func(context.Context) (shard.Map, error) { return home, silence }
	s.serve(1, first, "home:1")
	s.want(Unknown, Unset, "home shard")
	silence = nil
	s.want(Clean, Unset, "")
	home = shard.Map{LastID: 2, Shards: []shard.Shard{{ID: 2, Peers: []string{"a:1"}}}}
	s.want(History, Unset, "SHARD REPAIR LOST 2")
	s.serve(2, archive.Line{Cluster: 2, Created: minute(1)}, "a:1")
	s.want(History, Unset, "shard-2")
	home.Shards = nil // the shard was removed
	s.want(Clean, Unset, "")
	home.LastID = 1
	s.want(History, Unset, "does not know")
	silence = errors.New("refused")
	s.want(History, Unset, "home shard")
}

func TestJoinedMemberIgnoresRemovedShard(t *testing.T) {
	s := newSite(t)
	s.Joined = 2
	s.serve(1, first, "home:1")
	s.serve(2, archive.Line{Cluster: 2, Created: minute(1)}, "b:1")
	s.serve(3, archive.Line{Cluster: 2, Created: minute(2)}, "b:1")
	s.want(History, Unset, "shard-3")
}

func TestShardsShareOneMoment(t *testing.T) {
	s := newSite(t)
	home := s.serve(1, first, "a:1")
	s.serve(2, archive.Line{Cluster: 2, Created: minute(1)}, "b:1").write(minute(5))
	s.want(History, Unset, formatRestoreTime(minute(5)))
	s.serve(2, archive.Line{Cluster: 3, Parent: 2, RestoredTo: minute(5), Created: minute(10)}, "b:1")
	s.wantTarget(minute(5), 1, 1)
	home.write(minute(11))
	s.want(History, Spent, "")
}

func TestOverriddenTimeIsSpentForAllShards(t *testing.T) {
	s := newSite(t)
	s.serve(1, first, "a:1").write(minute(9))
	s.serve(2, archive.Line{Cluster: 2, Created: minute(1)}, "b:1")
	descent := history.Descent{Consent: history.Consent{Overrides: minute(5).UnixMilli()}}
	s.serve(2, archive.Line{Cluster: 3, Parent: 2, Created: minute(10), Descent: descent}, "b:1")
	s.RestoreTo = minute(5)
	s.Over = true
	s.want(History, Spent, "")
	if plan := must(Preflight(t.Context(), s.Config)); !plan.Spent {
		t.Errorf("the hook's plan is %+v, want a spent time", plan)
	}
}

func TestCopyNeverSucceeds(t *testing.T) {
	for name, tc := range map[string]struct {
		installation string
		running      []Sighting
		writes       []time.Time
		succeeds     bool
	}{
		"stopped parent":     {installation: "own", succeeds: true},
		"late survivor":      {installation: "own", running: []Sighting{{"a:1", 1, false, false}}, succeeds: true},
		"idle parent":        {installation: "own", running: []Sighting{{"a:1", 1, true, false}}},
		"unreachable parent": {installation: "own", writes: []time.Time{minute(1)}},
		"other installation": {installation: "trial"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			l := s.serve(1, archive.Line{Cluster: 1, Created: minute(0), Installation: "own"}, "a:1")
			succession := Succession{Installation: tc.installation, Ask: s.Ask}
			check := func() error {
				s.now += QuietPeriod
				return succession.Check(t.Context(), must(ReadOutlines(t.Context(), s.store)), s.now)
			}
			s.running = tc.running
			if check() == nil {
				t.Error("the cluster succeeds its parent at once")
			}
			l.write(tc.writes...)
			if err := check(); err == nil && tc.running != nil {
				t.Error("the cluster succeeds a parent that runs")
			}
			s.running = nil
			if err := check(); (err == nil) != tc.succeeds {
				t.Errorf("after the parent has stopped: %v", err)
			}
		})
	}
}

// A plan runs while the cluster serves, so the accident may reach the archive between two reads.
func TestTargetExcludesWritesArchivedMeanwhile(t *testing.T) {
	for name, afterAccident := range map[string]func(*line){
		"nothing": func(*line) {},
		"base":    func(l *line) { l.writeBase(minute(3)) },
		"empty entry and base": func(l *line) {
			l.last++
			must(l.Append(l.ctx, []*pb.Entry{{Index: new(l.last), Term: new(uint64(1))}}, nil))
			l.writeBase(minute(3))
		},
		"base and write": func(l *line) {
			l.writeBase(minute(3))
			l.write(minute(4))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			l := s.serve(1, first)
			l.write(minute(1))
			outlines := must(ReadOutlines(t.Context(), s.store))
			l.write(minute(3))
			afterAccident(l)
			w := Watch{cfg: Config{RestoreTo: minute(2)}, own: part{store: s.store}}
			if got, err := w.findTarget(t.Context(), outlines); err != nil || got.Before != 3 {
				t.Errorf("the target is %+v, %v; want entry 2", got, err)
			}
		})
	}
}
