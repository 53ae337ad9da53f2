package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/rdb"
)

// Limits of what is sent before the replies are read.
const (
	pipelineCommands = 1000
	pipelineBytes    = 4 << 20
)

// importPayload is the largest value, in bytes, that one RESTORE writes. All nodes wait while it is executed,
// so larger values are written in pieces.
const importPayload = 1 << 20

// importer is an aof.Handler that turns keys into commands for a node.
type importer struct {
	ctx   context.Context
	conn  redis.Conn
	moved map[int]int // databases whose keys go to others
	left  *leftOut

	db      int
	key     *sentKey   // that is being written
	pending []*sentKey // keys that the commands without a reply so far belong to
	bytes   int

	written, libraries int
}

// sentKey is a key whose commands were sent.
type sentKey struct {
	db      int
	name    []byte
	counted bool // as written
}

// Key is part of aof.Handler.
func (i *importer) Key(e *rdb.Entry) error {
	v, ok := i.left.valueOf(e)
	if !ok {
		return nil
	}
	if to := target(i.moved, e.DB); to != i.db {
		i.db, i.key = to, nil
		if err := i.send([]byte("SELECT"), decimal(int64(to))); err != nil {
			return err
		}
	}
	i.key = &sentKey{db: e.DB, name: e.Key, counted: e.ExpireAt == 0 || e.ExpireAt > time.Now().UnixMilli()}
	if i.key.counted {
		i.written++
	} else {
		i.left.counts["keys that had expired"]++ // the cluster decides that by its own clock
	}
	switch {
	case v != nil && len(e.Value) <= importPayload:
		return i.send([]byte("RESTORE"), e.Key, decimal(e.ExpireAt), rdb.Seal(e.Value), []byte("REPLACE"), []byte("ABSTTL"))
	case rdb.KindOf(e.Value) == rdb.String:
		text, _ := rdb.AnyString(e.Value)
		return writeString(i.send, e.Key, text, e.ExpireAt)
	}
	return writeValue(i.send, e.Key, v, e.ExpireAt)
}

// Library is part of aof.Handler.
func (i *importer) Library(source []byte) error {
	if err := i.flush(); err != nil {
		return err
	}
	_, err := i.conn.Do("FUNCTION", "LOAD", "REPLACE", source)
	if isRefusal(err) {
		i.left.library(source, err.Error())
		return nil
	}
	i.libraries++
	return err
}

// Command is part of aof.Handler. The file had none when it was checked.
func (i *importer) Command(int, [][]byte) error {
	return errors.New("it has changed while it was read")
}

// send sends a command, and reads the replies when enough are pending.
func (i *importer) send(args ...[]byte) error {
	list := make([]any, len(args)-1)
	for k, arg := range args[1:] {
		list[k] = arg
		i.bytes += len(arg)
	}
	if err := i.conn.Send(string(args[0]), list...); err != nil {
		return err
	}
	i.pending = append(i.pending, i.key)
	if len(i.pending) >= pipelineCommands || i.bytes >= pipelineBytes {
		return i.flush()
	}
	return nil
}

// flush reads all replies.
func (i *importer) flush() error {
	if i.ctx.Err() != nil {
		return errInterrupted
	}
	if err := i.conn.Flush(); err != nil {
		return err
	}
	for _, key := range i.pending {
		switch _, err := i.conn.Receive(); {
		case err == nil:
		case key == nil || !isRefusal(err):
			return err
		case key.counted:
			key.counted = false
			i.written--
			i.left.failed++
			i.left.key(key.db, key.name, "refused by the node", ": "+err.Error())
		}
	}
	i.pending, i.bytes = i.pending[:0], 0
	return nil
}

// isRefusal tells whether an error is a node's answer to what one command asks for, and says nothing about the next.
func isRefusal(err error) bool {
	var reply redis.Error
	return errors.As(err, &reply) && strings.HasPrefix(string(reply), "ERR ") && !strings.HasPrefix(string(reply), "ERR Protocol error")
}
