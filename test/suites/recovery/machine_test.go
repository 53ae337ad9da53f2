//go:build e2e

package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// TestOnlyPowerCutsLoseUnsyncedWrites also shows that the simulated faults differ as the real ones do.
func TestOnlyPowerCutsLoseUnsyncedWrites(t *testing.T) {
	for name, tc := range map[string]struct {
		fsync string
		crash func(*nodetest.Process)
		loses bool
	}{
		"always, power cut":   {fsync: "always", crash: (*nodetest.Process).CutPower},
		"everysec, kill":      {fsync: "everysec", crash: (*nodetest.Process).Kill},
		"everysec, power cut": {fsync: "everysec", crash: (*nodetest.Process).CutPower, loses: true},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				p := harness.StartNode(t)
				p.MustDo("CONFIG", "SET", "appendfsync", tc.fsync)
				lost := false
				for i := 0; !lost && (i < 5 || tc.loses && i < 100); i++ {
					p.MustDo("SET", "key", fmt.Sprint(i))
					tc.crash(p.Process)
					p.Start()
					lost = p.MustDo("GET", "key") != fmt.Sprint(i)
				}
				if lost != tc.loses {
					t.Errorf("a write was lost: %v, want %v", lost, tc.loses)
				}
			})
		})
	}
}

func TestAlarmSaysThatLeaderWaitEnds(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("CONFIG", "SET", "appendfsync", "everysec")
		c[0].MustDo("SET", "key", "value")
		c.AwaitAgreement(t)
		for _, p := range c {
			p.CutPower()
		}
		c[0].Launch()
		c[1].Launch()
		c[0].AwaitReply("The wait ends by itself", "INFO", "alarms")
		c[0].AwaitReply("OK", "SET", "key", "later")
	})
}

func TestNoReplyWhileDiskHangs(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := harness.StartNode(t)
		p.MustDo("SET", "key", "old")
		conn := harness.Dial(t, p.Addr)
		p.Machine().Disk().Hang()
		time.AfterFunc(time.Second, p.Kill) // releases the sync, after which the dead node must stay silent
		if reply, err := conn.Do("SET", "key", "new"); err == nil {
			t.Errorf("SET returns %v without a sync", reply)
		}
	})
}

// TestLoginBeforeCatchingUp restarts a node without its peers. It cannot know whether its users are current.
func TestLoginBeforeCatchingUp(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].Kill()
		c[1].AwaitReply("OK", "ACL", "SETUSER", "app", "on", ">password")
		c[1].Kill()
		c[2].Kill()
		c[0].Start()
		if _, err := c[0].Do("AUTH", "app", "password"); !strings.HasPrefix(fmt.Sprint(err), "LOADING") {
			t.Errorf("AUTH returns %v, want LOADING", err)
		}
		c[1].Start()
		c[0].AwaitReply("OK", "AUTH", "app", "password")
		c[0].AwaitReply("WRONGPASS", "AUTH", "app", "wrong")
	})
}
