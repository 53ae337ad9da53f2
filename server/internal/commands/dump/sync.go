package dump

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

var (
	errNoReplicas = resp.NewError(
		"ERR nodes replicate by Raft, and have no other replicas unless replicate-for is set. " +
			"Setting it may overwrite the replica" + keepAdvice)
	errOnlyPSync  = resp.NewError("ERR nodes replicate by Raft, and serve other replicas only by PSYNC")
	errSyncSize   = resp.NewError("ERR the size of the file is not known in advance: send REPLCONF capa eof first")
	errSyncShards = resp.NewError(
		"ERR an RDB file would have the keys of one shard only: redoubt export without --rdb covers all shards")
	errSyncKeys = resp.NewError("NOPERM SYNC reads all keys: the user needs ~* or %R~*")
)

const (
	// syncStallTimeout is how long a client may stall while reading the file. Disk space for overwritten or deleted
	// data cannot be reclaimed during the transfer.
	syncStallTimeout = time.Minute
	// syncMarkBytes is the size, before hex encoding, of the random marker that precedes and follows a file.
	syncMarkBytes = 20
)

// Options holds the REPLCONF options for the next SYNC or PSYNC.
type Options struct {
	fileOnly      bool   // the client expects no stream of writes after the file
	functionsOnly bool   // the file has functions but no keys
	marks         bool   // the client accepts the file between two marks, as redis-cli does
	bulks         bool   // the client accepts the file as ordinary replies: its parts, and then OK
	loader        string // one of command.Loaders; empty means redis
	isServer      bool   // the replica is a Redis or a Valkey, and not a tool such as RedisShake
	port          int64  // on which a replica listens
	valkey        int    // the major version of a replica that is a Valkey, or 0
}

// replConf implements REPLCONF [option value ...].
func replConf(c Client, args [][]byte) resp.Reply {
	if len(args)%2 == 0 {
		return syntax.ErrSyntax
	}
	o := *c.SyncOptions()
	for pair := range slices.Chunk(args[1:], 2) {
		if refusal := o.set(pair[0], strings.ToLower(string(pair[1]))); refusal.IsError() {
			return refusal
		}
	}
	*c.SyncOptions() = o
	return resp.OK
}

func (o *Options) set(option []byte, value string) (refusal resp.Reply) {
	switch strings.ToLower(string(option)) {
	case "capa": // as in Redis, unknown ones are ignored
		o.marks = o.marks || value == "eof"
		o.isServer = o.isServer || value == "psync2"
		o.bulks = o.bulks || value == "bulks"
	case "rdb-only":
		o.fileOnly = value == "1"
		if !o.fileOnly && value != "0" {
			return syntax.ErrNotZeroOrOne
		}
	case "rdb-filter-only":
		if value == "" { // redis-cli --replica, which wants the writes alone
			return errOnlyPSync
		}
		o.functionsOnly = value == "functions"
		if !o.functionsOnly {
			return syntax.Errorf("Unsupported rdb-filter-only option: %.100q", value)
		}
	case "rdb-for":
		o.loader = value
		if !slices.Contains(command.Loaders(), value) {
			return syntax.Errorf("rdb-for takes one of %s", strings.Join(command.Loaders(), ", "))
		}
	case "listening-port":
		var ok bool
		o.port, ok = fsm.ParseInt([]byte(value))
		if !ok {
			return syntax.ErrNotInteger
		}
	case "version":
		major, _, _ := strings.Cut(value, ".")
		o.valkey, _ = strconv.Atoi(major)
	case "ip-address":
	case "ack", "getack":
		return errOnlyPSync
	default:
		return syntax.Errorf("Unrecognized REPLCONF option: %.100q", option)
	}
	return resp.Reply{}
}

// fullSync implements SYNC. It sends an RDB file with all acknowledged writes, and ends the connection.
func (f *Family) fullSync(c Client, args [][]byte) resp.Reply {
	switch o := c.SyncOptions(); {
	case !o.fileOnly: // a replica tries SYNC after PSYNC, and after receiving the file would consider itself in sync
		return errOnlyPSync
	case !o.marks && !o.bulks:
		return errSyncSize
	}
	file := f.openSyncFile(c, args)
	if file.Stream == nil {
		return file
	}
	c.Dismiss()
	c.Output().Begin() // never ended: no push may be sent inside or after the file
	begun, client := time.Now(), zap.Stringer("client", c.Conn().RemoteAddr())
	if err := c.SyncOptions().send(c.Context(), c.Output(), file.Stream); err != nil {
		f.Log.Warn("an RDB file was not sent to its end", client, zap.Error(err))
		c.Kill()
	} else {
		f.Log.Info("an RDB file was sent; such a file has no search indexes", client,
			zap.Duration("took", time.Since(begun)))
	}
	return resp.Reply{}
}

// openSyncFile returns the RDB file as a stream, or an error.
func (f *Family) openSyncFile(c Client, args [][]byte) resp.Reply {
	loader := cmp.Or(c.SyncOptions().loader, "redis")
	content := "ALL"
	if c.SyncOptions().functionsOnly {
		content = "FUNCTIONS"
	}
	req := &fsm.Request{
		Latest: true,
		Calls:  []fsm.Call{{Read: true, Args: [][]byte{[]byte("SYNCDUMP"), []byte(loader), []byte(content)}}},
	}
	if err := c.Execute(req); err != nil {
		return c.ErrorReply(err)
	}
	if v := f.Shards.View(); v != nil && !v.HasAllKeys() && !c.SyncOptions().functionsOnly {
		req.Discard()
		return errSyncShards
	}
	// The check comes after the request, so that it uses the rules that were in force when the file was made.
	if !c.SyncOptions().functionsOnly && !f.readsAll(c, args) {
		req.Discard()
		return errSyncKeys
	}
	return req.Replies[0]
}

// readsAll reports whether the client may read all keys, and logs a denial.
func (f *Family) readsAll(c Client, args [][]byte) bool {
	if !c.Identity().Limited() || f.Table.ReadsAll(c.Identity().User(), args) {
		return true
	}
	f.Denials.Add(acl.DeniedKey, access.TopLevel, f.Table.Find(args).Name, "*", c.Identity().Name(), c.ClientInfo())
	return false
}

// send sends a file and closes it. The end marker is sent only if the file is complete.
func (o *Options) send(ctx context.Context, out *output.Writer, file *resp.Stream) error {
	defer file.Close()
	end := "+OK\r\n"
	if !o.bulks {
		end = commands.RandomHex(syncMarkBytes)
		out.Buffer = fmt.Appendf(out.Buffer, "$EOF:%s\r\n", end)
	}
	err := file.EachPart(func(parts []resp.Reply) error {
		for i := range parts {
			if o.bulks {
				out.Buffer = parts[i].Append(out.Buffer, 2)
			} else {
				out.Buffer = append(out.Buffer, parts[i].Bytes...)
			}
		}
		return out.Drain(ctx, output.StreamBacklog, syncStallTimeout)
	})
	if err != nil {
		return err
	}
	file.Close()
	out.Buffer = append(out.Buffer, end...)
	// A closing connection would give the client little time to read the rest.
	return out.Drain(ctx, 0, syncStallTimeout)
}
