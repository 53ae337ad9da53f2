package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
)

// databasesOf finds the databases that a call uses besides the selected one. A call with invalid arguments uses none,
// so that it gets the error of its command.
var databasesOf = map[string]func(dst []acl.Database, args [][]byte) []acl.Database{
	"SELECT":      databasesAt(1),
	"MOVE":        databasesAt(2),
	"SWAPDB":      databasesAt(1, 2),
	"COPY":        databasesOfCopy,
	"FLUSHALL":    everyDatabase,
	"SYNC":        everyDatabase,
	"PSYNC":       everyDatabase,
	"RAFT BACKUP": everyDatabase,
	"RAFT LOG":    everyDatabase,
}

// ruleDatabases returns the command's entry in databasesOf at a cluster version. Scripts can store the result of
// redis.acl_check_cmd, so a new entry for a released command needs a gate. Connections use the newest table regardless.
func (s *Spec) ruleDatabases(version uint32) func([]acl.Database, [][]byte) []acl.Database {
	if s.Name == "PSYNC" && version < gate.Replicas {
		return nil
	}
	return databasesOf[s.Name]
}

// usesSelectedDatabase reports whether the command requires access to the selected database.
func (s *Spec) usesSelectedDatabase() bool {
	switch s.Name {
	case "SWAPDB":
		return false
	case "CLUSTER GETKEYSINSLOT", "CLUSTER COUNTKEYSINSLOT":
		return true
	}
	return s.rule.Keys != nil || s.aclCategories()&(ACLKeyspace|ACLRead|ACLWrite) != 0
}

func databasesAt(indexes ...int) func([]acl.Database, [][]byte) []acl.Database {
	return func(dst []acl.Database, args [][]byte) []acl.Database {
		all := dst
		for _, i := range indexes {
			db, bad := ParseDB(args[i])
			if bad.IsError() {
				return dst
			}
			all = append(all, acl.Database{Index: i, Number: db})
		}
		return all
	}
}

func databasesOfCopy(dst []acl.Database, args [][]byte) []acl.Database {
	var indexes []int
	for i := 3; i < len(args); i++ {
		switch {
		case isOption(args[i], "DB") && i+1 < len(args):
			i++
			indexes = append(indexes, i)
		case !isOption(args[i], "REPLACE"):
			return dst
		}
	}
	return databasesAt(indexes...)(dst, args)
}

func everyDatabase(dst []acl.Database, _ [][]byte) []acl.Database {
	for db := range fsm.Databases {
		dst = append(dst, acl.Database{Number: db})
	}
	return dst
}

// versionOfSetUser is the Spec.VersionOf of ACL SETUSER.
func versionOfSetUser(args [][]byte) uint32 {
	if slices.ContainsFunc(args[3:], acl.NamesDatabases) {
		return gate.DatabaseRules
	}
	return 0
}
