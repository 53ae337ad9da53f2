package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/redisreply"
)

const (
	pageMax   = 500     // keys or elements in one request
	pageBytes = 4 << 20 // value bytes per request, unless a single value is larger
	// wholeMax is the size of the largest collection that is read or written by one command.
	wholeMax = 32 << 20
	// retriesMax limits the retries for a key whose type keeps changing.
	retriesMax = 3
)

// noKey is the expiry time that a server reports for a missing key or hash field.
const noKey = -2

// master exports the keys of one server.
//
// It scans each database a page of keys at a time, and pipelines the reads of a page to save round trips. The first
// pipelines find the keys' types and sizes. Values that one command can read are then fetched in batches of bounded
// size, and the others are read incrementally, key by key (collection.go).
//
// Clients may write in the meantime. A key that has disappeared is omitted, and one that has changed its type is
// exported again from the start.
//
// Errors of conn.Send are ignored throughout: the connection remembers them, and the next Do or Flush returns them.
type master struct {
	*Options
	ctx  context.Context
	conn redis.Conn
	out  destination
	db   int // the database selected on conn

	hasExpireTime bool // the server has PEXPIRETIME (Redis 7.0)
	noFieldTimes  bool // the server has rejected HPEXPIRETIME (Redis 7.4)
}

// keyInfo is what is known about a key before its value is read.
type keyInfo struct {
	name    []byte
	kind    string // the reply to TYPE
	size    int64  // approximate; 0 if unknown
	retries int    // earlier attempts that failed because the type changed
}

// exportDatabase exports the keys of database db, directing them to database target.
func (m *master) exportDatabase(db, target int) error {
	if db != m.db {
		if _, err := m.conn.Do("SELECT", db); err != nil {
			return err
		}
		m.db = db
	}
	for cursor := "0"; ; {
		next, names, err := m.scanPage("SCAN", cursor, "MATCH", cmp.Or(m.Match, "*"), "COUNT", pageMax)
		// Writing also checks the context, but a selective pattern may leave nothing to write for a long time.
		if err := cmp.Or(err, m.ctx.Err()); err != nil {
			return err
		}
		if len(names) > 0 {
			if err := m.out.use(target); err != nil {
				return err
			}
			if err := m.exportKeys(names, 0); err != nil {
				return err
			}
		}
		if next == "0" {
			return nil
		}
		cursor = next
	}
}

// scanPage sends a command of the SCAN family, and returns the next cursor and the items.
func (m *master) scanPage(command string, args ...any) (next string, items [][]byte, err error) {
	reply, err := m.conn.Do(command, args...)
	if err != nil {
		return "", nil, err
	}
	var list []any
	err = redisreply.Unpack(reply, &next, &list)
	items, err = redis.ByteSlices(list, err)
	return next, items, err
}

// exportKeys exports one page of keys. retries counts the earlier attempts to export them.
func (m *master) exportKeys(names [][]byte, retries int) error {
	keys, err := m.describe(names)
	if err != nil {
		return err
	}
	var batch []keyInfo
	var batchBytes int64
	for _, k := range keys {
		k.retries = retries
		if m.readCommand(k) == "" {
			if err := m.exportIncrementally(k); err != nil {
				return err
			}
			continue
		}
		if batchBytes+k.size > pageBytes {
			if err := m.exportBatch(batch); err != nil {
				return err
			}
			batch, batchBytes = nil, 0
		}
		batch = append(batch, k)
		batchBytes += k.size
	}
	return m.exportBatch(batch)
}

// describe reads the types of keys, and the sizes of those that a single command may read.
func (m *master) describe(names [][]byte) ([]keyInfo, error) {
	for _, name := range names {
		_ = m.conn.Send("TYPE", name)
	}
	kinds, err := redis.Strings(m.receiveAll())
	if err != nil {
		return nil, err
	}
	keys := make([]keyInfo, len(names))
	var measured []*keyInfo
	for i, name := range names {
		keys[i] = keyInfo{name: name, kind: kinds[i]}
		switch {
		case kinds[i] == "string":
			_ = m.conn.Send("STRLEN", name)
		case m.Dump:
			_ = m.conn.Send("MEMORY", "USAGE", name)
		default:
			continue
		}
		measured = append(measured, &keys[i])
	}
	if len(measured) == 0 {
		return keys, nil
	}
	sizes, err := redis.Values(m.receiveAll())
	for i, size := range sizes {
		measured[i].size, _ = redis.Int64(size, nil) // 0 if the key is gone or the server rejects the command
	}
	return keys, err
}

// receiveAll flushes the pipeline and returns its replies, which redigo does for an empty command name.
func (m *master) receiveAll() (any, error) { return m.conn.Do("") }

// readCommand returns the command that reads a key's whole value, or "" if the value must be read incrementally.
func (m *master) readCommand(k keyInfo) string {
	hasOnlyDump := k.kind != "string" && m.reader(k.kind) == nil // the type of an unknown module
	switch {
	case m.Dump && (k.size <= int64(m.out.dumpMax()) || hasOnlyDump):
		return "DUMP"
	case k.kind == "string":
		return "GET"
	}
	return ""
}

// exportBatch exports keys that have a readCommand. Each key's expiry time is read right after its value, so that the
// two are likely to match.
func (m *master) exportBatch(keys []keyInfo) error {
	for _, k := range keys {
		_ = m.conn.Send(m.readCommand(k), k.name)
		_ = m.conn.Send(m.expiryCommand(), k.name)
	}
	if err := m.conn.Flush(); err != nil {
		return err
	}
	var postponed []keyInfo // the connection is busy until all replies have been received
	for _, k := range keys {
		done, err := m.receiveKey(k)
		if err != nil {
			return fmt.Errorf("key %.100q: %w", k.name, err)
		}
		if !done {
			postponed = append(postponed, k)
		}
	}
	for _, k := range postponed {
		if err := m.exportIncrementally(k); err != nil {
			return err
		}
	}
	return nil
}

// receiveKey receives the two replies that exportBatch has requested for a key, and writes the key. done is false if
// the key has changed its type or is too large for one command after all.
func (m *master) receiveKey(k keyInfo) (done bool, _ error) {
	value, err := redis.Bytes(m.conn.Receive())
	expireAt, expiryErr := m.parseExpiry(m.conn.Receive())
	isDump := m.readCommand(k) == "DUMP"
	// A node rejects a DUMP that exceeds its limits with a generic error. "ERR unknown" is generic too, but means that
	// the server has disabled DUMP, which has to be reported.
	tooLarge := len(value) > m.out.dumpMax() ||
		redisreply.Is(err, redisreply.Generic) && !redisreply.Is(err, redisreply.Unknown)
	switch {
	case isWrongType(err), isDump && tooLarge && m.reader(k.kind) != nil:
		return false, expiryErr
	case errors.Is(err, redis.ErrNil), expireAt == noKey: // deleted or expired since the scan
		return true, expiryErr
	case err != nil, expiryErr != nil:
		return false, cmp.Or(err, expiryErr)
	}
	if isDump {
		return true, m.out.restore(k.name, value, expireAt)
	}
	return true, m.out.build(k.name, func(to rebuild.Send) (int64, error) {
		return expireAt, rebuild.String(to, k.name, value, 0)
	})
}

func (m *master) expiryCommand() string {
	if m.hasExpireTime {
		return "PEXPIRETIME"
	}
	return "PTTL"
}

// parseExpiry converts the reply to expiryCommand into Unix milliseconds. It returns 0 for a key that does not expire,
// and noKey for a missing one.
func (m *master) parseExpiry(reply any, err error) (int64, error) {
	const persistent = -1
	n, err := redis.Int64(reply, err)
	switch {
	case err != nil, n == persistent:
		return 0, err
	case n >= 0 && !m.hasExpireTime: // a TTL
		expireAt := n + time.Now().UnixMilli()
		if expireAt < n { // the sum has overflowed, so the TTL is itself a time in the far future
			return n, nil
		}
		return expireAt, nil
	}
	return n, nil
}

func isWrongType(err error) bool { return redisreply.Is(err, redisreply.WrongType) }
