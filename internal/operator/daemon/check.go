package daemon

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/advice"
	"redoubt/internal/settings"
)

// configure performs the read-only part of startup: it validates the settings and reads the files that they refer to.
func configure(s *settings.Node, logger *zap.Logger) (cfg redoubt.Config, protect protection, err error) {
	defer func() { err = advice.ToolError(err) }()
	cfg, err = s.NodeConfig()
	if err != nil {
		return cfg, protect, err
	}
	if err := errors.Join(checkListeners(s), requireACLFileToFound(s, &cfg)); err != nil {
		return cfg, protect, err
	}
	cfg.Logger = logger
	for _, note := range s.Notes(&cfg) {
		logger.Warn(note)
	}
	protect, err = loadProtection(s, &cfg, logger)
	if err != nil {
		return cfg, protect, err
	}
	guardRaftPort(s, &cfg, &protect)
	if err := configureShards(s, &cfg); err != nil {
		return cfg, protect, err
	}
	err = startLogin(s, &cfg)
	return cfg, protect, err
}

// Check checks the settings as a start would, and prints its warnings. It leaves the data directory alone.
func Check(s *settings.Node) error {
	plain := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{
		MessageKey: "message",
		EncodeTime: zapcore.RFC3339TimeEncoder,
	})
	cfg, protect, err := configure(s, zap.New(zapcore.NewCore(plain, zapcore.AddSync(s.Env.Stdout()), zap.WarnLevel)))
	if err != nil {
		return err
	}
	if err := cfg.Check(); err != nil {
		return err
	}
	for _, certs := range protect.certificates() {
		certs.Reload() // it warns of a near expiry
	}
	switch err := checkACLFile(s); {
	case err == nil && cfg.PeerCerts != nil && !cfg.PeerCerts.IsTrusted():
		fmt.Fprintln(s.Env.Stdout(), "the node starts, but connects only to peers whose CA file trusts its certificate")
	case err == nil:
		fmt.Fprintln(s.Env.Stdout(), "the settings are good")
	case datadir.HasData(s.Config.DataDir):
		// The systemd unit runs this check, which must not keep such a node from starting.
		fmt.Fprintf(s.Env.Stdout(), "%v\nthe node admits clients only if its cluster already has users\n", err)
	default:
		return advice.ToolError(err)
	}
	return nil
}
