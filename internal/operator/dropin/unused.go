package dropin

import (
	"math/rand/v2"

	"redoubt/internal/node/datadir"
	"redoubt/internal/settings"
)

// CheckUnused fails if another server has the data directory. Without a port, nothing else keeps a second start from
// taking the Unix socket and the pid file away from that server.
func CheckUnused(s *settings.Node) error {
	if !datadir.HasData(s.Config.DataDir) || s.Config.SelfHeal { // a healing node lends its directory to subcommands
		return nil
	}
	dir, err := datadir.Lock(s.Env.FS, rand.Uint64, s.Config.DataDir)
	if err != nil {
		return err
	}
	return dir.Close()
}
