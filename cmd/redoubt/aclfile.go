package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"redoubt"
	"redoubt/internal/command"
)

// checkACLFile returns why the ACL file cannot provide users.
func (s *nodeFlags) checkACLFile() error {
	if s.Aclfile == "" {
		return nil
	}
	text, err := os.ReadFile(s.Aclfile)
	if err != nil {
		return fmt.Errorf("--aclfile: %w", err)
	}
	table, err := command.NewTable()
	if err != nil {
		return err
	}
	if _, err := table.LoadUsers(s.Aclfile, text); err != nil {
		return fmt.Errorf("--aclfile: %w", err)
	}
	return nil
}

// requireACLFileToFound refuses to found a cluster without its ACL file. Any other node may get users from its cluster, so
// its server decides once there is a leader.
func (s *nodeFlags) requireACLFileToFound(cfg *redoubt.Config) error {
	mayGetUsers := redoubt.HasData(s.DataDir) || s.SelfHeal || len(s.Join) > 0 || len(s.ShardOf) > 0 || !cfg.RestoreTo.IsZero()
	if s.Aclfile == "" || mayGetUsers {
		return nil
	}
	if _, err := os.Stat(s.Aclfile); errors.Is(err, fs.ErrNotExist) {
		return s.missingACLFile()
	}
	return nil
}

func (s *nodeFlags) missingACLFile() error {
	return fmt.Errorf("--aclfile: %s does not exist, and this node has no users from a cluster: correct the name, or create the file, "+
		"which may be empty", s.Aclfile)
}
