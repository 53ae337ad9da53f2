package daemon

import (
	"errors"
	"fmt"
	"strings"

	"redoubt"
	"redoubt/internal/node/datadir"
	"redoubt/internal/settings"
	"redoubt/internal/shard/link"
)

// startLogin configures how a node without data logs in to other nodes' client ports.
func startLogin(s *settings.Node, cfg *redoubt.Config) error {
	heals := s.Config.SelfHeal || s.Config.Recovery != ""
	if len(s.Config.Join) == 0 && !heals {
		return nil
	}
	if err := checkJoin(s, cfg); err != nil {
		return err
	}
	if err := joinLogin(s, cfg); err != nil {
		return err
	}
	hasLogin := cfg.JoinPassword != "" || cfg.JoinUser != "" || cfg.Secrets.HasSecret()
	if !hasLogin && (heals || cfg.Founder()) {
		cfg.JoinPassword = s.Server.RequirePass
	}
	return nil
}

// joinLogin configures how the node connects to the addresses of --join and --shard-of.
func joinLogin(s *settings.Node, cfg *redoubt.Config) (err error) {
	cfg.JoinUser = s.JoinLogin.User
	if cfg.JoinPassword, err = s.JoinLogin.ReadPassword(); err != nil {
		return fmt.Errorf("--join-password-file: %w", errors.Unwrap(err)) // err names the flag of the tools
	}
	secure := s.ClientTLS()
	if s.Server.Listen == "" && len(s.Config.Join) == 0 && len(s.ShardOf) == 0 {
		secure.Enabled = true // no flag names a port, so assume that the other initial members are also TLS-only
	}
	cfg.JoinTLS, err = secure.Config()
	return err
}

// configureShards lets the node be a shard.
func configureShards(s *settings.Node, cfg *redoubt.Config) error {
	rule, err := link.ParseSpread(s.Spread)
	if err != nil {
		return fmt.Errorf("--spread: %w", err)
	}
	cfg.Shards = &link.Options{Sharding: s.Sharding || rule != nil, Spread: rule}
	for _, addr := range s.ShardOf {
		addr = strings.TrimSpace(addr)
		if !isHostPort(addr) {
			return fmt.Errorf("--shard-of: %q is not host:port, the address for clients of a running node", addr)
		}
		cfg.Shards.ShardOf = append(cfg.Shards.ShardOf, addr)
	}
	if len(s.ShardOf) == 0 {
		return nil
	}
	return joinLogin(s, cfg)
}

// checkJoin validates the settings of a joining node. The addresses are checked on the first start only.
func checkJoin(s *settings.Node, cfg *redoubt.Config) error {
	if len(cfg.Join) > 0 && s.Config.ID != 0 && !cfg.Founder() {
		return errors.New("--join and --id exclude each other: the cluster gives the id; leave --id out")
	}
	for _, addr := range cfg.Join {
		if !isHostPort(addr) && !datadir.HasData(s.Config.DataDir) {
			return fmt.Errorf("--join: %q is not host:port, the address for clients of a running node", addr)
		}
	}
	return nil
}
