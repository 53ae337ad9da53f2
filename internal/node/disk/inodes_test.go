package disk

import (
	"testing"

	"go.uber.org/zap"

	"redoubt/raftnode"
)

func TestInodesCountAsSpace(t *testing.T) {
	m := NewMonitor(t.TempDir(), 1<<20, func(string) (uint64, error) { return 1 << 30, nil }, zap.NewNop())
	for inodes, want := range map[Inodes]raftnode.Space{
		{}:          raftnode.SpaceOK,
		{3000, 1e6}: raftnode.SpaceOK,
		{2000, 1e6}: raftnode.SpaceLow,
		{20, 90}:    raftnode.SpaceLow,
		{500, 1e6}:  raftnode.SpaceNone,
	} {
		m.inodes = func(string) Inodes { return inodes }
		m.update(Demand{}, func() {})
		if m.Level() != want {
			t.Errorf("%+v is %v, want %v", inodes, m.Level(), want)
		}
	}
}

func TestUncountedInodes(t *testing.T) {
	m := newVolume(1 << 40).Monitor
	m.inodes = func(string) Inodes { return Inodes{Total: 1000} }
	m.update(Demand{}, func() {})
	if m.Level() != raftnode.SpaceOK {
		t.Errorf("the level is %v", m.Level())
	}
}
