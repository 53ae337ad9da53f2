package nodeinfo

import "strings"

// InFlags replaces the Go identifiers in a message of the library with the corresponding flags.
func InFlags(message string) string { return flagNames.Replace(message) }

// flagNames maps Go identifiers to flags. A name must precede any name that is a prefix of it.
var flagNames = strings.NewReplacer(
	"redoubt.Join", "--join",
	"Config.ID", "--id",
	"Config.Cluster", "--cluster",
	"Config.RaftListen", "--raft-listen",
	"Config.RaftAdvertise", "--raft-advertise",
	"Config.PeerTLS", "--peer-tls",
	"Config.Secrets", "--cluster-secret-file",
	"Config.JoinPassword", "--join-password-file",
	"Config.RestoreKeepTTL", "--keep-ttl",
	"Config.Join", "--join",
	"Config.SelfHeal", "--self-heal",
	"Config.Installation", "--installation",
	"Config.Recovery", "--recovery",
	"Config.RestoreIdentities", "--restore-identity",
	"Config.ArchiveNewLine", "--archive-new-line",
	"Config.Archive", "--archive",
)
