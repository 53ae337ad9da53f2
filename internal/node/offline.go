package node

import (
	"math/rand/v2"
	"time"

	"redoubt/internal/node/offline"
)

// RecoveryOptions validates the configuration and converts it to offline.Options.
func (c Config) RecoveryOptions() (offline.Options, error) {
	c, err := c.withDefaults()
	return offline.Options{
		FS:       c.env().FS,
		Boot:     c.env().Boot(),
		Rand:     rand.Uint64,
		Root:     c.DataDir,
		Commands: c.Commands,
		RaftAddr: c.RaftAdvertise,
		NodeID:   c.ID,
		Cluster:  c.Cluster,
		Name:     c.RestoreAs,
		KeepTTL:  c.RestoreKeepTTL,
		Now:      time.Now,
		Memory:   c.stateMemory(),
	}, err
}
