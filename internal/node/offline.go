package node

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/join"
	"redoubt/internal/node/recovery"
)

// The functions of this file work on a data directory while its node is not running.

// Join creates the data directory of a node that joins a running cluster. It asks the nodes at seeds, which are client
// addresses, until one of them assigns the node an id or ctx ends. A directory that already belongs to a node is left unchanged.
//
// The incarnation is stored before the first request. So a node that is stopped before it has stored the answer gets the same id
// the next time.
func Join(ctx context.Context, cfg Config, seeds []string) error {
	cfg.ID = 0
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	table, err := command.NewTable(cfg.Commands...)
	if err != nil {
		return err
	}
	commands, err := commandSetOf(table, cfg.CommandSet).encode()
	if err != nil {
		return err
	}
	opts := cfg.dirOptions()
	opts.Joining = true
	dir, err := datadir.Open(system.fs, system.rand, opts)
	if err != nil {
		return err
	}
	if dir.Identity().NodeID == 0 {
		client := join.Client{RaftAddr: cfg.RaftAdvertise, ClientAddr: cfg.ClientAdvertise, Commands: commands, TLS: cfg.JoinTLS,
			User: cfg.JoinUser, Password: cfg.JoinPassword, Secrets: cfg.Secrets, Timeout: cfg.ElectionTimeout + cfg.RequestTimeout,
			VersionLimit: cfg.MaxClusterVersion, Learner: cfg.Learner, Logger: cfg.Logger}
		if err = client.Join(ctx, seeds, dir.Identity().Incarnation, dir.Adopt); err == nil {
			cfg.Logger.Info("joined", zap.Uint64("id", dir.Identity().NodeID), zap.String("cluster", hex(dir.Identity().ClusterID)))
		}
	} else if dir.Identity().Restored && !dir.HasPeers() {
		// This is no error, because the pods of a StatefulSet have the same flags, including the one that was restored.
		cfg.Logger.Warn("this node joins no cluster: it was restored, and is the only member of a cluster of its own. "+
			"Restore only one node, and start the others on empty directories", zap.Strings("join", seeds))
	}
	return errors.Join(err, dir.Close())
}

// RecoveryOptions returns the options of package recovery for this configuration, or what is wrong with the configuration.
func (c Config) RecoveryOptions() (recovery.Options, error) {
	c, err := c.withDefaults()
	return recovery.Options{FS: system.fs, Rand: system.rand, Root: c.DataDir, Commands: c.Commands, RaftAddr: c.RaftAdvertise,
		NodeID: c.ID, Cluster: c.Cluster, Name: c.RestoreAs, KeepTTL: c.RestoreKeepTTL, Now: time.Now, Memory: c.stateMemory()}, err
}
