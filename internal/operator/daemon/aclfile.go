package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"redoubt"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/settings"
)

// checkACLFile returns an error if the ACL file cannot be read or parsed.
func checkACLFile(s *settings.Node) error {
	if s.Server.ACLFile == "" {
		return nil
	}
	text, err := os.ReadFile(s.Server.ACLFile)
	if err != nil {
		return fmt.Errorf("--aclfile: %w", err)
	}
	table, err := command.NewTable()
	if err != nil {
		return err
	}
	if _, err := table.LoadUsers(s.Server.ACLFile, text); err != nil {
		return fmt.Errorf("--aclfile: %w", err)
	}
	return nil
}

// requireACLFileToFound refuses to bootstrap a cluster if its ACL file is missing. Any other node may get users from
// its cluster, so its server defers the check until there is a leader.
func requireACLFileToFound(s *settings.Node, cfg *redoubt.Config) error {
	mayGetUsers := datadir.HasData(s.Config.DataDir) || s.Config.SelfHeal || len(s.Config.Join) > 0 ||
		len(s.ShardOf) > 0 || cfg.Recovery != ""
	if s.Server.ACLFile == "" || mayGetUsers {
		return nil
	}
	if _, err := os.Stat(s.Server.ACLFile); errors.Is(err, fs.ErrNotExist) {
		return missingACLFile(s)
	}
	return nil
}

func missingACLFile(s *settings.Node) error {
	return fmt.Errorf("--aclfile: %s does not exist, and this node has no users from a cluster: correct the name, or "+
		"create the file, which may be empty", s.Server.ACLFile)
}
