package command

import (
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
)

func TestDatabasesOfPSYNCAreGatedOnlyInTheLog(t *testing.T) {
	for version, stored := range map[uint32]string{gate.Replicas - 1: "$4\r\ntrue", gate.Replicas: "$5\r\nfalse"} {
		m := newMachineWith(t, fsm.Options{Version: version})
		m.expect("ACL SETUSER app on nopass +@all ~* db=0", "+OK")
		m.caller = "app"
		m.expect("EVAL return(redis.call('set','k',tostring(redis.acl_check_cmd('psync','?','-1')))) 0", "+OK")
		m.expect("GET k", stored)

		users, err := m.table.Users(m.fsm.Users(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		call := words("PSYNC ? -1")
		denial := m.table.Permits(&acl.Checker{}, users.Find("app"), m.table.Find(call), 0, call)
		if denial.Reason != acl.DeniedDatabase {
			t.Errorf("version %d: a connection's PSYNC gets %+v, want a denied database", version, denial)
		}
	}
}
