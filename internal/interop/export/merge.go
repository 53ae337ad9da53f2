package export

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/resp"
)

// Merge adds to a running server what that server lacks, and never changes what it has. It calls kept with a
// description of each key, library and index that exists on both sides.
//
// The server's clients may write meanwhile. Every key appears at once, with its whole value and its expiry time, by a
// command that does nothing if the key exists: RESTORE without REPLACE, or RENAMENX of a draft. An interrupted merge
// therefore leaves no partial value that the next one would have to keep.
func Merge(ctx context.Context, into redis.Conn, o Options, kept func(what string)) (Result, error) {
	o.Dump = true
	x := newExport(ctx, o)
	m := &merger{ctx: ctx, conn: into, result: &x.Result, progress: o.Progress, kept: kept}
	err := x.writeTo(m)
	return x.Result, cmp.Or(m.err, err) // err may blame the source, and a later key
}

// merger is the destination of Merge.
type merger struct {
	ctx      context.Context
	conn     redis.Conn
	result   *Result
	progress func(bytes int)
	kept     func(what string)

	db      int       // selected on conn
	pending []request // whose replies are outstanding
	bytes   int       // of their arguments
	err     error     // the first failure of a request
}

// request is a command that was sent to the server.
type request struct {
	subject string // what an error is about
	handle  handler
}

// handler receives the reply to a request. Its error ends the merge.
type handler func(reply any, err error) error

func mustSucceed(_ any, err error) error { return err }

// queue adds a command to the pipeline.
func (m *merger) queue(subject string, handle handler, args ...[]byte) {
	_ = m.conn.Send(string(args[0]), redis.Args{}.AddFlat(args[1:])...) // Flush returns the error
	m.pending = append(m.pending, request{subject, handle})
	m.bytes += sizeOf(args)
}

// add queues a command that creates its subject, unless the name is taken. It counts a success in added.
func (m *merger) add(subject string, added *int, args ...[]byte) {
	m.queue(subject, func(_ any, err error) error {
		if redisreply.IsNameTaken(err) {
			m.kept(subject)
			return nil
		}
		if err == nil {
			*added++
		}
		return err
	}, args...)
}

// flush handles all outstanding replies, even after an error, because the server has executed the later commands.
func (m *merger) flush() error {
	_ = m.conn.Flush() // Receive returns the error
	for _, r := range m.pending {
		if err := r.handle(m.conn.Receive()); err != nil && m.err == nil {
			m.err = fmt.Errorf("the export is incomplete, and can be run again; %s may not have been added: %w",
				r.subject, err)
		}
	}
	m.progress(m.bytes)
	m.pending = nil
	m.bytes = 0
	return cmp.Or(m.err, m.ctx.Err())
}

func (m *merger) flushIfFull() error {
	if len(m.pending) < pageMax && m.bytes < pageBytes {
		return nil
	}
	return m.flush()
}

// use waits for the reply, so that no key can end up in another database.
func (m *merger) use(db int) error {
	if db == m.db {
		return nil
	}
	m.db = db
	m.queue(fmt.Sprint("database ", db), mustSucceed, []byte("SELECT"), resp.Decimal(int64(db)))
	return m.flush()
}

func (m *merger) library(name, source string) error {
	m.add(fmt.Sprintf("library %q", name), &m.result.LibrariesWritten,
		[]byte("FUNCTION"), []byte("LOAD"), []byte(source))
	return m.flush()
}

// index adds the definition, the aliases and the groups of synonyms that the server lacks.
func (m *merger) index(x rebuild.Index) error {
	existing := rebuild.Index{Name: x.Name}
	if err := readSynonyms(m.conn, &existing); err != nil {
		return err
	}
	x.Synonyms = maps.Clone(x.Synonyms)
	for _, group := range slices.Sorted(maps.Keys(x.Synonyms)) {
		if existing.Synonyms[group] != nil {
			delete(x.Synonyms, group)
			m.kept(fmt.Sprintf("synonym group %q of search index %q", group, x.Name))
		}
	}
	for _, args := range x.Commands() {
		subject := fmt.Sprintf("search index %q", x.Name)
		added := new(int)
		switch string(args[0]) {
		case "FT.CREATE":
			added = &m.result.IndexesWritten
		case "FT.ALIASADD":
			subject = fmt.Sprintf("search alias %q", args[1])
		}
		m.add(subject, added, args...)
	}
	return m.flush()
}

// dumpMax is small, because the server's clients wait while it executes a RESTORE.
func (*merger) dumpMax() int { return 1 << 20 }

func (m *merger) describe(key []byte) string { return fmt.Sprintf("key %q of database %d", key, m.db) }

func (m *merger) restore(key, payload []byte, expireAt int64) error {
	m.add(m.describe(key), &m.result.Keys, []byte("RESTORE"), key, resp.Decimal(expireAt), payload, []byte("ABSTTL"))
	return m.flushIfFull()
}
