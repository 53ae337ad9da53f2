package export

import (
	"cmp"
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
	// dumpMax is the size of the largest value that is written as one RESTORE. It stays well below the default of
	// proto-max-bulk-len of a node.
	dumpMax = 32 << 20
)

// noKey is the expiry time of a key or a field that is gone.
const noKey = -2

// master exports the keys of one server.
type master struct {
	*Options
	conn redis.Conn
	out  *output
	db   int // the database selected on conn
	keys int // number of keys written

	hasExpireTime bool // since Redis 7.0
	noFieldTimes  bool // the server does not know that fields of hashes can expire
}

// database exports the keys in db, directing them to database target.
func (m *master) database(db, target int) error {
	if db != m.db {
		if _, err := m.conn.Do("SELECT", db); err != nil {
			return err
		}
		m.db = db
	}
	for cursor := ""; cursor != "0"; {
		next, keys, err := m.scanPage("SCAN", cmp.Or(cursor, "0"), "MATCH", cmp.Or(m.Match, "*"), "COUNT", pageMax)
		if err = cmp.Or(err, m.out.ctx.Err()); err == nil && len(keys) > 0 {
			err = cmp.Or(m.out.use(target), m.page(keys, 0))
		}
		if err != nil {
			return err
		}
		cursor = next
	}
	return nil
}

// scanPage sends a command of the SCAN family, and returns the next cursor and the items.
func (m *master) scanPage(command string, args ...any) (next string, items [][]byte, err error) {
	var list []any
	reply, err := m.conn.Do(command, args...)
	if err == nil {
		err = redisreply.Unpack(reply, &next, &list)
	}
	items, err = redis.ByteSlices(list, err)
	return next, items, err
}

// key holds a key's name, type and approximate value size.
type key struct {
	name    []byte
	kind    string
	size    int64
	retyped int // retries so far because the type changed
}

// page exports keys. Keys that were deleted in the meantime are omitted.
func (m *master) page(names [][]byte, retyped int) error {
	keys, err := m.describe(names)
	if err != nil {
		return err
	}
	var batch []key
	var size int64
	for _, k := range keys {
		k.retyped = retyped
		if m.readCommand(k) == "" {
			if err := m.inPieces(k); err != nil {
				return err
			}
			continue
		}
		size += k.size
		if size > pageBytes {
			if err := m.wholeValues(batch); err != nil {
				return err
			}
			batch, size = nil, k.size
		}
		batch = append(batch, k)
	}
	return m.wholeValues(batch)
}

// describe reads the types of keys, and the sizes of those that may be read whole.
func (m *master) describe(names [][]byte) ([]key, error) {
	keys := make([]key, len(names))
	for _, name := range names {
		_ = m.conn.Send("TYPE", name) // Do returns the error
	}
	kinds, err := redis.Strings(m.conn.Do(""))
	if err != nil {
		return nil, err
	}
	var sized []*key
	for i, name := range names {
		keys[i] = (key{name: name, kind: kinds[i]})
		switch {
		case kinds[i] == "string":
			_ = m.conn.Send("STRLEN", name)
		case m.Dump:
			_ = m.conn.Send("MEMORY", "USAGE", name)
		default:
			continue
		}
		sized = append(sized, &keys[i])
	}
	if len(sized) == 0 {
		return keys, nil
	}
	sizes, err := redis.Values(m.conn.Do(""))
	for i, size := range sizes {
		sized[i].size, _ = redis.Int64(size, nil) // 0 for a key that is gone, or if the server refuses to tell
	}
	return keys, err
}

// readCommand returns the command that reads the whole value of a key, or "" if the value is read in pieces.
func (m *master) readCommand(k key) string {
	switch {
	case m.Dump && (k.size <= dumpMax || k.kind != "string" && m.reader(k.kind) == nil):
		return "DUMP"
	case k.kind == "string":
		return "GET"
	}
	return ""
}

// wholeValues exports keys that have a readCommand. It reads the value and the expiry time in one pipeline, so that
// they match.
func (m *master) wholeValues(keys []key) error {
	for _, k := range keys {
		_, _ = m.conn.Send(m.readCommand(k), k.name), m.conn.Send(m.expiryCommand(), k.name) // Flush returns the error
	}
	if err := m.conn.Flush(); err != nil {
		return err
	}
	var again []key
	for _, k := range keys {
		value, err := redis.Bytes(m.conn.Receive())
		at, atErr := m.expiry(m.conn.Receive())
		dumped := m.readCommand(k) == "DUMP"
		switch tooLarge := len(value) > dumpMax ||
			redisreply.Is(err, redisreply.Generic) && !redisreply.Is(err, redisreply.Unknown); {
		case isWrongType(err), dumped && tooLarge && m.reader(k.kind) != nil:
			again, err = append(again, k), nil
		case errors.Is(err, redis.ErrNil), at == noKey:
			err = nil
		case err != nil, atErr != nil:
		case dumped:
			m.keys++
			err = m.out.send([]byte("RESTORE"), k.name, rebuild.Decimal(at), value, []byte("REPLACE"), []byte("ABSTTL"))
		default:
			m.keys++
			err = rebuild.String(m.out.send, k.name, value, at)
		}
		if err = cmp.Or(err, atErr); err != nil {
			return fmt.Errorf("key %.100q: %w", k.name, err)
		}
	}
	for _, k := range again {
		if err := m.inPieces(k); err != nil {
			return err
		}
	}
	return nil
}

func (m *master) expiryCommand() string {
	if m.hasExpireTime {
		return "PEXPIRETIME"
	}
	return "PTTL"
}

// expiry converts the reply to expiryCommand into an expiry time, which is 0 for a key that does not expire, or noKey.
func (m *master) expiry(reply any, err error) (int64, error) {
	at, err := redis.Int64(reply, err)
	switch {
	case err != nil, at == -1:
		return 0, err
	case at >= 0 && !m.hasExpireTime:
		return max(at, at+time.Now().UnixMilli()), nil // the sum may overflow
	}
	return at, nil
}

func isWrongType(err error) bool { return redisreply.Is(err, redisreply.WrongType) }
