package workload

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	restrictedUser = "restricted"
	markers        = 4
)

var sessionDBs = []string{"0", "2", "3"}

// session checks that a connection keeps its state while it is relayed, handed back and routed. Each database has
// constant markers, whose values name the database.
type session struct {
	user, db, name, id string
}

func newSessions() *workload {
	w := &workload{
		record: record{name: "sessions"},
		rate:   0.7,
		goals:  []string{"read", "denial"},
		setup:  setUpSessions,
	}
	for _, user := range []string{"default", restrictedUser, restrictedUser} {
		s := &session{user: user}
		w.roles = append(w.roles, role{greet: s.greet, step: s.step, leave: s.checkIdentity, settled: true})
	}
	return w
}

func markerKeys() []string {
	keys := []string{"marker:home"}
	for i := range markers - 1 {
		keys = append(keys, fmt.Sprint(SpreadPrefix, "marker:", i))
	}
	return keys
}

func setUpSessions(c *client) error {
	for _, db := range sessionDBs {
		c.disconnect()
		c.role.greet = func(c *client) bool { return c.do("SELECT", db).done() }
		for _, key := range markerKeys() {
			if _, err := c.insist("HSET", key, "db", db); err != nil {
				return err
			}
		}
	}
	return c.insistOnAll(command("ACL", "SETUSER", restrictedUser, "on", ">password", "~*marker:*", "+@all", "-hlen"))
}

func (s *session) greet(c *client) bool {
	if s.user == restrictedUser && !c.do("AUTH", s.user, "password").done() {
		return false
	}
	id := c.do("CLIENT", "ID")
	s.id = id.reply.text
	return id.done() && s.change(c)
}

func (s *session) change(c *client) bool {
	s.db, s.name = pick(c.random, "0", pick(c.random, sessionDBs...), "2"), c.env.unique()
	calls := c.pipeline(command("SELECT", s.db), command("HELLO", pick(c.random, "2", "3"), "SETNAME", s.name))
	return calls[0].done() && calls[1].done()
}

func (s *session) step(c *client) {
	if c.oneIn(25) || c.oneIn(8) && !s.change(c) {
		c.disconnect()
		return
	}
	key := pick(c.random, markerKeys()...)
	if k := c.do("HGETALL", key); k.done() {
		c.require(k.reply.at(1).text == s.db, "want the marker of database "+s.db, k)
		c.require(k.reply.is("%") == (c.conn.proto == 3), "the connection has changed its protocol", k)
		c.reach("read", true)
	}
	switch {
	case c.oneIn(4):
		s.checkIdentity(c)
	case s.user == restrictedUser:
		checkDenial(c, key)
	case c.oneIn(3):
		s.selectInTransaction(c)
	case c.oneIn(2) && (c.env.SplitKeys || !c.env.Sharded):
		k := c.do(append(command("EXISTS", "marker:absent"), markerKeys()...)...)
		c.require(!k.done() || k.reply.number() == markers, "want "+strconv.Itoa(markers), k)
	default:
		pick(c.random, scanMarkers, listMarkers)(c)
	}
	if c.oneIn(60) {
		s.readLongReply(c, key)
	}
}

// readLongReply checks a reply that relays and routers pass on in parts, and the reply behind it.
func (s *session) readLongReply(c *client, key string) {
	const repeats = 40_000
	id := c.env.unique()
	calls := c.pipeline(
		command("EVAL_RO", "return string.rep(ARGV[1], tonumber(ARGV[2]))", "1", key, id, strconv.Itoa(repeats)),
		command("HGET", key, "db"))
	for i, want := range []string{strings.Repeat(id, repeats), s.db} {
		c.require(!calls[i].done() || calls[i].reply.text == want, "want "+abbreviate(want), calls...)
	}
}

func (s *session) checkIdentity(c *client) {
	want := []string{s.user, s.name, s.id}
	for i, k := range c.pipeline(command("ACL", "WHOAMI"), command("CLIENT", "GETNAME"), command("CLIENT", "ID")) {
		c.require(!k.done() || k.reply.text == want[i], "want "+want[i], k)
	}
}

func (s *session) selectInTransaction(c *client) {
	db, read := pick(c.random, sessionDBs...), command("HGET", markerKeys()[0], "db")
	k := c.exec(read, command("SELECT", db), read)
	if !k.done() {
		c.disconnect()
		return
	}
	c.require(slices.Equal(k.reply.texts(), []string{s.db, "OK", db}), "want databases "+s.db+" and "+db, k)
	s.db = db
}

func checkDenial(c *client, key string) {
	if c.oneIn(2) {
		args := pick(c.random, command("HLEN", key), command("GET", c.burstPrefix()+"secret"))
		c.reach("denial", c.provoke("NOPERM", args...).done())
		return
	}
	// Only the node that runs a script can check its calls, so this shows which user has arrived there.
	k := c.do("EVAL", "return type(redis.pcall('HLEN', KEYS[1]))", "1", key)
	c.require(!k.done() || k.reply.text == "table", "a script has run a forbidden command", k)
	c.reach("denial", k.done())
}

// listMarkers checks that KEYS finds each constant key once, even while its slot moves.
func listMarkers(c *client) {
	k := c.do("KEYS", "*marker:*")
	found := slices.Sorted(slices.Values(k.reply.texts()))
	c.require(!k.done() || slices.Equal(found, markerKeys()), "want each marker once", k)
}

// scanMarkers checks that a complete SCAN finds the constant keys of all shards.
func scanMarkers(c *client) {
	const pagesMax = 20
	var pages []*call
	missing := markerKeys()
	for cursor := "0"; len(pages) < pagesMax; {
		k := c.do("SCAN", cursor, "MATCH", "*marker:*", "COUNT", "1000")
		if !k.done() {
			return
		}
		pages = append(pages, k)
		missing = filter(missing, func(key string) bool { return !slices.Contains(k.reply.at(1).texts(), key) })
		cursor = k.reply.at(0).text
		if cursor == "0" {
			c.require(len(missing) == 0, fmt.Sprint("SCAN missed ", missing), pages...)
			return
		}
	}
}
