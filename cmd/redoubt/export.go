package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/gomodule/redigo/redis"
)

// exportCmd writes the keys of a running cluster as commands for any Redis, or as an RDB file.
type exportCmd struct {
	nodeAddr `embed:""`
	Out      string `help:"File to write, - for standard output." default:"-"`
	DB       int    `name:"db" help:"Only this database. Default: all." default:"-1"`
	Dump     bool   `help:"Write values as DUMP returns them, for RESTORE: exact, but only for Redis 7.2 and later."`
	RDB      string `name:"rdb" placeholder:"FILE" help:"Write an RDB file of one moment instead of commands; - for standard output."`
	For      string `help:"Who is to load the RDB file: redis (7.0), redis-7.2, redis-8.6 or valkey. Later versions load it, too." enum:"redis,redis-7.2,redis-8.6,valkey" default:"redis"`
}

const (
	exportPage  = 500     // keys in one request
	exportBytes = 4 << 20 // of values in one request, unless a single one is larger
)

// noKey is the answer of PEXPIRETIME for a key that is gone.
const noKey = -2

var errInterrupted = errors.New("interrupted")

// Validate is called by kong.
func (e *exportCmd) Validate() error {
	switch {
	case e.RDB != "" && (e.Out != "-" || e.DB >= 0 || e.Dump):
		return errors.New("--rdb writes all databases to the file that it names: it goes without --out, --db and --dump")
	case e.RDB == "" && e.For != "redis":
		return errors.New("--for needs --rdb")
	}
	return nil
}

// Run is called by kong.
func (e *exportCmd) Run(flags *nodeFlags) error {
	ctx, cancel := untilSignal()
	defer cancel()
	conn, err := e.dial(flags)
	if err != nil {
		return err
	}
	defer conn.Close()
	if e.RDB != "" {
		return e.writeRDB(ctx, conn)
	}
	x := exporter{ctx: ctx, conn: conn, dump: e.Dump, bar: newProgress(-1, "export").Add}
	in, out := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		x.out = bufio.NewWriterSize(out, 1<<20)
		err := x.libraries(e.DB < 0)
		if err == nil {
			err = x.databases(e.DB)
		}
		_ = out.CloseWithError(errors.Join(err, x.out.Flush()))
	}()
	err = storeFlags{}.put(ctx, e.Out, in, 0)
	_ = in.Close()
	<-ended
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "%d keys written\n", x.keys)
	if x.aboutLibraries != "" {
		fmt.Fprintln(os.Stderr, x.aboutLibraries)
	}
	if x.unknown > 0 {
		return fmt.Errorf("%d keys of types that can't be exported were left out", x.unknown)
	}
	return nil
}

// exporter writes the keys of one database after the other.
type exporter struct {
	ctx           context.Context
	conn          redis.Conn
	out           *bufio.Writer
	bar           func(bytes int) error
	dump          bool
	keys, unknown int
	noFieldTimes  bool // the server does not know that fields of hashes can expire

	aboutLibraries string // what became of the libraries of functions
}

// libraries exports the libraries of functions if they are wanted. A user who may only read keys still gets those.
func (x *exporter) libraries(wanted bool) error {
	all, err := redis.Values(x.conn.Do("FUNCTION", "LIST", "WITHCODE"))
	var refusal redis.Error
	switch {
	case errors.As(err, &refusal) && (strings.HasPrefix(string(refusal), "NOPERM") || strings.HasPrefix(string(refusal), "ERR unknown")):
		x.aboutLibraries = "libraries of functions, if there are any, were left out: " + string(refusal)
		return nil
	case err != nil || len(all) == 0:
		return err
	case !wanted:
		x.aboutLibraries = fmt.Sprintf("%d libraries of functions were left out: they belong to no database", len(all))
		return nil
	}
	for _, one := range all {
		values, err := redis.Values(one, nil)
		if err != nil {
			return err
		}
		library, err := toFields(values)
		if err != nil {
			return err
		}
		_ = x.write([]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), []byte(library.text("library_code")))
	}
	x.aboutLibraries = fmt.Sprintf("%d libraries of functions written", len(all))
	return nil
}

// databases exports one database, or all when only is negative.
func (x *exporter) databases(only int) error {
	count := 16
	if config, err := askFields(x.conn, "CONFIG", "GET", "databases"); err == nil && config.number("databases") > 0 {
		count = int(config.number("databases"))
	}
	first, end := 0, count
	if only >= 0 {
		first, end = only, only+1
	}
	for db := first; db < end; db++ {
		if err := x.database(db); err != nil {
			return fmt.Errorf("database %d: %w", db, err)
		}
	}
	return nil
}

func (x *exporter) database(db int) error {
	if _, err := x.conn.Do("SELECT", db); err != nil {
		return err
	}
	selected := false
	for cursor := "0"; ; {
		if x.ctx.Err() != nil {
			return errInterrupted
		}
		page, err := redis.Values(x.conn.Do("SCAN", cursor, "COUNT", exportPage))
		if err == nil && len(page) != 2 {
			err = fmt.Errorf("SCAN answered %d values", len(page))
		}
		if err != nil {
			return err
		}
		keys, err := redis.ByteSlices(page[1], nil)
		if err != nil {
			return err
		}
		if len(keys) > 0 && !selected {
			selected = true
			_ = x.write([]byte("SELECT"), decimal(int64(db)))
		}
		if err := x.page(keys); err != nil {
			return err
		}
		if cursor, err = redis.String(page[0], nil); err != nil || cursor == "0" {
			return err
		}
	}
}

// page exports keys. Keys that were deleted in the meantime are left out.
func (x *exporter) page(keys [][]byte) error {
	if x.dump {
		return x.values(keys, []string{"MEMORY", "USAGE"}, "DUMP", x.restore)
	}
	kinds, err := redis.Strings(x.each(keys, "TYPE"))
	if err != nil {
		return err
	}
	var texts [][]byte
	for i, kind := range kinds {
		if kind == "string" {
			texts = append(texts, keys[i])
		} else if err := x.collection(kind, keys[i]); err != nil {
			return fmt.Errorf("key %.100q: %w", keys[i], err)
		}
	}
	return x.values(texts, []string{"STRLEN"}, "GET", x.set)
}

// each sends a command for every key and returns the replies.
func (x *exporter) each(keys [][]byte, command ...string) ([]any, error) {
	if len(keys) == 0 {
		return []any{}, nil
	}
	for _, key := range keys {
		args := redis.Args{}.AddFlat(command[1:]).Add(key)
		if err := x.conn.Send(command[0], args...); err != nil {
			return nil, err
		}
	}
	return redis.Values(x.conn.Do(""))
}

// values exports keys whose values are the replies to the command get. The command size tells how large a
// value is: one request asks for as many values as fit in exportBytes.
func (x *exporter) values(keys [][]byte, size []string, get string, write func(key, value []byte, at int64)) error {
	sizes, err := x.each(keys, size...)
	if err != nil {
		return err
	}
	for len(keys) > 0 {
		n, total := 0, int64(0)
		for ; n < len(keys); n++ {
			size, _ := redis.Int64(sizes[n], nil) // 0 for a key that is gone
			if total += size; n > 0 && total > exportBytes {
				break
			}
		}
		if err := x.some(keys[:n], get, write); err != nil {
			return err
		}
		keys, sizes = keys[n:], sizes[n:]
	}
	return nil
}

// some exports the value and the expiry time of each key. It reads both in one pipeline, so that they match.
func (x *exporter) some(keys [][]byte, get string, write func(key, value []byte, at int64)) error {
	for _, key := range keys {
		if err := errors.Join(x.conn.Send(get, key), x.conn.Send("PEXPIRETIME", key)); err != nil {
			return err
		}
	}
	if err := x.conn.Flush(); err != nil {
		return err
	}
	for _, key := range keys {
		value, err := redis.Bytes(x.conn.Receive())
		gone := errors.Is(err, redis.ErrNil) || isWrongType(err)
		if err != nil && !gone {
			return err
		}
		at, err := redis.Int64(x.conn.Receive())
		if err != nil {
			return err
		}
		if gone || at == noKey {
			continue
		}
		write(key, value, max(at, 0))
		x.keys++
		_ = x.bar(len(key) + len(value))
	}
	return nil
}

func (x *exporter) set(key, value []byte, at int64) {
	_ = x.write([]byte("SET"), key, value)
	_ = expireAt(x.write, key, at)
}

func (x *exporter) restore(key, payload []byte, at int64) {
	_ = x.write([]byte("RESTORE"), key, decimal(at), payload, []byte("REPLACE"), []byte("ABSTTL"))
}

// write writes a command as a client sends it. Flush returns the errors.
func (x *exporter) write(args ...[]byte) error {
	fmt.Fprintf(x.out, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(x.out, "$%d\r\n", len(arg))
		_, _ = x.out.Write(arg)
		_, _ = x.out.WriteString("\r\n")
	}
	return nil
}
