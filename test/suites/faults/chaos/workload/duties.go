package workload

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// lagSlack is the interval at which a node compares its lag with tracking-max-lag, plus the delay of a push.
const lagSlack = 25 * time.Millisecond

func (s *sentry) commands(text string) [][]string { return parseCommands(text, s.key) }

// anyChange returns one of the ways to modify or remove a string.
func (s *sentry) anyChange() [][]string {
	return s.commands(pick(s.random, "SET @ new", "APPEND @ new", "DEL @", "PEXPIRE @ 1", "RENAME @ @other",
		"SET @other new; RENAME @other @", "MULTI; DEL @; SET @ new; EXEC", "EVAL redis.call('DEL',KEYS[1]) 1 @"))
}

func (s *sentry) block() {
	kind := pick(s.random, []struct{ setup, wait, change string }{
		{"DEL @", "BRPOP @other @ 0", "LPUSH @ job"},
		{"RPUSH @other job", "BLMPOP 0 1 @ LEFT", "RENAME @other @"},
		{"RPUSH @other job", "BLMOVE @ @taken LEFT LEFT 0", "LMOVE @other @ LEFT LEFT"},
		{"DEL @", "BZPOPMIN @ 0", "EVAL redis.call('ZADD',KEYS[1],1,'job') 1 @"},
		{"XADD @ 1 old 1", "XREAD BLOCK 0 STREAMS @ 1", "XADD @ 2 job 1"},
		{"XGROUP CREATE @ all 0 MKSTREAM", "XREADGROUP GROUP all one BLOCK 0 STREAMS @ >", "XADD @ 2 job 1"},
	}...)
	if s.prepare(s.commands(kind.setup)...) {
		s.change = s.commands(kind.change)
		s.wait(kind.wait)
	}
}

// blockInFlight must get its job or an error, even if its node never learns the outcome of the pop.
func (s *sentry) blockInFlight() {
	s.early = true
	s.block()
}

// blockAmidPush has its job pushed right behind its first attempt, so that both are applied before it begins to wait.
// The long key makes its node log that attempt.
func (s *sentry) blockAmidPush() {
	producer := s.neighbour("producer")
	s.wait("BLPOP @ @" + strings.Repeat("-", 8<<10) + " 0")
	s.env.sleep(time.Microsecond)
	s.changeThrough(producer, s.commands("RPUSH @ job"))
}

// blockFirst must get a job before a later worker at any node, and before the producer's next command.
func (s *sentry) blockFirst() {
	producer, rival := s.neighbour("producer"), newClient(s.env, s.record, "rival", s.index)
	rival.connect()
	s.wait("BLPOP @ 0")
	s.env.sleep(Beat / 2)
	go rival.do("BLPOP", s.key, "1")
	s.env.sleep(Beat / 2)
	s.changeThrough(producer, s.commands(pick(s.random, "RPUSH @ job", "RPUSH @ job other", "RPUSH @ job; DEL @")))
}

// neighbour returns another client of the sentry's node.
func (s *sentry) neighbour(name string) *client {
	c := newClient(s.env, s.record, name, s.index)
	c.connectTo(s.node)
	return c
}

// wait begins a blocking call, which must return a job.
func (s *sentry) wait(text string) {
	answer := make(chan *call, 1)
	go func() { answer <- s.send(sendOptions{blocks: time.Hour}, s.commands(text)...)[0] }()
	s.afterwards = func() {
		select {
		case k := <-answer:
			s.require(!k.done() || strings.Contains(k.reply.String(), "job"), "want the job", k, s.changed)
		case <-time.After(sentryLimit):
			s.fail("a worker was not woken from " + abbreviate(text))
		}
	}
}

func (s *sentry) watchAbsent() {
	change := pick(s.random, "SET @ new; DEL @", "MULTI; SET @ new; DEL @; EXEC", "SET @ new PX 1")
	s.watch("WATCH @", s.commands(change))
}

func (s *sentry) watchPresent() { s.watch("SET @ old; WATCH @unchanged @", s.anyChange()) }

func (s *sentry) watch(setup string, change [][]string) {
	if !s.prepare(s.commands(setup)...) {
		return
	}
	s.change = change
	s.afterwards = func() {
		if s.oneIn(3) && !s.do("WATCH", s.key).done() { // which must not forget the change
			return
		}
		k := s.exec(s.commands(pick(s.random, "GET @", "DEL @unchanged", "SET @ mine"))...)
		if k.done() && !k.reply.null() {
			s.fail("WATCH missed a write")
		}
	}
}

func (s *sentry) track() {
	mode := pick(s.random,
		"", "NOLOOP", "OPTOUT", "OPTIN; CLIENT CACHING YES", "BCAST PREFIX @", "BCAST PREFIX @ NOLOOP")
	read := pick(s.random, "GET @", "MGET @unchanged @", "MULTI; GET @; EXEC", "EVAL_RO redis.call('GET',KEYS[1]) 1 @")
	if strings.Contains(mode, "NOLOOP") {
		read += "; SET @ mine"
	}
	s.conn.onPush = s.noteInvalidation
	setup := s.pipeline(s.commands("CONFIG GET tracking-max-lag; HELLO 3; SET @ old")...)
	if !allDone(setup) || !s.prepare(s.commands("CLIENT TRACKING ON "+mode+";"+read)...) {
		return
	}
	maxLag, err := time.ParseDuration(setup[0].reply.at(1).text)
	s.require(err == nil, "want a duration", setup[0])
	s.change = s.anyChange()
	s.whileCutOff = func() {
		if mayBeRouted(s.changed, s.key) || time.Since(s.changed.end.at) <= maxLag+lagSlack || !s.do("PING").done() {
			return
		}
		if s.notified && !strings.Contains(mode, "OPTIN") { // a local read must not refill the cache
			s.notified = false
			calls := s.pipeline(s.commands("READONLY; GET @")...)
			s.notified = s.notified || !allDone(calls) || calls[1].reply.text != "old"
		}
		if s.do("PING").done() && !s.notified {
			s.fail("a cache has outlived tracking-max-lag")
		}
	}
	s.afterwards = func() { s.awaitPush("a cached key was not invalidated") }
}

// trackInFlight has its key changed while a write in the same pipeline delays the reply to its read. An invalidation
// that overtakes that reply does not count, since the client has yet to cache the value.
func (s *sentry) trackInFlight() {
	var invalidated int64
	s.conn.onPush = func(push *call) {
		if s.isInvalidatedBy(push) {
			invalidated = push.end.seq
		}
	}
	mode := pick(s.random, "", "; GET @", "BCAST PREFIX @")
	if !s.prepare(s.commands("HELLO 3; SET @ old; CLIENT TRACKING ON " + mode)...) {
		return
	}
	pipeline := append(s.commands("GET @; SET @other new"), rewrite(s.key+"other"))
	calls, change := s.race(pipeline, time.Microsecond, command("SET", s.key, "new"))
	if !allDone(calls) || !change.done() || calls[0].reply.text != "old" {
		return
	}
	s.changed = change
	s.notified = invalidated > calls[0].end.seq
	s.conn.onPush = s.noteInvalidation
	s.afterwards = func() { s.awaitPush("a cached key was not invalidated") }
}

func (s *sentry) noteInvalidation(push *call) { s.notified = s.notified || s.isInvalidatedBy(push) }

func (s *sentry) isInvalidatedBy(push *call) bool {
	keys := last(push.reply.elems, 1)[0]
	return keys.null() || slices.Contains(keys.texts(), s.key)
}

// redirect receives the invalidations of a second connection.
func (s *sentry) redirect() {
	s.conn.onPush = s.noteInvalidation
	setup := s.pipeline(s.commands("SET @ old; CLIENT ID; SUBSCRIBE __redis__:invalidate")...)
	reader := newClient(s.env, s.record, "reader", s.index)
	if !allDone(setup) || !reader.connectTo(s.node) {
		return
	}
	reader.conn.onPush = func(*call) {} // tracking-redir-broken
	if allDone(reader.pipeline(s.commands("CLIENT TRACKING ON REDIRECT " + setup[1].reply.text + "; GET @")...)) {
		s.change = s.anyChange()
		s.afterwards = func() {
			if reader.do("PING").done() {
				s.awaitPush("a cached key was not invalidated")
			}
		}
	}
}

// guardDatabase uses two databases that no workload touches.
func (s *sentry) guardDatabase() {
	if !s.prepare(s.commands("SELECT 9; RPUSH @ job; SELECT 8")...) {
		return
	}
	change := "SWAPDB 8 9"
	if s.oneIn(3) {
		s.wait("BLPOP @ 0")
	} else {
		pick(s.random, s.track, s.watchPresent)()
		change = pick(s.random, change, "SELECT 8; FLUSHDB")
	}
	s.change = s.commands(change)
}

func (s *sentry) subscribe() {
	s.conn.onPush = func(*call) { s.notified = true }
	if s.do("SUBSCRIBE", s.key).done() {
		s.change = s.commands("MULTI; SET published @; PUBLISH @ news; EXEC")
		s.afterwards = func() { s.awaitPush("a connected subscriber has missed messages") }
	}
}

// readLocally lowers max-staleness for one read, because few outages last as long as the default.
func (s *sentry) readLocally() {
	if !s.do("READONLY").done() {
		return
	}
	s.change = s.commands("SET @ new")
	s.whileCutOff = func() {
		const bounded = "CONFIG SET max-staleness %v; GET @; CONFIG SET max-staleness %v"
		age := time.Since(s.changed.end.at).Truncate(time.Millisecond)
		calls := s.pipeline(s.commands(fmt.Sprintf(bounded, age, maxStaleness))...)
		if allDone(calls) && calls[1].reply.null() {
			s.fail("a local read has exceeded max-staleness")
		}
	}
}

func (s *sentry) holdPermission() {
	if s.node.Shard != homeShard || strings.HasPrefix(s.key, SpreadPrefix) { // users reach other shards later
		return
	}
	if s.prepare(s.commands("ACL SETUSER @ on >password ~* allcommands")...) && s.do("AUTH", s.key, "password").done() {
		s.change = s.commands("ACL SETUSER @ resetkeys")
		s.afterwards = func() { s.provoke("NOPERM", s.commands(pick(s.random, "GET @", "SET @ mine"))[0]...) }
	}
}
