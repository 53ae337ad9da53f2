// Package remote discovers the masters, databases and commands of another Redis-protocol server. Managed services and
// ACLs often block introspection commands, so a rejected command is never treated as an empty result.
package remote

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/redis/redisreply"
)

// Server is a single server, or any node of a Redis Cluster.
type Server struct {
	Addr string
	Dial func(addr string) (redis.Conn, error) // also connects to the other nodes of the cluster
}

// Slots maps each slot to its master's address. It is nil if the server is not in cluster mode.
type Slots []string

// ReadSlots queries the server at addr, over conn, for its cluster's masters. The server itself is listed as addr,
// because its advertised address may be unreachable from here.
func ReadSlots(conn redis.Conn, addr string) (Slots, error) {
	ranges, err := redis.Values(conn.Do("CLUSTER", "SLOTS"))
	if redisreply.Is(err, redisreply.Any) {
		hello, _ := redisreply.ToFields(conn.Do("HELLO", 2)) // every user may call HELLO
		if hello.Text("mode") != "cluster" {
			return nil, nil
		}
		if isRedoubt, _ := Knows(conn, "RAFT"); isRedoubt && hello.Text("sharding") == "" { // every node has all slots
			return nil, nil
		}
		return nil, fmt.Errorf("the server is a node of a cluster, but does not name the masters: CLUSTER SLOTS: %w",
			err)
	}
	if err != nil {
		return nil, err
	}
	self, _ := redis.String(conn.Do("CLUSTER", "MYID"))
	asked, _, _ := net.SplitHostPort(addr) // fallback for a node that does not know its own address
	slots := make(Slots, fsm.Slots)
	for _, reply := range ranges {
		var first, last uint16
		var node []any
		var host, id string
		var port int
		if redisreply.Unpack(reply, &first, &last, &node) != nil || redisreply.Unpack(node, &host, &port) != nil ||
			last >= fsm.Slots {
			return nil, errors.New("CLUSTER SLOTS has an unexpected answer")
		}
		master := net.JoinHostPort(cmp.Or(host, asked), strconv.Itoa(port))
		if redisreply.Unpack(node, nil, nil, &id) == nil && id != "" && id == self {
			master = addr
		}
		for slot := first; slot <= last; slot++ {
			slots[slot] = master
		}
	}
	if slices.Contains(slots, "") {
		return nil, errors.New("some slots of the cluster have no master")
	}
	return slots, nil
}

// Masters returns the addresses of the masters in order. Without a cluster, the only master is addr.
func (s Slots) Masters(addr string) []string {
	if s == nil {
		return []string{addr}
	}
	return slices.Compact(slices.Sorted(slices.Values(s)))
}

var databaseLine = regexp.MustCompile(`(?m)^db(\d+):keys=`)

// probedMax bounds the search for databases on a server that accepts any number.
const probedMax = 1 << 14

// Databases returns the databases that have keys, in order. It leaves database 0 selected.
//
// Neither source suffices alone: a server may reject INFO or leave out its keyspace section, and one in cluster mode
// refuses to select the other databases.
func Databases(conn redis.Conn) ([]int, error) {
	info, infoErr := redis.String(conn.Do("INFO", "keyspace"))
	if infoErr != nil && !redisreply.Is(infoErr, redisreply.Any) {
		return nil, infoErr
	}
	dbs, err := probe(conn)
	if infoErr == nil && redisreply.Is(err, redisreply.Generic, redisreply.NoPerm) {
		dbs = append(dbs, 0) // in case the section is left out
	} else if err != nil {
		return nil, fmt.Errorf("the databases can't be listed: %w", err)
	}
	for _, line := range databaseLine.FindAllStringSubmatch(info, -1) {
		db, _ := strconv.Atoi(line[1]) // it is digits
		dbs = append(dbs, db)
	}
	slices.Sort(dbs)
	return slices.Compact(dbs), nil
}

// probe selects one database after the other until the server has no more, and returns those that have keys.
func probe(conn redis.Conn) (dbs []int, err error) {
	for db := 0; db < probedMax && err == nil; db++ {
		var keys int64
		if keys, err = redis.Int64(conn.Do("DBSIZE")); err != nil {
			break
		}
		if keys > 0 {
			dbs = append(dbs, db)
		}
		if _, err = conn.Do("SELECT", db+1); redisreply.Is(err, redisreply.Generic) &&
			!redisreply.Is(err, redisreply.UnknownCommand) {
			err = nil
			break
		}
	}
	_, _ = conn.Do("SELECT", 0) // a server that refuses this has never left database 0
	return dbs, err
}

// Knows reports whether the server supports command, which must require arguments. It sends the command without any and
// checks for an arity error.
func Knows(conn redis.Conn, command string) (bool, error) {
	_, err := conn.Do(command)
	if !redisreply.Is(err, redisreply.Any) {
		return false, err
	}
	return redisreply.IsWrongArity(err), nil
}

// Indexes returns the names of the search indexes in order. A server that does not have the command has no indexes.
func Indexes(conn redis.Conn) ([]string, error) {
	names, err := redis.Strings(conn.Do("FT._LIST"))
	if redisreply.Is(err, redisreply.Generic) {
		return nil, nil
	}
	slices.Sort(names)
	return names, err
}
