package client

import (
	"errors"
	"fmt"

	"redoubt/internal/operator/credential"
	"redoubt/internal/redis/redisreply"
)

// ResetPassword replaces the password of the default user of a running cluster.
func ResetPassword(node Target, password string) error {
	if password == "" {
		return errors.New("give the new password in REDOUBT_REQUIREPASS or --requirepass")
	}
	conn, err := node.Dial()
	if err == nil {
		defer conn.Close()
		err = credential.ResetPassword(conn, password)
	}
	if redisreply.Is(err, redisreply.NoAuth, redisreply.WrongPass, redisreply.NoPerm) {
		return fmt.Errorf(
			"%w\nGive the cluster secret in --cluster-secret-file, or restart one node with --reset-password", err)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(node.Env.Stdout(), "the default user is on, and its only password is that of --requirepass")
	return nil
}
