package command

import (
	"bytes"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

const (
	moveEndsSyntax = "source destination (wherefrom: LEFT | RIGHT) (whereto: LEFT | RIGHT)"
	moveManySyntax = "[how-many: (selector: COUNT count | EXACTLY exactly=count:integer) (ordering: OBO | BULK)]"
	moveManyCost   = "O(N + log M), N elements, M of the lists"
)

var lmovemSpec = Spec{
	Name:       "LMOVEM",
	Arity:      -5,
	Syntax:     moveEndsSyntax + " " + moveManySyntax,
	Flags:      Write | DenyOOM,
	Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
	Category:   CategoryList,
	Since:      "8.10.0",
	Version:    gate.Redis810,
	Complexity: moveManyCost,
	Summary: "Moves at most (COUNT) or exactly (EXACTLY) a given number of elements between the ends of two lists, " +
		"one by one (OBO) or preserving their order (BULK), and returns them.",
	Run:    cmdLMoveM,
	Origin: LaterRedis,
}

var blmovemSpec = Spec{
	Name:       "BLMOVEM",
	Arity:      -6,
	Syntax:     moveEndsSyntax + " timeout:double " + moveManySyntax,
	Flags:      Write | DenyOOM | Blocking,
	Keys:       twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert),
	Category:   CategoryList,
	Since:      "8.10.0",
	Version:    gate.Redis810,
	Complexity: moveManyCost,
	Summary:    "Moves elements like LMOVEM, blocking until one is available or, with EXACTLY, all of them are.",
	Run:        cmdBLMoveM,
	Wait:       waitBLMoveM,
	Origin:     LaterRedis,
}

// listMove holds the parsed arguments of LMOVEM or BLMOVEM.
type listMove struct {
	fromHead, toHead bool
	least, most      int64 // elements
	bulk             bool  // the elements keep their order
}

// parseAmount parses what follows the ends and the timeout.
func (m *listMove) parseAmount(args [][]byte) resp.Reply {
	m.least = 1
	m.most = 1
	if len(args) == 0 {
		return resp.Reply{}
	}
	exactly := isOption(args[0], "EXACTLY")
	if len(args) != 3 || !exactly && !isOption(args[0], "COUNT") {
		return errSyntax
	}
	var ok bool
	m.most, ok = parseInt(args[1])
	if !ok || m.most < 1 {
		return errCountZero
	}
	if exactly {
		m.least = m.most
	}
	m.bulk = isOption(args[2], "BULK")
	return unless(m.bulk || isOption(args[2], "OBO"), errSyntax)
}

func cmdLMoveM(tx *fsm.Txn, args [][]byte) (bad resp.Reply) {
	var m listMove
	m.fromHead, m.toHead, bad = parseEnds(args[3], args[4])
	if bad.IsError() {
		return bad
	}
	bad = m.parseAmount(args[5:])
	if bad.IsError() {
		return bad
	}
	return m.run(tx, args[1], args[2])
}

func parseBLMoveM(args [][]byte, now int64) (m listMove, timeout int64, bad resp.Reply) {
	m.fromHead, m.toHead, bad = parseEnds(args[3], args[4])
	if bad.IsError() {
		return m, 0, bad
	}
	timeout, bad = parseSeconds(args[5], now)
	if !bad.IsError() {
		bad = m.parseAmount(args[6:])
	}
	return m, timeout, bad
}

func cmdBLMoveM(tx *fsm.Txn, args [][]byte) resp.Reply {
	m, _, bad := parseBLMoveM(args, tx.Now())
	if bad.IsError() {
		return bad
	}
	return m.run(tx, args[1], args[2])
}

func waitBLMoveM(args [][]byte) (Waiting, bool) {
	m, timeout, bad := parseBLMoveM(args, 0)
	return Waiting{
		Keys:    args[1:2],
		Kind:    fsm.List,
		Needs:   m.least,
		Takes:   m.most,
		Target:  args[2],
		Timeout: timeout,
	}, !bad.IsError()
}

// run moves the elements, and returns them in the order that they have in the destination.
func (m *listMove) run(tx *fsm.Txn, source, destination []byte) resp.Reply {
	from, bad := lookupList(tx, source)
	switch {
	case bad.IsError():
		return bad
	case from.Len() < m.least:
		return resp.NilArray
	}
	to := from
	rotates := bytes.Equal(source, destination)
	if !rotates {
		to, bad = lookupList(tx, destination)
		if bad.IsError() {
			return bad
		}
	}
	count := min(m.most, from.Len())
	values := m.take(tx, from, count)
	if m.bulk && m.fromHead == m.toHead { // pushing them one by one would reverse them
		slices.Reverse(values)
	}
	to.Push(m.toHead, values...)
	if replicas := tx.Replicas(); replicas != nil { // the events have the names of the commands
		replicas.For(source).Add(popEvent(m.fromHead), source, resp.Decimal(count))
		replicas.For(destination).Add(pushEvent(m.toHead), append([][]byte{destination}, values...)...)
	}
	to.Save()
	if rotates { // as in Redis, the event order is the reverse of LMOVE's
		tx.Notify(fsm.EventList, popEvent(m.fromHead), source)
	}
	tx.Notify(fsm.EventList, pushEvent(m.toHead), destination)
	if !rotates {
		from.Save()
		notifyRemoval(tx, fsm.EventList, popEvent(m.fromHead), source, from.Len())
	}
	if m.toHead {
		return elementsOf(tx, destination, to, 0, count, false)
	}
	return elementsOf(tx, destination, to, to.Len()-count, count, false)
}

// take removes elements from the source, and returns them beginning with the outermost one.
func (m *listMove) take(tx *fsm.Txn, l *fsm.ListValue, count int64) (values [][]byte) {
	gathered := tx.Gather()
	l.Each(endOf(l, m.fromHead), !m.fromHead, func(_ int64, value []byte) bool {
		gathered.Add(sliceBytes + int64(len(value)))
		values = append(values, bytes.Clone(value))
		return int64(len(values)) < count
	})
	trimEnd(l, m.fromHead, count)
	return values
}
