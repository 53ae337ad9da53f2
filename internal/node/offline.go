package node

import (
	"math/rand/v2"
	"time"

	"redoubt/internal/node/recovery"
)

// RecoveryOptions validates the configuration and converts it to recovery.Options.
func (c Config) RecoveryOptions() (recovery.Options, error) {
	c, err := c.withDefaults()
	return recovery.Options{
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
