package node

import (
	"context"
	"math"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/redis/resp"
)

// archive executes RAFT ARCHIVE.
func (c *raftCommand) archive(ctx context.Context, args [][]byte) resp.Reply {
	switch operation := strings.ToUpper(string(args[0])); {
	case operation == "BASE" && len(args) == 1:
		index, err := c.archiver.MakeBase(ctx)
		if err != nil {
			return archiveError(err)
		}
		return resp.NewInt(int64(index))
	case operation == "PRUNE" && len(args) == 1:
		return c.prune(ctx, 0)
	case operation == "PRUNE" && len(args) == 2:
		seconds, err := strconv.ParseInt(string(args[1]), 10, 64)
		if err != nil || seconds <= 0 || seconds > int64(math.MaxInt64/time.Second) {
			return resp.NewError("ERR value is out of range, must be positive")
		}
		return c.prune(ctx, time.Duration(seconds)*time.Second)
	}
	return resp.NewError("ERR syntax error")
}

func (c *raftCommand) prune(ctx context.Context, keep time.Duration) resp.Reply {
	removed, err := c.archiver.PruneNow(ctx, keep)
	if err != nil {
		return archiveError(err)
	}
	return resp.NewArray([]resp.Reply{resp.NewInt(removed.Objects), resp.NewInt(removed.Bytes)})
}

// archiveError converts an archiver error to a single-line reply. Object stores may return whole HTML pages.
func archiveError(err error) resp.Reply {
	return resp.NewError("ERR " + strings.Join(strings.Fields(err.Error()), " "))
}
