package datadir

import (
	"path/filepath"
	"regexp"
)

var vitalName = regexp.MustCompile(`^(` + identityFile + `|` + stateFile + `|(` + LogDir + `|` + statePrefix + `\d+)/` +
	`(ACKED|[\w-]+\.sst|\d+\.(log|kept)|(MANIFEST|OPTIONS)-\d+|marker\.[\w.-]+))$`)

// IsVital reports whether path is a file under root that is needed for a restart. Snapshots are not, because the node
// can recreate them.
func IsVital(root, path string) bool {
	name, err := filepath.Rel(root, path)
	return err == nil && vitalName.MatchString(filepath.ToSlash(name))
}
