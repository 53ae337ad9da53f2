package daemon

import (
	"fmt"

	"redoubt"
	"redoubt/internal/settings"
)

// Check checks the settings as a start would, and prints its warnings. It changes nothing.
func Check(s *settings.Node) error {
	cfg, err := s.NodeConfig()
	if err != nil {
		return err
	}
	if err := checkJoin(s, &cfg); err != nil {
		return err
	}
	if err := cfg.Check(); err != nil {
		return err
	}
	for _, note := range s.Notes(&cfg) {
		fmt.Fprintln(s.Env.Stdout(), note)
	}
	switch err := checkACLFile(s); {
	case err == nil:
		fmt.Fprintln(s.Env.Stdout(), "the settings are good")
	case redoubt.HasData(s.Config.DataDir):
		// The systemd unit runs this check, which must not keep such a node from starting.
		fmt.Fprintf(s.Env.Stdout(), "%v\nthe node admits clients only if its cluster already has users\n", err)
	default:
		return err
	}
	return nil
}
