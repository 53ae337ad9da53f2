package status

import (
	"errors"
	"fmt"
	"net"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
)

// Health checks that a node answers, that it does not wait to start, and that its state is not corrupt.
func Health(node client.Target) error {
	own := node.Local.Addr != ""
	if node.Local.OnlyTLS {
		node.TLS.Insecure = true // no other program can listen at that address
	}
	conn, err := node.Dial()
	answer := ""
	if err == nil {
		defer conn.Close()
		answer, err = redis.String(conn.Do("PING"))
	}
	if reason := decodeWaiting(err); reason != "" {
		return waitingError(node.Addr, reason)
	}
	var refused *net.OpError
	switch {
	case isLoading(node, err):
		return nil
	case err == nil:
	case redisreply.Is(err, redisreply.MaxClients): // a full node admits an administrator who begins with RAFT STATUS
		if conn, err = node.Dial(); err != nil {
			return err
		}
		defer conn.Close()
		return checkState(node, conn)
	case redisreply.Is(err, redisreply.NoAuth):
		fmt.Fprintln(node.Env.Stdout(), "ok, as far as the node tells without a password")
		return nil
	case own && errors.As(err, &refused) && refused.Op == "remote error": // an alert of TLS
		fmt.Fprintln(node.Env.Stdout(), "ok, as far as the node tells without a certificate that it accepts")
		return nil
	default:
		return err
	}
	if answer != "PONG" {
		return fmt.Errorf("%s answered %q", node.Addr, answer)
	}
	return checkState(node, conn)
}

func checkState(node client.Target, conn redis.Conn) error {
	status, err := redisreply.ToFields(conn.Do("RAFT", "STATUS"))
	if isLoading(node, err) { // another node has answered the PING
		return nil
	}
	if redisreply.Is(err, redisreply.NoPerm) || redisreply.Is(err, redisreply.MaxClients) {
		fmt.Fprintln(node.Env.Stdout(), "ok, as far as the node tells a user who may not run RAFT STATUS")
		return nil
	}
	if err != nil {
		return err
	}
	if why := status.Text("corrupt"); why != "" {
		return fmt.Errorf(`%s is corrupt: %s; "redoubt help corrupt" says what to do`, node.Addr, why)
	}
	fmt.Fprintln(node.Env.Stdout(), "ok")
	return nil
}

// isLoading reports whether err comes from a node that is alive but still loading its data. If so, it prints a message.
func isLoading(node client.Target, err error) bool {
	if !redisreply.Is(err, redisreply.Loading) {
		return false
	}
	fmt.Fprintln(node.Env.Stdout(), "ok, the node is loading its data")
	return true
}
