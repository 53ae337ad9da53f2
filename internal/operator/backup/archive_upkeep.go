package backup

import (
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gomodule/redigo/redis"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
)

// MakeBase asks a running cluster to take a base snapshot, and waits until it is archived.
func MakeBase(node client.Target) error {
	index, err := redis.Uint64(askArchiver(node, "BASE"))
	if err != nil {
		return err
	}
	fmt.Fprintf(node.Env.Stdout(), "the archive has a new base snapshot at index %d\n", index)
	return nil
}

// Prune asks a running node to delete old history from its archive. If olderThan is nil, the node's --archive-keep
// applies.
func Prune(node client.Target, olderThan *time.Duration) error {
	args := []any{"PRUNE"}
	if olderThan != nil {
		seconds := int64(*olderThan / time.Second)
		if seconds == 0 {
			return errors.New("--older-than must be at least 1s")
		}
		args = append(args, seconds)
	}
	reply, err := redis.Values(askArchiver(node, args...))
	if err != nil {
		return err
	}
	var objects, bytes uint64
	if _, err := redis.Scan(reply, &objects, &bytes); err != nil {
		return err
	}
	fmt.Fprintf(node.Env.Stdout(), "deleted %d objects with %s\n", objects, humanize.IBytes(bytes))
	return nil
}

// askArchiver sends RAFT ARCHIVE. The reply has no timeout, because the work grows with the data.
func askArchiver(node client.Target, args ...any) (any, error) {
	conn, err := node.Dial()
	if err != nil {
		return nil, advice.ToolError(err)
	}
	defer conn.Close()
	reply, err := redis.DoWithTimeout(conn, 0, "RAFT", append([]any{"ARCHIVE"}, args...)...)
	if err != nil {
		return nil, advice.ToolError(err)
	}
	return reply, nil
}
