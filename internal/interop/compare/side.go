package compare

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/redisreply"
)

// side is a server with connections to all its masters.
type side struct {
	remote.Server
	conns   map[string]redis.Conn // by address
	masters []string
	slots   remote.Slots
	moved   bool // slots is out of date

	runID         string
	dbs           []int // non-empty databases
	hasExpireTime bool  // since Redis 7.0
	hasFieldTimes bool  // since Redis 7.4 and Valkey 9
	db            int   // the database selected on conns
	isEmpty       bool  // the server lacks the database being compared
}

// none is a database that no server has.
const none = -1

// pageKeys is how many keys are read together.
const pageKeys = 500

func newSide(s remote.Server) *side {
	return &side{Server: s, conns: make(map[string]redis.Conn), masters: []string{s.Addr}}
}

func (s *side) close() {
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// named annotates err with the side on which it occurred.
func (s *side) named(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Addr, err)
}

func (s *side) conn(addr string) (redis.Conn, error) {
	if conn := s.conns[addr]; conn != nil {
		return conn, nil
	}
	conn, err := s.Dial(addr)
	if err != nil {
		return nil, err
	}
	// Where supported, this keeps the comparison from affecting eviction.
	_, _ = conn.Do("CLIENT", "NO-TOUCH", "ON")
	s.conns[addr] = conn
	if s.db != 0 {
		_, err = conn.Do("SELECT", s.db)
	}
	return conn, err
}

func (s *side) do(addr, command string, args ...any) (any, error) {
	conn, err := s.conn(addr)
	if err != nil {
		return nil, err
	}
	return conn.Do(command, args...)
}

// open discovers the masters, their databases and the supported commands.
func (s *side) open() error {
	conn, err := s.conn(s.Addr)
	if err != nil {
		return err
	}
	info, _ := redisreply.ToInfo(conn.Do("INFO")) // a server may refuse it
	s.runID = info.Text("run_id")
	if err := s.findMasters(); err != nil {
		return err
	}
	for _, addr := range s.masters {
		master, err := s.conn(addr)
		if err != nil {
			return err
		}
		dbs, err := remote.Databases(master)
		if err != nil {
			return err
		}
		s.dbs = append(s.dbs, dbs...)
	}
	slices.Sort(s.dbs)
	s.dbs = slices.Compact(s.dbs)
	if s.hasExpireTime, err = remote.Knows(conn, "PEXPIRETIME"); err != nil {
		return err
	}
	s.hasFieldTimes, err = remote.Knows(conn, "HPEXPIRETIME")
	return err
}

// findMasters refreshes the slot assignment and the list of masters.
func (s *side) findMasters() error {
	conn, err := s.conn(s.Addr)
	if err == nil {
		s.slots, err = remote.ReadSlots(conn, s.Addr)
	}
	s.masters = s.slots.Masters(s.Addr)
	s.moved = false
	return err
}

// fullServers returns the masters that exceed maxmemory, as far as they answer INFO.
func (s *side) fullServers() (full []FullServer) {
	for _, addr := range s.masters {
		info, _ := redisreply.ToInfo(s.do(addr, "INFO", "memory"))
		used := info.Number("used_memory") - info.Number("mem_not_counted_for_evict")
		limit := info.Number("maxmemory")
		if limit > 0 && used > limit {
			full = append(full, FullServer{Addr: addr, Used: used, Limit: limit})
		}
	}
	return full
}

// lag returns how far the side is behind a server that it follows, or 0 if it does not report that.
func (s *side) lag() time.Duration {
	info, _ := redisreply.ToInfo(s.do(s.Addr, "INFO", "replication"))
	return time.Duration(max(info.Number("follow_lag_ms"), 0)) * time.Millisecond
}

func (s *side) masterOf(key string) string {
	if s.slots == nil {
		return s.Addr
	}
	return s.slots[fsm.Slot([]byte(key))]
}

// use selects a database.
func (s *side) use(db int) error {
	s.isEmpty = db == none
	if s.isEmpty || db == s.db {
		return nil
	}
	for _, conn := range s.conns {
		_, err := conn.Do("SELECT", db)
		s.isEmpty = redisreply.Is(err, redisreply.Generic) && !slices.Contains(s.dbs, db)
		if s.isEmpty { // it has no such database
			return nil
		} else if err != nil {
			return err
		}
	}
	s.db = db
	return nil
}

// scan calls take with each page of keys in the database. Redis may return a key twice.
func (s *side) scan(take func(keys []string) error) error {
	if s.isEmpty {
		return nil
	}
	for _, addr := range s.masters {
		for cursor := ""; cursor != "0"; {
			var names []any
			reply, err := s.do(addr, "SCAN", cmp.Or(cursor, "0"), "COUNT", pageKeys)
			if err == nil {
				err = redisreply.Unpack(reply, &cursor, &names)
			}
			keys, err := redis.Strings(names, err)
			if err != nil {
				return s.named(err)
			}
			if err := take(keys); err != nil {
				return err
			}
		}
	}
	return nil
}

// missing returns the subset of keys that do not exist on this side.
func (s *side) missing(keys []string) (missing []string, err error) {
	if s.isEmpty {
		return keys, nil
	}
	p := pipeline{side: s}
	for _, key := range keys {
		lacks := func() { missing = append(missing, key) }
		p.add(call{key: key, args: []any{"EXISTS", key}, torn: lacks, then: func(reply any) error {
			n, err := redis.Int(reply, nil)
			if n == 0 {
				lacks()
			}
			return err
		}})
	}
	err = p.run()
	return missing, err
}

// libraries returns the sources of the function libraries, by their names.
func (s *side) libraries() (map[string]string, error) {
	sources := make(map[string]string)
	for _, addr := range s.masters {
		list, err := redisreply.ToFieldsList(s.do(addr, "FUNCTION", "LIST", "WITHCODE"))
		if redisreply.Is(err, redisreply.UnknownCommand) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, library := range list {
			sources[library.Text("library_name")] = library.Text("library_code")
		}
	}
	return sources, nil
}
