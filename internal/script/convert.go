package script

import (
	"strings"

	"redoubt/internal/redis/resp"
)

// fromReply converts a reply to a Lua value, as redis.call returns it in the protocol version of the script.
func (r *run) fromReply(reply *resp.Reply) value {
	r.charge(1)
	switch reply.Kind {
	case resp.Integer:
		return number(float64(reply.Int))
	case resp.Bulk:
		if reply.Bytes != nil {
			return r.newString(r.copied(reply.Bytes))
		}
		return r.newString(reply.Text)
	case resp.Simple:
		return r.wrap("ok", r.text(oneLine(reply.Text)))
	case resp.Error:
		e := r.errorTable("-" + oneLine(reply.Text))
		e.table().setField(r, "ignore_error_stats_update", trueValue)
		return e
	case resp.Array, resp.Push, resp.Map, resp.Set, resp.Pairs, resp.PairMap:
		return r.fromAggregate(reply)
	case resp.Either:
		return r.fromReply(reply.In(r.proto))
	case resp.Boolean:
		if r.proto == 3 {
			return boolean(reply.Int != 0)
		}
		return number(float64(reply.Int))
	case resp.Double, resp.BigNumber, resp.Verbatim:
		return r.fromSpecial(reply)
	case resp.NullArray, resp.Null, resp.None:
		if r.proto == 3 {
			return nilValue
		}
	}
	return falseValue
}

func (r *run) wrap(name string, v value) value {
	t := r.newTable(0, 0)
	t.setField(r, name, v)
	return value{o: t}
}

func (r *run) fromSpecial(reply *resp.Reply) value {
	if r.proto != 3 {
		line := reply.Append(r.room(2*numberRoom), 2) // $<length>\r\n<text>\r\n
		_, body, _ := strings.Cut(frozen(line), "\r\n")
		return r.newString(strings.TrimSuffix(body, "\r\n"))
	}
	switch reply.Kind {
	case resp.Double:
		n := reply.Float
		if reply.Text != "" {
			n, _ = parseNumber(reply.Text)
		}
		return r.wrap("double", number(n))
	case resp.BigNumber:
		return r.wrap("big_number", text(reply.Text))
	}
	format, body, _ := strings.Cut(reply.Text, ":")
	t := r.newTable(0, 0)
	t.setField(r, "string", r.newString(body))
	t.setField(r, "format", text(format))
	return r.wrap("verbatim_string", value{o: t})
}

func (r *run) fromAggregate(reply *resp.Reply) value {
	t := r.build()
	pairs := reply.Kind == resp.Pairs && r.proto == 3 || reply.Kind == resp.PairMap && r.proto != 3
	switch {
	case pairs:
		n := 0
		eachPair(reply, func(k, v *resp.Reply) {
			pair := r.newTable(0, 0)
			pair.setInt(r, 1, r.fromReply(k))
			pair.setInt(r, 2, r.fromReply(v))
			n++
			t.setInt(r, n, value{o: pair})
		})
	case r.proto == 3 && (reply.Kind == resp.Map || reply.Kind == resp.PairMap):
		eachPair(reply, func(k, v *resp.Reply) {
			if k := r.fromReply(k); !k.isNil() && k.n == k.n {
				t.set(r, k, r.fromReply(v))
			}
		})
		return r.wrap("map", r.built())
	case r.proto == 3 && reply.Kind == resp.Set:
		eachElement(reply, func(e *resp.Reply) {
			if k := r.fromReply(e); !k.isNil() && k.n == k.n {
				t.set(r, k, trueValue)
			}
		})
		return r.wrap("set", r.built())
	case reply.Kind == resp.Array || reply.Kind == resp.Push || reply.Kind == resp.Set:
		n := 0
		eachElement(reply, func(e *resp.Reply) {
			n++
			t.setInt(r, n, r.fromReply(e))
		})
	default:
		n := 0
		eachPair(reply, func(k, v *resp.Reply) {
			t.setInt(r, n+1, r.fromReply(k))
			t.setInt(r, n+2, r.fromReply(v))
			n += 2
		})
	}
	return r.built()
}

// eachElement calls fn for each element of an aggregate, even if it is streamed.
func eachElement(reply *resp.Reply, fn func(e *resp.Reply)) {
	part := func(elems []resp.Reply) error {
		for i := range elems {
			fn(&elems[i])
		}
		return nil
	}
	if s := reply.Stream; s != nil {
		defer s.Close()
		_ = s.EachPart(part) // a read error also ends the script
		return
	}
	_ = part(reply.Elems)
}

// eachPair is eachElement for an aggregate of pairs. An unpaired final element is omitted.
func eachPair(reply *resp.Reply, fn func(k, v *resp.Reply)) {
	var key resp.Reply
	odd := false
	eachElement(reply, func(e *resp.Reply) {
		odd = !odd
		if odd {
			key = *e
		} else {
			fn(&key, e)
		}
	})
}

// oneLine replaces line breaks, which RESP does not allow in errors and simple strings.
func oneLine(s string) string {
	if strings.ContainsAny(s, "\r\n") {
		return strings.NewReplacer("\r", " ", "\n", " ").Replace(s)
	}
	return s
}

// maxReplyDepth is the depth at which nested replies exhaust the stack in Redis.
const maxReplyDepth = 7990

func (r *run) reply(v value) resp.Reply { return r.replyAt(v, 0) }

// replyCost is the price of an element of the script's reply, which takes more memory than the Lua value.
const replyCost = 8

func (r *run) replyAt(v value, depth int) resp.Reply {
	r.charge(replyCost)
	r.boundReply(placeBytes)
	switch x := v.o.(type) {
	case *str:
		r.chargeBytes(len(x.s))
		r.boundReply(len(x.s))
		return resp.NewBulkString(x.s)
	case isBool:
		switch {
		case r.proto == 3:
			return resp.NewBool(v.truth())
		case v.truth():
			return resp.NewInt(1)
		}
	case isNumber:
		return resp.NewInt(toInt64(v.n))
	case *table:
		if depth > maxReplyDepth {
			return resp.NewError("ERR reached lua stack limit")
		}
		r.boundReply(tableBytes)
		reply := r.tableReply(x, depth+1)
		r.boundReply(len(reply.Text)) // of a status, an error or the like
		return reply
	}
	return resp.Nil
}

func (r *run) tableReply(t *table, depth int) resp.Reply {
	if t.field("err").str() != nil {
		return resp.NewError(oneLine(cString(t.field("err").str().s)))
	}
	if s := t.field("ok").str(); s != nil {
		return resp.NewSimple(oneLine(cString(s.s)))
	}
	if n := t.field("double"); n.isNumber() {
		return resp.NewDouble(n.n)
	}
	if s := t.field("big_number").str(); s != nil {
		return resp.NewBigNumber(oneLine(s.s))
	}
	if inner := t.field("verbatim_string").table(); inner != nil {
		format := inner.field("format").str()
		body := inner.field("string").str()
		if format != nil && body != nil {
			return resp.NewVerbatim((cString(format.s) + "   ")[:3], body.s)
		}
	}
	if inner := t.field("map").table(); inner != nil {
		return r.entries(inner, depth, true).Reply(resp.Map)
	}
	if inner := t.field("set").table(); inner != nil {
		return r.entries(inner, depth, false).Reply(resp.Set)
	}
	if len(t.array) >= manyTexts {
		if texts := r.textsOf(t); texts != nil {
			return resp.Texts(texts)
		}
	}
	var elems resp.List
	if depth == 1 { // each encoding list needs a buffer, and tables may be nested very deeply
		elems = resp.NewList(resp.Array, r.replyProto)
	}
	n := 0
	for n < min(len(t.array), expectedMax) && !t.array[n].isNil() {
		n++
	}
	elems.Expect(n)
	for i := 1; ; i++ {
		v := t.getInt(i)
		if v.isNil() {
			return elems.Reply(resp.Array)
		}
		elems.Add(new(r.replyAt(v, depth)))
	}
}

// expectedMax limits the elements of a reply that are counted and allocated before the run has paid for them.
const expectedMax = 16

// manyTexts is the minimum length at which a table may be returned without copying its strings again.
const manyTexts = 10_000

// textsOf returns the elements of a table if all of them are strings, and nil otherwise.
func (r *run) textsOf(t *table) []string {
	n := 0
	for v := t.getInt(1); !v.isNil(); v = t.getInt(n + 1) {
		if v.str() == nil {
			return nil
		}
		n++
	}
	r.boundReply(n * placeBytes)
	texts := make([]string, n)
	for i := range texts {
		texts[i] = t.getInt(i + 1).str().s
		r.charge(replyCost)
		r.chargeBytes(len(texts[i]))
	}
	return texts
}

func (r *run) entries(t *table, depth int, values bool) *resp.List {
	elems := &resp.List{}
	for k, v, more, _ := t.next(r, nilValue); more; k, v, more, _ = t.next(r, k) {
		elems.Add(new(r.replyAt(k, depth)))
		if values {
			elems.Add(new(r.replyAt(v, depth)))
		}
	}
	return elems
}
