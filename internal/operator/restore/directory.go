package restore

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"redoubt"
	"redoubt/internal/system/dirrequest"
)

// loanWait is how long recover waits for a running node to close its directory, in addition to dirrequest.After.
const loanWait = 8 * time.Second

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

// withRequestedDir is withStoppedNode for a node that may still run.
func withRequestedDir(cfg redoubt.Config, do func(*redoubt.Survivor) error) error {
	giveBack := requestDirectory(cfg)
	defer giveBack()
	deadline := time.Now().Add(loanWait + dirrequest.Grace(cfg.ElectionTimeout))
	for {
		err := withStoppedNode(cfg, do) // each attempt waits for the lock
		if !cfg.SelfHeal || !errors.Is(err, syscall.EAGAIN) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("nothing was changed: the running node keeps %s. A node with --self-heal does so while "+
				"its cluster has a leader, and needs no recovery then. Stop any other node first", cfg.DataDir)
		}
	}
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
