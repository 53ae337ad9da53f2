package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/gomodule/redigo/redis"
)

// writeRDB writes the RDB file that a node makes.
func (e *exportCmd) writeRDB(ctx context.Context, conn redis.Conn) error {
	if _, err := conn.Do("REPLCONF", "rdb-only", 1, "rdb-for", e.For, "capa", "bulks"); err != nil {
		return fmt.Errorf("%s sends no RDB file: %w", e.Addr, err)
	}
	if err := errors.Join(conn.Send("SYNC"), conn.Flush()); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	file, bar := &syncReader{conn: conn}, newProgress(-1, "export")
	if err := (storeFlags{}).put(ctx, e.RDB, io.TeeReader(file, bar), 0); err != nil {
		if ctx.Err() != nil {
			return errInterrupted
		}
		return err
	}
	_ = bar.Finish()
	fmt.Fprintf(os.Stderr, "%d bytes written, for %s\n", file.size, loadedBy[file.head])
	return nil
}

// loadedBy says who loads a file that begins so.
var loadedBy = map[string]string{
	"REDIS0010": "Redis 7.0 and later, and Valkey",
	"REDIS0011": "Redis 7.2 and later, and Valkey",
	"REDIS0012": "Redis 7.4 and later: fields of hashes expire. Valkey needs --for valkey",
	"REDIS0013": "Redis 8.6 and later",
	"VALKEY080": "Valkey 9 and later: fields of hashes expire",
}

// syncReader reads the replies to SYNC: the parts of the file, and then OK. It ends in an error unless the file is whole.
type syncReader struct {
	conn redis.Conn
	part []byte
	head string // the first bytes, with the version of the format
	size int64
}

func (r *syncReader) Read(b []byte) (int, error) {
	for len(r.part) == 0 {
		reply, err := r.conn.Receive()
		if reply == "OK" {
			return 0, io.EOF
		}
		if r.part, err = redis.Bytes(reply, err); err != nil && r.size > 0 {
			return 0, fmt.Errorf("the node has sent only a part of the file, %d bytes: %w", r.size, err)
		} else if err != nil {
			return 0, fmt.Errorf("the node has sent no file: %w", err)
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
