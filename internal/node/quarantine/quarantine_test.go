package quarantine

import (
	"errors"
	"testing"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// keeperOf returns a keeper whose members 1, 2 and so on are voters (v) or learners (l), or were removed (-).
func keeperOf(quarantine *datadir.Quarantine, roles string) *Keeper {
	var members []raftnode.Member
	for i, role := range roles {
		if role != '-' {
			members = append(members, raftnode.Member{ID: uint64(i + 1), Learner: role == 'l'})
		}
	}
	return NewKeeper(Config{
		Quarantine: quarantine,
		Record:     func(*datadir.Quarantine) error { return nil },
		Members:    func() []raftnode.Member { return members },
		Gossip:     func([]byte) {},
		Archive:    func() nodeinfo.Archive { return nodeinfo.Archive{} },
		Logger:     zap.NewNop(),
	})
}

func TestOnlyFoundersMakeTheMajority(t *testing.T) {
	for roles, serves := range map[string]bool{
		"vlll": false, "vvll": false, "vvvl": true, "vlllvvv": false, "vvl-": true, "----v": true,
	} {
		k := keeperOf(&datadir.Quarantine{Founders: []uint64{1, 2, 3, 4}}, roles)
		k.Tick()
		if (k.Awaited() == "") != serves {
			t.Errorf("%s awaits %q", roles, k.Awaited())
		}
	}
}

func TestMemberThatMissedTheEndHearsOfIt(t *testing.T) {
	for other, serves := range map[*datadir.Quarantine]bool{nil: true, {Base: true}: false} {
		late, peer := keeperOf(&datadir.Quarantine{Base: true}, "vv"), keeperOf(other, "vv")
		late.cfg.Gossip, peer.cfg.Gossip = peer.Hear, late.Hear
		late.Tick()
		peer.Tick()
		late.Tick()
		if (late.Awaited() == "") != serves {
			t.Errorf("beside a member with the quarantine %v, the node awaits %q", other, late.Awaited())
		}
	}
}

func TestOnlyCopyServesWithoutLine(t *testing.T) {
	for _, mayBeCopy := range []bool{false, true} {
		k := keeperOf(&datadir.Quarantine{Base: true}, "v")
		k.cfg.MayBeCopy = mayBeCopy
		k.cfg.Archive = func() nodeinfo.Archive { return nodeinfo.Archive{State: nodeinfo.ArchiveWaiting} }
		k.Tick()
		if (k.Awaited() == "") != mayBeCopy {
			t.Errorf("with MayBeCopy %v, the node awaits %q", mayBeCopy, k.Awaited())
		}
	}
}

func TestQuarantineLastsUntilItsEndIsStored(t *testing.T) {
	k := keeperOf(&datadir.Quarantine{}, "v")
	for _, err := range []error{errors.New("disk full"), nil} {
		k.cfg.Record = func(*datadir.Quarantine) error { return err }
		k.Tick()
		if (k.Awaited() == "") != (err == nil) {
			t.Errorf("after the error %v, the node awaits %q", err, k.Awaited())
		}
	}
}

func TestQuarantineAwaitsVoters(t *testing.T) {
	for roles, serves := range map[string]bool{"v": false, "vll": false, "vlv": true} {
		k := keeperOf(&datadir.Quarantine{Founders: []uint64{1}, Voters: 2}, roles)
		k.Tick()
		if (k.Awaited() == "") != serves || k.LacksMajority() == serves {
			t.Errorf("%s awaits %q", roles, k.Awaited())
		}
	}
}
