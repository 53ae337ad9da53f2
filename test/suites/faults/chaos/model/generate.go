package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// largeKeys is few, so that each key has a long history.
	largeKeys = 10
	// smallKeys exceeds what the smallest row-info cache holds.
	smallKeys = 400
)

// noise is where texts are cut from. It does not repeat, so a misplaced part of a text shows.
var noise = func() string {
	random := rand.New(rand.NewPCG(0, 0))
	letters := make([]byte, 2<<20)
	for i := range letters {
		letters[i] = 'a' + byte(random.IntN(26))
	}
	return string(letters)
}()

// Generator draws commands that succeed in a state, and whose replies the state predicts.
type Generator struct {
	*rand.Rand
	Prefix    string // of all keys
	StringMax int    // the length of the rare longest strings
	OtherDB   int    // where keys may be moved, or 0
	Walks     bool   // reads may cover the whole database
	Flushes   bool   // so may writes
}

func pick[T any](g Generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// command formats a command whose arguments have no spaces.
func command(format string, args ...any) []string {
	return strings.Split(fmt.Sprintf(format, args...), " ")
}

func (g Generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// text returns between half of length and length bytes.
func (g Generator) text(length int) string {
	return noise[g.IntN(len(noise)-length):][:length-g.IntN(length/2)]
}

// Key returns one of the keys that take all types and sizes.
func (g Generator) Key() string { return g.Prefix + "large" + strconv.Itoa(g.IntN(largeKeys)) }

func (g Generator) smallKey() string { return g.Prefix + strconv.Itoa(g.IntN(smallKeys)) }

// someSmallKeys returns up to n keys that are not fading, and one that never exists.
func (g Generator) someSmallKeys(s *State, n int) []string {
	keys := []string{g.Prefix + "missing"}
	for range n {
		if key := g.smallKey(); !s.get(key).fading {
			keys = append(keys, key)
		}
	}
	return keys
}

func (g Generator) timeToLive() int {
	return pick(g, 1+g.IntN(50), 1+g.IntN(1500), (1+g.IntN(9))*dayMillis)
}

// Fill returns a command that writes n small keys.
func (g Generator) Fill(n int) []string {
	args := []string{"MSET"}
	for range n {
		args = append(args, g.smallKey(), g.text(pick(g, 8, 8, 40, 200)))
	}
	return args
}

// Write returns a write of any kind, most likely to key.
func (g Generator) Write(s *State, key string) []string {
	v := s.get(key)
	switch lot := g.IntN(40); {
	case lot < 3:
		return g.Fill(1 + g.IntN(20))
	case lot < 5:
		return append([]string{"DEL"}, g.someSmallKeys(s, 10)...)
	case lot < 8:
		return command("SET %s %s PX %d", g.smallKey(), g.text(20), g.timeToLive())
	case lot < 10 && len(s.Fading()) > 0: // the former expiry time must not delete the new value
		return command("SET %s %s", pick(g, s.Fading()...), g.text(20))
	case lot == 10 && g.Flushes && g.oneIn(2):
		swap := command("SWAPDB %d %d", s.DB, g.OtherDB)
		return pick(g, swap, swap, command("FLUSHDB"))
	case lot > 30 && s.Lasts(key):
		return g.writeWhole(s, key, v)
	}
	return g.Change(s, key)
}

// writeWhole returns a write that treats an existing value as a whole.
func (g Generator) writeWhole(s *State, key string, v value) []string {
	switch lot, target := g.IntN(10), g.Key(); {
	case lot == 0:
		return command("RENAME %s %s", key, target)
	case lot == 1 && target != key:
		return command("COPY %s %s REPLACE", key, target)
	case lot == 2 && g.OtherDB != 0 && !s.dbs[g.OtherDB].get(key).fading:
		return command("MOVE %s %d", key, g.OtherDB)
	case lot < 5 && v.kind == set && s.Lasts(target) && s.get(target).kind == set:
		return command("SUNIONSTORE %s %s %s", g.Key(), key, target)
	case lot < 5 && v.kind == zset:
		return command("ZUNIONSTORE %s 1 %s", target, key)
	case lot == 3:
		return command("SET %s %s", key, g.text(20))
	case lot < 6:
		return command("DEL %s", key)
	case lot < 8 && v.days > 0:
		return command("PERSIST %s", key)
	case lot < 8 && v.kind == hash:
		args := command("HPEXPIRE %s %d FIELDS %d", key, 1+g.IntN(1000), v.length())
		for _, e := range v.elements {
			args = append(args, e.name)
		}
		return args
	case lot == 8:
		return command("PEXPIREAT %s %d", key, time.Now().AddDate(0, 0, 1+g.IntN(9)).UnixMilli())
	}
	return command("PEXPIRE %s %d", key, g.timeToLive())
}

// Change returns a write that creates or modifies the value at key, and touches nothing else.
func (g Generator) Change(s *State, key string) []string {
	v := s.get(key)
	if v.kind == "" {
		v.kind = pick(g, text, list, list, set, hash, hash, zset, zset, stream)
	}
	switch {
	case v.fading:
		return command("SET %s %s", key, g.text(20))
	case v.kind == text:
		return g.changeString(key, v)
	case v.length() < 2 || v.length() < 300 && g.IntN(5) < 3:
		return g.grow(key, v)
	}
	return g.shrink(key, v)
}

func (g Generator) changeString(key string, v value) []string {
	length := pick(g, 20, 20, 600, 6000, 36_000)
	if g.oneIn(8) {
		length = g.StringMax
	}
	switch g.IntN(5) {
	case 0:
		return command("DEL %s", key) // any type can become a string, so strings would take over
	case 1:
		return command("APPEND %s %s", key, g.text(2000))
	case 2:
		return command("SETRANGE %s %d %s", key, pick(g, length, g.IntN(v.length()+1)), g.text(2000))
	}
	return []string{"SET", key, noise[g.IntN(len(noise)-length):][:length-g.IntN(10)]}
}

// member returns the name of an element, which is new in most cases.
func (g Generator) member(v value) string {
	switch {
	case len(v.elements) > 0 && g.oneIn(4):
		return pick(g, v.elements...).name
	case g.oneIn(60): // long members that only differ after the part that the keys of a tree hold
		return noise[:300] + g.text(20)
	}
	return g.text(60)
}

func (g Generator) grow(key string, v value) []string {
	if v.kind == stream {
		id := 0
		if v.length() > 0 {
			id = number(strings.TrimSuffix(v.elements[v.length()-1].name, "-0"))
		}
		return command("XADD %s %d-0 %s %s", key, id+1, streamField, g.text(pick(g, 20, 3000)))
	}
	names := map[kind]string{list: pick(g, "LPUSH", "RPUSH"), set: "SADD", hash: "HSET", zset: "ZADD"}
	args := []string{names[v.kind], key}
	for range pick(g, 1, 1, 4, 20, 140) {
		switch v.kind {
		case list:
			args = append(args, g.text(120))
		case hash:
			args = append(args, g.member(v), g.text(60))
		case zset:
			args = append(args, strconv.Itoa(g.IntN(20)), g.member(v))
		default:
			args = append(args, g.member(v))
		}
	}
	return args
}

// shrink removes or replaces elements of a collection that has at least two.
func (g Generator) shrink(key string, v value) []string {
	from, to := g.ranks(v)
	switch {
	case v.kind == list:
		return pick(g, command("LTRIM %s %d %d", key, from, to), command("LPOP %s %d", key, to+1),
			command("LSET %s %d %s", key, to, g.text(600)))
	case v.kind == stream: // the last entry stays, since the next id derives from it
		return pick(g, command("XTRIM %s MAXLEN %d", key, to+1), command("XDEL %s %s", key, v.elements[from].name))
	case v.kind == zset && !g.oneIn(3):
		return pick(g, command("ZREMRANGEBYRANK %s %d %d", key, from, to), command("ZPOPMIN %s %d", key, to+1))
	}
	args := []string{map[kind]string{set: "SREM", hash: "HDEL", zset: "ZREM"}[v.kind], key}
	for _, e := range v.elements[from : to+1] {
		args = append(args, e.name)
	}
	return args
}

// ranks returns an inclusive range that begins in the first half of a value.
func (g Generator) ranks(v value) (from, to int) {
	from = g.IntN((v.length() + 1) / 2)
	return from, from + g.IntN(v.length()-from)
}

// Read returns a read of any kind, most likely of key.
func (g Generator) Read(s *State, key string) []string {
	switch {
	case g.Walks && g.oneIn(12):
		return command("%s", pick(g, "KEYS *", "DBSIZE", "DBSIZE", "RANDOMKEY"))
	case g.oneIn(4) || s.get(key).fading:
		return append([]string{"MGET"}, g.someSmallKeys(s, 20)...)
	}
	return g.Inspect(s, key)
}

// Inspect returns a read of a key that is not fading.
func (g Generator) Inspect(s *State, key string) []string {
	v := s.get(key)
	switch {
	case v.kind == "":
		return []string{pick(g, "EXISTS", "TYPE", "GET"), key}
	case g.oneIn(2):
		return readAll(key, v)
	case g.oneIn(3):
		return []string{pick(g, "TYPE", "PTTL"), key}
	}
	from, to := g.ranks(v)
	switch v.kind {
	case text:
		return pick(g, command("STRLEN %s", key), command("GETRANGE %s %d %d", key, from, to))
	case list:
		return pick(g, command("LLEN %s", key), command("LRANGE %s %d %d", key, from, to))
	case set:
		return pick(g, command("SCARD %s", key), command("SISMEMBER %s %s", key, g.member(v)))
	case hash:
		return pick(g, command("HLEN %s", key), command("HEXISTS %s %s", key, g.member(v)))
	case zset:
		return pick(g, command("ZCARD %s", key), command("ZRANK %s %s", key, v.elements[to].name),
			command("ZRANGE %s %d %d WITHSCORES", key, from, to))
	}
	return command("XLEN %s", key)
}

func readAll(key string, v value) []string {
	switch v.kind {
	case list:
		return command("LRANGE %s 0 %d", key, v.length())
	case set:
		return command("SMEMBERS %s", key)
	case hash:
		return command("HGETALL %s", key)
	case zset:
		return command("ZRANGE %s 0 %d WITHSCORES", key, v.length())
	case stream:
		return command("XRANGE %s - +", key)
	}
	return command("GET %s", key)
}

// ReadAll returns the reads that cover the selected database, whose keys all have a prefix.
func (s *State) ReadAll(prefix string) (reads [][]string) {
	var texts []string
	for _, key := range s.keys(false) {
		v := s.get(key)
		if v.kind == text {
			texts = append(texts, key)
		} else {
			reads = append(reads, readAll(key, v))
		}
		if v.days > 0 || v.kind != text {
			reads = append(reads, command("PTTL %s", key))
		}
	}
	return append(reads, slices.Concat(command("MGET %smissing", prefix), texts), command("KEYS %s*", prefix))
}
