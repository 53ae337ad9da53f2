package commands

import (
	"slices"
	"strings"

	"redoubt/internal/command"
	"redoubt/server/internal/syntax"
)

// Commands with the flag Admin are audited, so a new one is by default. These are the exceptions in both directions.
var (
	alsoAudited = []string{
		"FLUSHALL", "FLUSHDB", "SWAPDB", "MIGRATE", "FT.DROP", "FT.DROPINDEX", "SCRIPT FLUSH", "SCRIPT KILL",
		"FUNCTION DELETE", "FUNCTION FLUSH", "FUNCTION KILL", "FUNCTION LOAD", "FUNCTION RESTORE",
	}
	// inspections are the subcommands, of any container, that change nothing.
	inspections = []string{
		"GET", "HELP", "LEN", "LIST", "DRYRUN", "GETUSER", "USERS", "DOCTOR", "GRAPH", "HISTOGRAM", "HISTORY", "LATEST",
		"NODES", "SHARD", "STATUS", "COUNT-FAILURE-REPORTS", "REPLICAS", "SLAVES", "CKQUORUM", "MASTER", "MASTERS",
		"GET-MASTER-ADDR-BY-NAME", "IS-MASTER-DOWN-BY-ADDR", "MYID", "PENDING-SCRIPTS", "SENTINELS",
	}
	// handshakes set up a connection. RAFT JOIN needs no login, so its lines are aggregated: see execute.Client.Handle.
	handshakes = []string{"CLIENT NO-EVICT", "REPLCONF", "RAFT CHALLENGE", "RAFT JOIN"}
)

func isAudited(spec *command.Spec) bool {
	_, sub, _ := strings.Cut(spec.Name, " ")
	return slices.Contains(alsoAudited, spec.Name) && !spec.OfProgram() ||
		spec.Flags&command.Admin != 0 && !slices.Contains(inspections, sub) && !slices.Contains(handshakes, spec.Name)
}

// IsAudited reports whether an admitted call belongs in the audit log.
func (e *Entry) IsAudited(args [][]byte) bool { return e.mayBeAudited && isAuditedCall(e.Spec, args) }

func isAuditedCall(spec *command.Spec, args [][]byte) bool {
	switch spec, args := spec.Unwrap(args); {
	case spec == nil:
		return false
	case spec.Name == "ACL LOG":
		return syntax.Is(args[len(args)-1], "RESET")
	case spec.Name == "RAFT BACKUP":
		return syntax.Is(args[len(args)-1], "BEGIN")
	default:
		return isAudited(spec)
	}
}
