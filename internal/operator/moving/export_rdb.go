package moving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/remote"
	"redoubt/internal/operator/client"
	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/system/console"
)

// writeRDB writes the RDB file that a node makes.
func (e *Export) writeRDB(ctx context.Context, node client.Target) error {
	conn, err := node.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	indexes, _ := remote.Indexes(conn) // they are only named, and a user who may not list them may still export
	if _, err := conn.Do("REPLCONF", "rdb-only", 1, "rdb-for", e.For, "capa", "bulks"); err != nil {
		return fmt.Errorf("%s sends no RDB file: %w", node.Addr, err)
	}
	if err := errors.Join(conn.Send("SYNC"), conn.Flush()); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	file, bar := &syncReader{conn: conn}, console.NewProgress(e.Env.Stderr(), -1, "export")
	keys := 0
	err = e.store().PutFrom(ctx, e.RDB, func(out io.Writer) (err error) {
		if e.Match == nil {
			_, err = io.Copy(out, io.TeeReader(file, bar))
			return err
		}
		pattern := []byte(*e.Match)
		matches := func(key []byte) bool { return glob.Match(pattern, key, false) }
		keys, err = rdb.Filter(out, io.TeeReader(file, bar), time.Now().UnixMilli(), matches)
		return cmp.Or(file.err, err)
	})
	if err != nil {
		if ctx.Err() != nil {
			return console.ErrInterrupted
		}
		return err
	}
	_ = bar.Finish()
	written := fmt.Sprintf("%d bytes", file.size)
	if e.Match != nil {
		written = fmt.Sprintf("%d keys", keys)
	}
	fmt.Fprintf(e.Env.Stderr(), "%s written, for %s\n", written, loadedBy[file.head])
	if len(indexes) > 0 {
		e.printLine("%d search indexes were left out, because the file can't hold them; "+
			"an export without --rdb writes them: %.100q",
			len(indexes), indexes[:min(len(indexes), namedMax)])
	}
	return nil
}

// loadedBy maps the header of an RDB file to the servers that can load the file.
var loadedBy = map[string]string{
	"REDIS0010": "Redis 7.0 and later, and Valkey",
	"REDIS0011": "Redis 7.2 and later, and Valkey",
	"REDIS0012": "Redis 7.4 and later: fields of hashes expire. Valkey needs --for valkey",
	"REDIS0013": "Redis 8.6 and later",
	"VALKEY080": "Valkey 9 and later: fields of hashes expire",
}

// syncReader reads the replies to SYNC: the parts of the file, and then OK. It ends in an error unless the file is
// complete.
type syncReader struct {
	conn redis.Conn
	part []byte
	head string // the first bytes, with the version of the format
	size int64
	err  error // why the file is not complete
}

func (r *syncReader) Read(b []byte) (int, error) {
	for len(r.part) == 0 {
		reply, err := r.conn.Receive()
		if reply == "OK" {
			return 0, io.EOF
		}
		if r.part, err = redis.Bytes(reply, err); err != nil && r.size > 0 {
			r.err = fmt.Errorf("the node has sent only a part of the file, %d bytes: %w", r.size, err)
		} else if err != nil {
			r.err = fmt.Errorf("the node has sent no file: %w", err)
		}
		if r.err != nil {
			return 0, r.err
		}
		if r.size == 0 {
			r.head = fmt.Sprintf("%.9s", r.part)
		}
		r.size += int64(len(r.part))
	}
	n := copy(b, r.part)
	r.part = r.part[n:]
	return n, nil
}
