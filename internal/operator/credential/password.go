package credential

import (
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/redisreply"
)

// ResetPassword enables the default user and replaces its passwords. Only the hash is sent.
func ResetPassword(conn redis.Conn, password string) error {
	_, err := conn.Do("ACL", "SETUSER", acl.DefaultName, "on", "resetpass", "#"+hashOf(password))
	return err
}

// EnsurePassword calls ResetPassword unless the password is empty, the default user has it already, or that user is
// off.
func EnsurePassword(conn redis.Conn, password string) (changed bool, err error) {
	if password == "" {
		return false, nil
	}
	user, err := redisreply.ToFields(conn.Do("ACL", "GETUSER", acl.DefaultName))
	if err != nil {
		return false, err
	}
	flags, err := redis.Strings(user["flags"], nil)
	if err != nil {
		return false, err
	}
	hashes, err := redis.Strings(user["passwords"], nil)
	if err != nil || slices.Contains(flags, "off") || slices.Contains(hashes, hashOf(password)) {
		return false, err
	}
	err = ResetPassword(conn, password)
	return err == nil, err
}

func hashOf(password string) string { return acl.HashPassword([]byte(password)).Hex() }
