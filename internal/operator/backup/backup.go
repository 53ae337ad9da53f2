// Package backup implements the backup and archive subcommands, which take and verify backups, and inspect and maintain
// a continuous archive.
package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/gomodule/redigo/redis"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/location"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/console"
)

// Options describe a backup.
type Options struct {
	Node       client.Target
	Store      location.Store
	Out        string   // a name in Store; with shards, each gets the ending .shardN
	OneShard   bool     // only the shard of Node, without pausing moves
	Recipients []string // public keys of age; without any, the backup is not encrypted
}

// Make writes a backup of the state of one node, or of one node of each shard.
func Make(ctx context.Context, o Options) error {
	recipients, err := archive.ParseRecipients(o.Recipients)
	if err != nil {
		return fmt.Errorf("--recipient: %w", err)
	}
	begun, err := beginBackup(o.Node)
	if err != nil {
		return err
	}
	defer begun.end()
	if begun.Number("shards") > 1 && !o.OneShard {
		begun.release()
		return o.backUpAllShards(ctx, begun.conn, recipients)
	}
	if begun.Number("suspended") != 0 && !o.OneShard {
		fmt.Fprintln(o.Node.Env.Stderr(),
			"Warning: this backup holds only one shard, because that shard was restored or replaced, and waits for "+
				"SHARD REPAIR. Back up again after the repair, or back up each shard with --one-shard.")
	}
	bar := console.NewProgress(o.Node.Env.Stderr(), begun.Number("bytes"), "backup")
	return o.write(ctx, begun, o.Out, recipients, func(n int) { _ = bar.Add(n) })
}

// checkpoint refers to a checkpoint that a node retains for conn to read. Fields is the RAFT BACKUP BEGIN reply.
type checkpoint struct {
	redisreply.Fields
	conn redis.Conn
}

func beginBackup(node client.Target) (*checkpoint, error) {
	conn, err := node.Dial()
	if err != nil {
		return nil, err
	}
	fields, err := redisreply.ToFields(conn.Do("RAFT", "BACKUP", "BEGIN"))
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &checkpoint{fields, conn}, nil
}

// release lets the node delete the checkpoint. If that fails, the backup times out on the node.
func (b *checkpoint) release() { _, _ = b.conn.Do("RAFT", "BACKUP", "END", b.Text("handle")) }

func (b *checkpoint) end() {
	b.release()
	_ = b.conn.Close()
}

// write stores a backup under a name. seen is called with the size of each piece that was read.
func (o *Options) write(
	ctx context.Context, begun *checkpoint, name string, recipients archive.Recipients, seen func(n int),
) error {
	size := begun.Number("bytes")
	checked, ended := checkWhileRead(&backupReader{
		ctx:    ctx,
		conn:   begun.conn,
		handle: begun.Text("handle"),
		seen:   seen,
	})
	sealed, err := recipients.EncryptReader(checked)
	if err == nil {
		err = o.Store.Put(ctx, name, sealed, size)
	}
	_ = checked.Close() // ends the check, too
	<-ended
	if err == nil {
		fmt.Fprintf(o.Node.Env.Stderr(), "%s holds log index %d of cluster %s, %d bytes\n",
			name, begun.Number("index"), begun.Text("cluster"), size)
	}
	return err
}

// backupReader reads the archive that a node sends.
type backupReader struct {
	ctx    context.Context
	conn   redis.Conn
	handle string
	seen   func(n int)

	offset int64
	piece  []byte
}

func (r *backupReader) Read(b []byte) (int, error) {
	if len(r.piece) == 0 {
		if err := r.ctx.Err(); err != nil {
			return 0, console.ErrInterrupted
		}
		piece, err := redis.Bytes(r.conn.Do("RAFT", "BACKUP", "READ", r.handle, r.offset))
		if err != nil {
			return 0, err
		}
		if len(piece) == 0 {
			return 0, io.EOF
		}
		r.piece = piece
		r.offset += int64(len(piece))
		r.seen(len(piece))
	}
	n := copy(b, r.piece)
	r.piece = r.piece[n:]
	return n, nil
}

// checkWhileRead returns a reader of source that ends in an error unless source is a complete backup. ended is
// closed when source is no longer read.
func checkWhileRead(source io.Reader) (checked *io.PipeReader, ended <-chan struct{}) {
	in, out := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err := redoubt.CheckBackup(io.TeeReader(source, out))
		_ = out.CloseWithError(err)
	}()
	return in, done
}
