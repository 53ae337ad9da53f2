package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"redoubt/test/suites/faults/chaos/model"
)

// The storage workload owns these databases. The model covers the first two.
const storageDB, otherDB, scratchDB, revivedDB = 13, 14, 15, 12

// StorageSlot is the slot of StorageTag. It lies in the middle, so every move of half of the slots includes it.
const StorageSlot = 8192

// StorageTag is the hash tag of the storage workload's spread keys.
const StorageTag = "{8209}"

// storage compares every reply with a model of the data, which has all core types in sizes from a few bytes to many
// pages.
//
// Each write is atomic, depends on the revision that its client has read, and stores the id of the next one in a key.
// That key therefore tells exactly what all others hold, whichever writes of unknown outcome have taken effect, and in
// any copy of the data.
type storage struct {
	revisions
	generator model.Generator // lacks the source of randomness
	db        int
	idKey     string
	revived   journal[*call] // the APPENDs in revivedDB that have found their key expired
}

// newStorage uses spread keys in most sharded seeds, so that slot moves carry the data.
func newStorage(cfg Config) *storage {
	s := &storage{revisions: revisions{byID: map[string]*revision{}}}
	if cfg.Sharded && cfg.Seed%4 != 0 {
		s.generator.Prefix = SpreadPrefix + StorageTag
	} else {
		s.db = storageDB
		s.generator.OtherDB = otherDB
		s.generator.Walks = true
		s.generator.Flushes = cfg.Seed%5 < 2 // a flush empties client-side caches, which hides lost invalidations
	}
	s.generator.StringMax = 40 << 10
	if cfg.UnitBytes == 0 && cfg.Seed%3 == 1 { // beyond one part of a row, or long enough to be read lazily
		s.generator.StringMax = []int{270 << 10, 1030 << 10}[cfg.Seed%2]
	}
	s.idKey = s.generator.Prefix + "revision"
	return s
}

func (s *storage) workload() *workload {
	writer, reader := role{greet: s.greet, step: s.write}, role{greet: s.greet, step: s.read}
	return &workload{
		record: record{name: "storage"},
		rate:   1,
		goals:  []string{"write", "read"},
		roles:  []role{writer, reader},
		setup:  s.setup,
		finish: s.finish,
	}
}

func selectDB(c *client, db int) bool {
	if !c.do("SELECT", strconv.Itoa(db)).done() {
		c.disconnect()
	}
	return c.conn != nil
}

func (s *storage) greet(c *client) bool { return selectDB(c, s.db) }

func (s *storage) generatorOf(c *client) model.Generator {
	g := s.generator
	g.Rand = c.random
	return g
}

func (s *storage) setup(c *client) error {
	c.role.greet = s.greet
	first := &revision{id: c.env.unique(), state: &model.State{DB: s.db}}
	args := append(s.generatorOf(c).Fill(pick(c.random, 20, 100, 400)), s.idKey, first.id)
	first.state.Apply(args...)
	s.propose(first)
	if err := c.insistOnAll(args); err != nil {
		return err
	}
	for range 5 { // so that the first faults meet large values
		s.write(c)
	}
	return nil
}

// SpreadsStorage reports whether the keys of the storage workload move with StorageSlot.
func (s *Set) SpreadsStorage() bool { return s.storage.db != storageDB }

// AmidWrites runs an operation that copies data, while the storage workload changes it much faster than usual.
func (s *Set) AmidWrites(operation func()) error {
	const writesMax = 20
	r := &record{name: "storage", seed: s.env.Seed + uint64(s.storage.depth())}
	ctx, cancel := context.WithCancel(s.env.ctx)
	defer cancel()
	var writing sync.WaitGroup
	writing.Go(func() {
		c := newClient(s.env, r, "fast", 0)
		defer c.disconnect()
		c.role.greet = s.storage.greet
		for i := 0; i < writesMax && ctx.Err() == nil && c.connect(); i++ {
			s.storage.write(c)
			c.pause(Beat / 5)
		}
	})
	operation()
	cancel()
	writing.Wait()
	return r.err()
}

// current returns the revision that the client's node has, or nil.
func (s *storage) current(c *client) *revision {
	floor := s.depth()
	k := c.do("GET", s.idKey)
	if !k.done() {
		return nil
	}
	rev, err := s.observe(k.reply.text, floor)
	c.require(err == nil, fmt.Sprint(err), k)
	return rev
}

func (s *storage) write(c *client) {
	scripted := c.oneIn(4)
	if !scripted && !c.do("WATCH", s.idKey).done() {
		return
	}
	parent := s.current(c)
	if parent == nil {
		c.disconnect() // ends the WATCH
		return
	}
	next := &revision{id: c.env.unique(), parent: parent, depth: parent.depth + 1, state: parent.state.Clone()}
	forgetExpired(c, next.state)
	b := s.drawWrites(c, next)
	if scripted && c.env.UnitBytes > 0 && c.oneIn(4) {
		k := c.send(sendOptions{provoked: "ERR"}, s.script(parent, b, c.env.UnitBytes))[0]
		c.require(!k.reply.is("*"), "a script has exceeded the limit of a unit", k)
		return
	}
	s.propose(next)
	var k *call
	if scripted {
		k = c.do(s.script(parent, b, 0)...)
	} else {
		k = c.exec(b.commands...)
	}
	var err error
	if k.outcome == refused || k.reply.null() {
		err = s.retract(next)
	} else if k.done() {
		_, err = s.observe(next.id, 0)
		for i := range b.commands {
			b.check(c, i, k.reply.at(i), k)
		}
		c.reach("write", true)
	}
	c.require(err == nil, fmt.Sprint(err), k)
}

// forgetExpired deletes the fading keys that have expired, which must stay away from now on.
func forgetExpired(c *client, state *model.State) {
	var reads [][]string
	for _, key := range state.Fading() {
		reads = append(reads, command("EXISTS", key))
	}
	for _, k := range c.pipeline(reads...) {
		if k.done() && k.reply.number() == 0 {
			state.Apply("DEL", k.args[1])
		}
	}
}

// drawWrites completes the state of a revision. It tends to stay with a key, so that reads meet unpublished changes,
// and streamed replies meet later ones.
func (s *storage) drawWrites(c *client, next *revision) *batch {
	g, b := s.generatorOf(c), &batch{state: next.state}
	key := g.Key()
	for range 1 + c.random.IntN(12) {
		if c.oneIn(3) {
			key = g.Key()
		}
		if c.oneIn(3) {
			b.add(g.Read(b.state, key))
		}
		b.add(g.Write(b.state, key))
	}
	b.add(command("SET", s.idKey, next.id))
	return b
}

const batchScript = `
if server.call('GET', KEYS[1]) ~= ARGV[1] then return false end
local replies, i = {}, 3
while i <= #ARGV do
	replies[#replies + 1] = server.call(unpack(ARGV, i + 1, i + ARGV[i]))
	i = i + ARGV[i] + 1
end
if ARGV[2] ~= '0' then server.call('SET', KEYS[1], string.rep('12345678', ARGV[2] / 8)) end
return replies`

// script returns an EVAL that runs a batch on a revision. It then writes excess bytes, to get itself rolled back.
func (s *storage) script(parent *revision, b *batch, excess int) []string {
	args := command("EVAL", batchScript, "1", s.idKey, parent.id, strconv.Itoa(excess))
	for _, words := range b.commands {
		args = append(append(args, strconv.Itoa(len(words))), words...)
	}
	return args
}

func (s *storage) read(c *client) {
	c.pause(Beat / 4)
	rev := s.current(c)
	if rev == nil {
		return
	}
	g, b := s.generatorOf(c), &batch{state: rev.state}
	switch key, lot := g.Key(), c.random.IntN(20); {
	case lot == 0:
		b.add(rev.state.ReadAll(g.Prefix)...)
	case lot == 1:
		s.scan(c, rev)
	case lot < 6 && rev.state.Lasts(key):
		s.changeCopy(c, rev, key)
	case lot > 17 && !c.env.Sharded:
		s.revive(c)
	default:
		for range 6 {
			b.add(g.Read(b.state, g.Key()))
		}
	}
	if calls := b.send(c); len(calls) > 0 && s.current(c) == rev {
		c.reach("read", b.checkPipeline(c, calls))
	}
}

// revive modifies a key that has expired, but is probably still stored. The model only ever replaces such keys, which
// hides whether a Redis replica has kept the old value.
func (s *storage) revive(c *client) {
	key := c.env.unique()
	if !selectDB(c, revivedDB) {
		return
	}
	if c.do("SET", key, "old", "PX", "1").done() && c.env.sleep(jitter) {
		if k := c.do("APPEND", key, "new"); k.done() && k.reply.number() == len("new") {
			s.revived.add(k)
		}
	}
	selectDB(c, s.db)
}

// scan alternates between two nodes, since a cursor is valid on all of them.
func (s *storage) scan(c *client, rev *revision) {
	clients := []*client{c, c.elsewhere()}
	selectDB(clients[1], s.db)
	var keys []string
	var k *call
	for cursor := "0"; k == nil || cursor != "0"; cursor = k.reply.at(0).text {
		slices.Reverse(clients)
		k = clients[0].do("SCAN", cursor, "MATCH", s.generator.Prefix+"*", "COUNT", pick(c.random, "1", "30", "200"))
		if !k.done() {
			return
		}
		keys = k.reply.at(1).flatten(keys)
	}
	if s.current(c) == rev {
		err := rev.state.Apply("KEYS")(keys)
		c.require(err == nil, fmt.Sprint("a scan differs from the model: ", err), k)
	}
}

// changeCopy covers what atomic writes cannot: drafts, and plain pipelines that mix reads and writes. It works on a
// private copy of a key, which it abandons after a failure.
func (s *storage) changeCopy(c *client, rev *revision, source string) {
	g, state := s.generatorOf(c), rev.state.Clone()
	key := SpreadPrefix + c.env.unique() + g.Prefix // has the hash tag, but not the prefix
	args, db := command("COPY", source, key, "REPLACE"), s.db
	if db == storageDB {
		db = scratchDB
		args = slices.Insert(args, 3, "DB", strconv.Itoa(db))
	}
	if !c.do(args...).done() || s.current(c) != rev || !selectDB(c, db) {
		return
	}
	state.Apply(args...)
	state.DB = db
	for range 2 {
		b := &batch{state: state}
		b.add(g.Inspect(state, key))
		b.add(g.Change(state, key))
		b.add(g.Inspect(state, key))
		if !b.checkPipeline(c, b.send(c)) {
			break
		}
	}
	c.do("DEL", key)
	selectDB(c, s.db)
}
