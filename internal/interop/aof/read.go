package aof

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Handler receives the keys, libraries, search indexes and commands of the files, in their order. It may retain its
// arguments.
type Handler interface {
	Key(e *rdb.Entry) error
	Library(source []byte) error
	Index(x *rebuild.Index) error
	// Command gets all commands but SELECT, MULTI and EXEC.
	Command(db int, args [][]byte) error
}

// Ignored counts the content of the files that Redis would not load either.
type Ignored struct {
	Modules int   // auxiliary module records, stored outside keys
	CutOff  int64 // bytes in a truncated final command or transaction
	Trailer int64 // bytes after a dump that are not commands
}

// Read reads files as Redis does at startup. It copies all bytes read to progress.
func Read(files []string, h Handler, progress io.Writer) (ignored Ignored, err error) {
	for i, name := range files {
		r := reader{
			to:       h,
			ignored:  &ignored,
			progress: progress,
			isLog:    len(files) > 1 || strings.Contains(name, ".aof"),
		}
		if err := r.file(name); err != nil {
			return ignored, err
		}
		if ignored.CutOff > 0 && i < len(files)-1 {
			return ignored, fmt.Errorf("%s: it ends early, and is not the last file", name)
		}
	}
	return ignored, nil
}

// reader reads one file.
type reader struct {
	to       Handler
	ignored  *Ignored
	progress io.Writer
	isLog    bool // an AOF, judging by its name: may be empty, and only commands follow a dump

	in          *bufio.Reader
	size, taken int64 // file size, and bytes read into the buffer
	db          int
}

// Write counts the bytes read into the buffer.
func (r *reader) Write(b []byte) (int, error) {
	r.taken += int64(len(b))
	return r.progress.Write(b)
}

func (r *reader) offset() int64 { return r.taken - int64(r.in.Buffered()) }

func (r *reader) file(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	r.size = info.Size() // a running Redis keeps appending
	r.in = bufio.NewReaderSize(io.TeeReader(io.LimitReader(f, r.size), r), rdb.BufferSize)
	if err := r.content(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (r *reader) content() error {
	if r.size == 0 && r.isLog || r.atCommand() {
		return r.commands()
	}
	f, err := rdb.NewFile(r.in)
	if err != nil {
		return errors.New("it is neither an RDB file nor an append-only file")
	}
	if err := r.dump(f); err != nil {
		return err
	}
	if r.isLog || r.atCommand() {
		return r.commands()
	}
	r.ignored.Trailer = r.size - r.offset()
	return nil
}

func (r *reader) atCommand() bool {
	next, _ := r.in.Peek(1) // the next read returns the error again
	return len(next) == 1 && (next[0] == '*' || next[0] == '#')
}

func (r *reader) dump(f *rdb.File) error {
	f.Preamble = true
	for {
		e, err := f.Next()
		if err := r.indexes(f); err != nil {
			return err
		}
		if err == io.EOF {
			break
		}
		if err == nil {
			err = r.to.Key(e)
		}
		if err != nil {
			return err
		}
	}
	r.ignored.Modules += f.Modules
	for _, source := range f.Libraries {
		if err := r.to.Library(source); err != nil {
			return err
		}
	}
	return nil
}

// indexes passes the handler any search indexes read from f since the last call.
func (r *reader) indexes(f *rdb.File) error {
	for ; len(f.Indexes) > 0; f.Indexes = f.Indexes[1:] {
		for _, x := range rebuild.IndexesInFile(f.Indexes[0]) {
			if err := r.to.Index(&x); err != nil {
				return err
			}
		}
	}
	return nil
}

// commands reads commands until the end of the file. It passes on a transaction only once it is complete.
func (r *reader) commands() error {
	in := resp.NewReader(r.in, rdb.BufferSize)
	var queued [][][]byte
	inTransaction := false
	for complete := r.offset(); ; {
		begin := r.offset()
		args, err := r.next(in)
		switch {
		case err == io.EOF || err == io.ErrUnexpectedEOF:
			r.ignored.CutOff = r.size - complete
			return nil
		case errors.Is(err, resp.ErrMalformed) || errors.Is(err, resp.ErrTooLarge):
			return fmt.Errorf("it is damaged after byte %d: redis-check-aof --fix cuts a copy of it off there", begin)
		case err != nil:
			return err
		case args == nil:
		case is(args[0], "MULTI"):
			inTransaction = true
		case is(args[0], "EXEC"):
			inTransaction = false
		default:
			queued = append(queued, args)
		}
		if inTransaction {
			continue
		}
		for _, args := range queued {
			if err := r.command(args); err != nil {
				return err
			}
		}
		queued, complete = queued[:0], r.offset()
	}
}

func (r *reader) command(args [][]byte) (err error) {
	if !is(args[0], "SELECT") || len(args) != 2 {
		return r.to.Command(r.db, args)
	}
	if r.db, err = strconv.Atoi(string(args[1])); err != nil || r.db < 0 {
		return fmt.Errorf("it selects the database %.20q", args[1])
	}
	return nil
}

// next returns the next command, or nil for an annotation, such as #TS:1700000000.
func (r *reader) next(in *resp.Reader) ([][]byte, error) {
	if mark, _ := in.Peek(); mark == '#' {
		_, err := in.ReadLine()
		return nil, err
	}
	return in.ReadCommand(nil, r.alloc)
}

// alloc returns the memory for an argument, unless the file ends before the argument does.
func (r *reader) alloc(size int64) ([]byte, error) {
	if size > r.size-r.offset() {
		return nil, io.ErrUnexpectedEOF
	}
	return make([]byte, size), nil
}

func is(arg []byte, name string) bool {
	return len(arg) == len(name) && strings.EqualFold(string(arg), name)
}
