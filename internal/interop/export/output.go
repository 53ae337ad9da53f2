package export

import (
	"cmp"
	"context"
	"io"

	"redoubt/internal/command"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/resp"
)

// output is a destination that writes commands, which replace what their target has under the same names.
type output struct {
	ctx      context.Context
	w        io.Writer
	result   *Result
	progress func(bytes int)
	pending  []byte // not yet written to w
	db       int    // the database selected by the output so far
}

// send is a rebuild.Send. It fails once the context has ended.
func (o *output) send(args ...[]byte) (err error) {
	if err := o.ctx.Err(); err != nil {
		return err
	}
	for _, arg := range args {
		o.result.Longest = max(o.result.Longest, len(arg))
	}
	o.progress(sizeOf(args))
	o.pending, err = resp.WriteCommand(o.w, o.pending, args)
	return err
}

func (o *output) flush() error {
	if len(o.pending) == 0 {
		return nil
	}
	_, err := o.w.Write(o.pending)
	return err
}

func (o *output) use(db int) error {
	if db == o.db {
		return nil
	}
	o.db = db
	if db != 0 {
		if err := o.send([]byte("ECHO"), []byte(command.ExpectSelect)); err != nil {
			return err
		}
	}
	return o.send([]byte("SELECT"), resp.Decimal(int64(db)))
}

func (o *output) library(_, source string) error {
	o.result.LibrariesWritten++
	return o.send([]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), []byte(source))
}

func (o *output) index(x rebuild.Index) error {
	o.result.IndexesWritten++
	for _, args := range x.Commands() {
		if err := cmp.Or(o.use(0), o.send(args...)); err != nil {
			return err
		}
	}
	return nil
}

// dumpMax stays well below a node's default proto-max-bulk-len.
func (*output) dumpMax() int { return wholeMax }

func (o *output) restore(key, payload []byte, expireAt int64) error {
	o.result.Keys++
	return o.send([]byte("RESTORE"), key, resp.Decimal(expireAt), payload, []byte("REPLACE"), []byte("ABSTTL"))
}

func (o *output) build(key []byte, write builder) error {
	expireAt, err := write(o.send)
	if err != nil || expireAt == noKey {
		return err
	}
	o.result.Keys++
	return rebuild.ExpireAt(o.send, key, expireAt)
}
