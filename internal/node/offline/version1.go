package offline

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// initialMembersMayJump reports whether a restore onto several initial members may jump key versions forward. Each
// member restores independently, and at cluster version 1 one of them may run the first release, which does not jump.
func initialMembersMayJump(m *fsm.Machine) bool { return m.Version() >= gate.RestoreJump }

// checkLogTime rejects a state at cluster version 1, which has no log time to resume.
func checkLogTime(m *fsm.Machine) error {
	if m.Version() < gate.LogTime {
		return fmt.Errorf("at cluster version %d keys expire by the wall clock, "+
			"so Config.RestoreKeepTTL has no effect: leave it out", m.Version())
	}
	return nil
}
