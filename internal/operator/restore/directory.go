package restore

import (
	"errors"

	"redoubt"
	"redoubt/internal/system/dirrequest"
)

// requestDirectory keeps a self-healing node away from its directory until giveBack is called.
func requestDirectory(cfg redoubt.Config) (giveBack func()) {
	if !cfg.SelfHeal {
		return func() {}
	}
	held, err := dirrequest.Request(cfg.DataDir)
	if err != nil {
		// The directory may be missing, or its file system may lack such locks; the usual lock still protects it.
		return func() {}
	}
	return func() { _ = held.Close() } // nothing was written
}

// withStoppedNode opens the data directory of a stopped node, calls do, and closes the directory.
func withStoppedNode(cfg redoubt.Config, do func(*redoubt.Survivor) error) error {
	return keepOwner(cfg.DataDir, func() error {
		node, err := redoubt.OpenSurvivor(cfg)
		if err != nil {
			return err
		}
		return errors.Join(do(node), node.Close())
	})
}
