package model

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// streamField is the only field of each stream entry.
const streamField = "f"

var replyOK = []string{"OK"}

func (s *State) execute(name string, args []string) (reply []string) {
	switch name {
	case "SELECT":
		s.DB = number(args[0])
	case "FLUSHDB":
		s.dbs[s.DB] = nil
	case "SWAPDB":
		a, b := number(args[0]), number(args[1])
		s.dbs[a], s.dbs[b] = s.dbs[b], s.dbs[a]
	case "MSET":
		for pair := range slices.Chunk(args, 2) {
			s.execute("SET", pair)
		}
	case "MGET":
		for _, key := range args {
			reply = append(reply, cmp.Or(s.get(key).text, Null))
		}
		return reply
	case "DEL", "UNLINK":
		before := len(s.dbs[s.DB])
		for _, key := range args {
			s.put(key, value{})
		}
		return integer(before - len(s.dbs[s.DB]))
	case "RENAME":
		v := s.get(args[0])
		s.put(args[0], value{})
		s.put(args[1], v)
	case "COPY": // source target [DB n] REPLACE
		db := s.DB
		if args[2] == "DB" {
			db = number(args[3])
		}
		s.dbs[db].put(args[1], s.get(args[0]))
		return integer(1)
	case "SUNIONSTORE":
		var union value
		for _, key := range args[1:] {
			source := s.get(key)
			union.write("SADD", source.show(source.elements))
		}
		s.put(args[0], union)
		return integer(union.length())
	case "ZUNIONSTORE": // of one source
		s.put(args[0], value{kind: zset, elements: s.get(args[2]).elements})
		return s.execute("ZCARD", args[:1])
	case "MOVE":
		target := &s.dbs[number(args[1])]
		if target.get(args[0]).kind != "" {
			return integer(0)
		}
		target.put(args[0], s.get(args[0]))
		return s.execute("DEL", args[:1])
	default:
		v := s.get(args[0])
		if reply, isRead := v.read(name, args[1:]); isRead {
			return reply
		}
		reply = v.write(name, args[1:])
		s.put(args[0], v)
		return reply
	}
	return replyOK
}

func (v *value) read(name string, args []string) (reply []string, isRead bool) {
	switch name {
	case "TYPE":
		reply = []string{cmp.Or(string(v.kind), "none")}
	case "EXISTS":
		reply = boolean(v.kind != "")
	case "PTTL":
		reply = integer(cmp.Or(v.days, -1))
	case "GET":
		reply = []string{cmp.Or(v.text, Null)}
	case "GETRANGE":
		from, to := span(args, len(v.text))
		reply = []string{v.text[from:to]}
	case "STRLEN", "LLEN", "SCARD", "HLEN", "ZCARD", "XLEN":
		reply = integer(v.length())
	case "SMEMBERS", "HGETALL", "XRANGE":
		reply = v.show(v.elements)
	case "LRANGE", "ZRANGE":
		from, to := span(args, len(v.elements))
		reply = v.show(v.elements[from:to])
	case "SISMEMBER", "HEXISTS":
		reply = boolean(v.find(args[0]) >= 0)
	case "ZRANK":
		reply = []string{Null}
		if rank := v.find(args[0]); rank >= 0 {
			reply = integer(rank)
		}
	default:
		return nil, false
	}
	return reply, true
}

func (v *value) write(name string, args []string) []string {
	switch name {
	case "SET":
		*v = value{kind: text, text: args[0]}
		if len(args) > 1 {
			v.expire(args[1], args[2])
		}
		return replyOK
	case "APPEND":
		return v.write("SETRANGE", []string{strconv.Itoa(len(v.text)), args[0]})
	case "SETRANGE":
		from := number(args[0])
		to := from + len(args[1])
		padded := v.text + strings.Repeat("\x00", max(to-len(v.text), 0))
		v.kind = text
		v.text = padded[:from] + args[1] + padded[to:]
		return integer(len(v.text))
	case "PEXPIRE", "PEXPIREAT":
		v.expire(name, args[0])
		return integer(1)
	case "HPEXPIRE", "HPEXPIREAT": // of all fields, and soon
		v.fading = true
		return slices.Repeat(integer(1), number(args[2]))
	case "PERSIST":
		had := v.days > 0
		v.days = 0
		return boolean(had)
	}
	v.elements = slices.Clone(v.elements)
	return v.writeElements(name, args)
}

func (v *value) writeElements(name string, args []string) (reply []string) {
	before := len(v.elements)
	switch name {
	case "LPUSH", "RPUSH":
		v.kind = list
		for _, arg := range args {
			at := len(v.elements)
			if name == "LPUSH" {
				at = 0
			}
			v.elements = slices.Insert(v.elements, at, element{name: arg})
		}
		return integer(len(v.elements))
	case "LSET":
		v.elements[number(args[0])].name = args[1]
		return replyOK
	case "LTRIM":
		from, to := span(args, before)
		v.elements = v.elements[from:to]
		return replyOK
	case "LPOP", "ZPOPMIN":
		count := min(number(args[0]), before)
		reply = v.show(v.elements[:count])
		v.elements = v.elements[count:]
		return reply
	case "XADD":
		v.kind = stream
		v.elements = append(v.elements, element{name: args[0], text: args[2]})
		return args[:1]
	case "XSETID":
		return replyOK
	case "SADD":
		return v.add(set, args, 1, func(a []string) element { return element{name: a[0]} })
	case "HSET":
		return v.add(hash, args, 2, func(a []string) element { return element{name: a[0], text: a[1]} })
	case "ZADD":
		return v.add(zset, args, 2, func(a []string) element { return element{name: a[1], score: number(a[0])} })
	case "SREM", "HDEL", "ZREM", "XDEL":
		v.elements = slices.DeleteFunc(v.elements, func(e element) bool { return slices.Contains(args, e.name) })
	case "ZREMRANGEBYRANK":
		from, to := span(args, before)
		v.elements = slices.Delete(v.elements, from, to)
	case "XTRIM":
		v.elements = v.elements[max(before-number(args[1]), 0):]
	default:
		panic("the model lacks " + name)
	}
	return integer(before - len(v.elements))
}

// add adds or replaces the elements that args describe, with width arguments each.
func (v *value) add(k kind, args []string, width int, parse func([]string) element) []string {
	before := len(v.elements)
	v.kind = k
	for words := range slices.Chunk(args, width) {
		e := parse(words)
		if i := v.find(e.name); i >= 0 {
			v.elements[i] = e
		} else {
			v.elements = append(v.elements, e)
		}
	}
	slices.SortFunc(v.elements, func(a, b element) int {
		return cmp.Or(a.score-b.score, strings.Compare(a.name, b.name))
	})
	return integer(len(v.elements) - before)
}

// expire sets the time to live. how is the command or option, which says whether millis is absolute.
func (v *value) expire(how, millis string) {
	left := number(millis)
	if strings.HasSuffix(how, "AT") {
		left -= int(time.Now().UnixMilli())
	}
	v.days = toDays(left)
	v.fading = v.fading || v.days <= 0
}

func (v *value) length() int { return len(v.text) + len(v.elements) }

func (v *value) find(name string) int {
	return slices.IndexFunc(v.elements, func(e element) bool { return e.name == name })
}

func (v *value) show(elements []element) (reply []string) {
	for _, e := range elements {
		reply = append(reply, e.name)
		switch v.kind {
		case hash:
			reply = append(reply, e.text)
		case zset:
			reply = append(reply, strconv.Itoa(e.score))
		case stream:
			reply = append(reply, streamField, e.text)
		}
	}
	return reply
}

// span converts the inclusive range at the start of args into the bounds of a slice.
func span(args []string, length int) (from, to int) {
	return min(number(args[0]), length), min(number(args[1])+1, length)
}
