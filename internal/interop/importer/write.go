package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/command/following"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/console"
)

// These limits bound a pipeline: the replies are read when either is reached.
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
	moved remote.MovedDatabases
	left  *skipReport

	bytesMax int // of a pipeline

	db      int
	key     *sentKey   // the key that is being written
	pending []*sentKey // the key of each command whose reply is outstanding
	bytes   int

	written, libraries, indexes int
	unsure                      int // keys that are not counted as written, although commands may have changed them
}

// sentKey is a key whose commands were sent.
type sentKey struct {
	db      int
	name    []byte
	expired bool // the key is counted as left out
	waiting int  // replies that are outstanding, plus one until the last command was sent
	unsure  bool // included in importer.unsure
	failed  bool
}

// Key implements aof.Handler.
func (i *importer) Key(e *rdb.Entry) (err error) {
	v, ok := i.left.valueOf(e)
	if !ok {
		return nil
	}
	if err := i.use(i.moved.Target(e.DB)); err != nil {
		return err
	}
	i.key = &sentKey{
		db:      e.DB,
		name:    e.Key,
		waiting: 1,
		expired: e.ExpireAt != 0 && e.ExpireAt <= time.Now().UnixMilli(),
	}
	if i.key.expired {
		i.left.counts["keys that had expired"]++ // the cluster decides that by its own clock
	}
	switch write := rebuild.LargeModule(e.Value); {
	case write != nil:
		err = write(i.send, e.Key, e.ExpireAt)
	case v != nil && (len(e.Value) <= importPayload || v.Kind == rdb.Module):
		err = i.send([]byte("RESTORE"), e.Key, resp.Decimal(e.ExpireAt), rdb.Seal(e.Value), []byte("REPLACE"),
			[]byte("ABSTTL"))
	case rdb.KindOf(e.Value) == rdb.String:
		text, _ := rdb.AnyString(e.Value)
		err = rebuild.String(i.send, e.Key, text, e.ExpireAt)
	default:
		err = rebuild.Value(i.send, e.Key, v, e.ExpireAt)
	}
	if err == nil {
		i.key.waiting--
	}
	return err
}

// Library implements aof.Handler.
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

// Index implements aof.Handler. It keeps an existing index, since none would remain if the new definition were
// rejected.
func (i *importer) Index(x *rebuild.Index) error {
	switch {
	case i.left.lacks[rdb.IndexType]:
		i.left.counts[moduleData]++
		return nil
	case i.moved.Target(0) != 0:
		i.left.index("search index %.100q is left out: --move-db moves its keys out of database 0", x.Name)
		return nil
	case x.Lost != "":
		i.left.index("left out: %s", x.Lost)
	}
	if err := cmp.Or(i.use(0), i.flush()); err != nil {
		return err
	}
	for n, args := range x.Commands() {
		_, err := i.conn.Do(string(args[0]), redis.Args{}.AddFlat(args[1:])...)
		switch creates := n == 0; {
		case err == nil && creates:
			i.indexes++
		case err == nil:
		case !isSearchRefusal(err):
			return err
		case following.IsHarmless(args, following.DecodeSearchError(args, err.Error())):
			fmt.Fprintf(i.left.out, "%s %.100q: the name exists already, and keeps its meaning\n", args[0], args[1])
		default:
			i.left.index("command %.100q is refused: %.200s", args[:2], err)
			if creates {
				return nil
			}
		}
	}
	return nil
}

// use selects the database of the following commands.
func (i *importer) use(db int) error {
	if db == i.db {
		return nil
	}
	i.db = db
	i.key = nil
	return i.send([]byte("SELECT"), resp.Decimal(int64(db)))
}

// Command implements aof.Handler. It fails, because the first pass found no commands in the file.
func (i *importer) Command(int, [][]byte) error {
	return errors.New("the file has changed while it was read")
}

// send sends a command. It first reads the replies to the earlier ones if enough are pending.
func (i *importer) send(args ...[]byte) error {
	if len(i.pending) >= pipelineCommands || i.bytes >= i.bytesMax {
		if err := i.flush(); err != nil {
			return err
		}
	}
	if i.ctx.Err() != nil {
		return console.ErrInterrupted
	}
	list := make([]any, len(args)-1)
	for k, arg := range args[1:] {
		list[k] = arg
		i.bytes += len(arg)
	}
	i.pending = append(i.pending, i.key)
	if i.key != nil {
		i.key.waiting++
	}
	return i.conn.Send(string(args[0]), list...)
}

// flush reads all replies, even after an error, because the node may have executed the later commands.
func (i *importer) flush() error {
	first := i.conn.Flush()
	for _, key := range i.pending {
		_, err := i.conn.Receive()
		if key == nil || !isRefusal(err) {
			first = cmp.Or(first, err)
		}
		if key != nil && !key.expired {
			i.count(key, err)
		}
	}
	i.pending = i.pending[:0]
	i.bytes = 0
	return first
}

// count accounts for the outcome of a command for a key.
func (i *importer) count(key *sentKey, err error) {
	if isRefusal(err) && !key.failed {
		i.left.failed++
		i.left.key(key.db, key.name, "refused by the node", ": "+err.Error())
	}
	key.failed = key.failed || err != nil
	executed := !redisreply.Is(err, redisreply.Any) || redisreply.Is(err, redisreply.Uncertain) // or it may have been
	if executed && !key.unsure {
		key.unsure = true
		i.unsure++
	}
	key.waiting--
	if key.waiting == 0 && !key.failed {
		i.unsure--
		i.written++
	}
}

// isRefusal reports whether err rejects only a single command, so that later commands may still succeed.
func isRefusal(err error) bool {
	return redisreply.Is(err, redisreply.Generic) && !redisreply.Is(err, redisreply.Protocol)
}

// isSearchRefusal is isRefusal for the commands on search indexes, most of whose errors do not begin with a code.
func isSearchRefusal(err error) bool {
	return isRefusal(err) || redisreply.LacksCode(err)
}
