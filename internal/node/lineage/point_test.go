package lineage

import (
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
)

// point returns the restore point of the newest timeline.
func (s *site) point(at time.Time) (Point, error) {
	a := must(ReadArchives(s.Context(), s.store))[0]
	return a.Point(s.Context(), s.keys, a.Lines[len(a.Lines)-1], at)
}

func (s *site) wantPoint(at time.Time, cluster, last uint64) {
	s.Helper()
	if p, err := s.point(at); err != nil || p.Source.Cluster != cluster || p.Source.Index != last {
		s.Errorf("the point is %+v, %v; want entry %d of timeline %d", p, err, last, cluster)
	}
}

func (s *site) wantNoPoint(at time.Time, why string) {
	s.Helper()
	if p, err := s.point(at); err == nil || !strings.Contains(err.Error(), why) {
		s.Errorf("the point is %+v, %v; want %q", p, err, why)
	}
}

func TestPointIncludesItsMillisecond(t *testing.T) {
	s := newSite(t)
	s.serve(1, first).write(minute(2), minute(4), minute(4).Add(-time.Millisecond))
	s.wantPoint(time.Time{}, 1, 4)
	s.wantPoint(minute(2), 1, 2)
	s.wantPoint(minute(2).Add(-time.Millisecond), 1, 1)
	s.wantPoint(minute(1e7), 1, 4)
	s.wantNoPoint(minute(-1), "does not go back")
}

func TestPointFollowsChain(t *testing.T) {
	s := newSite(t)
	s.serve(1, first).write(minute(2), minute(4))
	s.serve(1, archive.Line{Cluster: 2, Parent: 1, Created: minute(10)}).write(minute(12))
	s.wantPoint(minute(99), 2, 2)
	s.wantPoint(minute(3), 1, 2)
	s.serve(1, archive.Line{Cluster: 3, Parent: 1, Supersedes: []archive.ClusterID{2}, Created: minute(20)})
	s.wantPoint(minute(15), 2, 2)
	s.wantPoint(minute(99), 3, 1)
}

func TestPointSkipsTimelineThatNeverServed(t *testing.T) {
	s := newSite(t)
	s.serve(1, first)
	s.begin(1, archive.Line{Cluster: 2, Parent: 1, RestoredTo: minute(20), Created: minute(10)})
	s.wantPoint(minute(20), 1, 1)
}

func TestOnlyTheLastPointRetreatsFromGap(t *testing.T) {
	s := newSite(t)
	l := s.serve(1, first)
	l.write(minute(1))
	l.last++
	l.write(minute(3))
	s.wantPoint(minute(1), 1, 2)
	s.wantPoint(time.Time{}, 1, 2)
	s.wantNoPoint(minute(99), "3-3 is missing")
}

func TestPointNeedsKeys(t *testing.T) {
	s := newSite(t)
	key := must(age.GenerateHybridIdentity())
	s.recipients = must(archive.ParseRecipients([]string{key.Recipient().String()}))
	s.serve(1, first)
	s.wantNoPoint(minute(1), "Config.RestoreIdentities")
	s.keys.Identities = must(archive.ParseIdentities([]string{key.String()}))
	s.wantNoPoint(minute(1), "--archive-recipient")
	s.keys.Encrypts = true
	s.wantPoint(minute(1), 1, 1)
}

// A plan runs while the cluster serves, so the accident may reach the archive between two reads.
func TestPointExcludesWritesArchivedMeanwhile(t *testing.T) {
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
			if _, got, err := (Archive{Store: s.store}).findEntry(t.Context(), Keys{}, outlines, minute(2)); got != 2 {
				t.Errorf("found entry %d, %v; want entry 2", got, err)
			}
		})
	}
}
