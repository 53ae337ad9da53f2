package compare

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
)

// Server is a single server, or any node of a Redis Cluster.
type Server struct {
	Addr string
	Dial func(addr string) (redis.Conn, error) // also connects to the other nodes of the cluster
}

// side is a Server with connections to all its masters.
type side struct {
	Server
	conns   map[string]redis.Conn // by address
	masters []string
	slots   []string // the master of each slot; nil without a cluster
	moved   bool     // slots is out of date

	runID         string
	dbs           []int // that have keys
	hasExpireTime bool  // since Redis 7.0
	hasFieldTimes bool  // since Redis 7.4 and Valkey 9
	db            int   // that the connections have selected
	isEmpty       bool  // it does not have the database that is compared
}

// none is a database that no server has.
const none = -1

// pageKeys is how many keys are read together.
const pageKeys = 500

func newSide(s Server) *side {
	return &side{Server: s, conns: make(map[string]redis.Conn), masters: []string{s.Addr}}
}

func (s *side) close() {
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// named says which side has an error.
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
	_, _ = conn.Do("CLIENT", "NO-TOUCH", "ON") // where it is known, the comparison does not change which keys are evicted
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

var (
	runIDLine    = regexp.MustCompile(`(?m)^run_id:(\w+)`)
	databaseLine = regexp.MustCompile(`(?m)^db(\d+):keys=`)
)

// open finds the masters, their databases and what commands they have.
func (s *side) open() error {
	info, err := redis.String(s.do(s.Addr, "INFO"))
	if err != nil {
		return err
	}
	if id := runIDLine.FindStringSubmatch(info); id != nil {
		s.runID = id[1]
	}
	if strings.Contains(info, "cluster_enabled:1") {
		if err := s.findMasters(); err != nil {
			return err
		}
	}
	for _, addr := range s.masters {
		if info, err = redis.String(s.do(addr, "INFO", "keyspace")); err != nil {
			return err
		}
		for _, line := range databaseLine.FindAllStringSubmatch(info, -1) {
			db, _ := strconv.Atoi(line[1]) // it is digits
			s.dbs = append(s.dbs, db)
		}
	}
	slices.Sort(s.dbs)
	s.dbs = slices.Compact(s.dbs)
	if s.hasExpireTime, err = s.knows("PEXPIRETIME"); err != nil {
		return err
	}
	s.hasFieldTimes, err = s.knows("HPEXPIRETIME")
	return err
}

// knows tells whether there is a command, by the error for a call without arguments.
func (s *side) knows(command string) (bool, error) {
	_, err := s.do(s.Addr, command)
	if !errors.As(err, new(redis.Error)) {
		return false, err
	}
	return strings.Contains(err.Error(), "wrong number of arguments"), nil
}

// findMasters asks a cluster who has which slots.
func (s *side) findMasters() error {
	ranges, err := redis.Values(s.do(s.Addr, "CLUSTER", "SLOTS"))
	if err != nil {
		return err
	}
	s.slots, s.moved = make([]string, fsm.Slots), false
	masters := make(map[string]bool)
	for _, reply := range ranges {
		var first, last uint16
		var master []any
		var host string
		var port int
		if unpack(reply, &first, &last, &master) != nil || unpack(master, &host, &port) != nil || last >= fsm.Slots {
			return errors.New("CLUSTER SLOTS has an unexpected answer")
		}
		asked, _, _ := net.SplitHostPort(s.Addr) // a node that does not know its address names none
		addr := net.JoinHostPort(cmp.Or(host, asked), strconv.Itoa(port))
		for slot := first; slot <= last; slot++ {
			s.slots[slot] = addr
		}
		masters[addr] = true
	}
	if slices.Contains(s.slots, "") {
		return errors.New("some slots of the cluster have no master")
	}
	s.masters = slices.Sorted(maps.Keys(masters))
	return nil
}

// unpack takes the first elements of a reply.
func unpack(reply any, into ...any) error {
	values, err := redis.Values(reply, nil)
	if err == nil {
		_, err = redis.Scan(values, into...)
	}
	return err
}

func (s *side) masterOf(key string) string {
	if s.slots == nil {
		return s.Addr
	}
	return s.slots[fsm.Slot([]byte(key))]
}

// use selects a database.
func (s *side) use(db int) error {
	if s.isEmpty = db == none; s.isEmpty || db == s.db {
		return nil
	}
	for _, conn := range s.conns {
		_, err := conn.Do("SELECT", db)
		if s.isEmpty = hasCode(err, "ERR") && !slices.Contains(s.dbs, db); s.isEmpty { // it has no such database
			return nil
		} else if err != nil {
			return err
		}
	}
	s.db = db
	return nil
}

// hasCode tells whether an error is a reply that begins with one of these texts.
func hasCode(err error, codes ...string) bool {
	var reply redis.Error
	return errors.As(err, &reply) && slices.ContainsFunc(codes, func(code string) bool { return strings.HasPrefix(string(reply), code) })
}

// scan calls take with all keys of the database. Redis may name a key twice.
func (s *side) scan(take func(keys []string) error) error {
	if s.isEmpty {
		return nil
	}
	for _, addr := range s.masters {
		for cursor := ""; cursor != "0"; {
			var names []any
			reply, err := s.do(addr, "SCAN", cmp.Or(cursor, "0"), "COUNT", pageKeys)
			if err == nil {
				err = unpack(reply, &cursor, &names)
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

// missing returns those of the keys that do not exist.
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

// libraries returns the sources of the libraries of functions, by their names.
func (s *side) libraries() (map[string]string, error) {
	sources := make(map[string]string)
	for _, addr := range s.masters {
		list, err := redis.Values(s.do(addr, "FUNCTION", "LIST", "WITHCODE"))
		if hasCode(err, "ERR unknown command") {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, library := range list {
			described := pairs(library)
			sources[described["library_name"]] = described["library_code"]
		}
	}
	return sources, nil
}

// pairs returns the strings in a reply that lists names and values.
func pairs(reply any) map[string]string {
	found := make(map[string]string)
	values, _ := reply.([]any)
	for ; len(values) >= 2; values = values[2:] {
		name, _ := redis.String(values[0], nil)
		found[name], _ = redis.String(values[1], nil)
	}
	return found
}
