//go:build e2e

package failpoints_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/test/nodetest"
)

const (
	tokenLen     = 8  // bytes that one write appends
	tokensPerKey = 32 // keeps the values short
	// writesPerConn: a connection that was made while its node was behind is served by another one to its end, and
	// would never reach the points of its own.
	writesPerConn = 128
)

// outcome is what the client knows about a write.
type outcome byte

const (
	unknown outcome = iota // UNCERTAIN, or the connection broke
	done
	refused // the node said that it did not execute the write
)

// write is a write that was sent.
type write struct {
	outcome outcome
	during  string // the failpoint under test at that time
}

// writer is a client that appends numbered tokens to its own keys, one after the other. Each APPEND shares a
// pipeline with a SET of a value that is long enough to make the log grow.
type writer struct {
	id        int
	addr      string // for writes
	otherAddr string // for reads
	now       atomic.Pointer[string]
	progress  atomic.Int64
	ended     chan struct{}

	// Only the writer's goroutine uses these fields until it has ended.
	conn, other *nodetest.Conn
	writes      []write
	problems    []string
}

func newWriter(id int, addr, otherAddr string) *writer {
	w := &writer{id: id, addr: addr, otherAddr: otherAddr, ended: make(chan struct{})}
	w.now.Store(new("the start"))
	return w
}

func (w *writer) key(n int) string { return fmt.Sprintf("w%d:%d", w.id, n/tokensPerKey) }
func (w *writer) lastKey() string  { return fmt.Sprintf("w%d:last", w.id) }

func token(n int) string { return fmt.Sprintf("%0*d,", tokenLen-1, n) }

// keys returns all keys that the writer may have written to.
func (w *writer) keys() []string {
	keys := []string{w.lastKey()}
	for n := 0; n < len(w.writes); n += tokensPerKey {
		keys = append(keys, w.key(n))
	}
	return keys
}

func (w *writer) count(o outcome) (n int) {
	for _, one := range w.writes {
		if one.outcome == o {
			n++
		}
	}
	return n
}

func (w *writer) run(stop <-chan struct{}) {
	defer close(w.ended)
	for {
		select {
		case <-stop:
			w.conn.Close()
			w.other.Close()
			return
		case <-time.After(5 * time.Millisecond): // leaves CPU time for the nodes
		}
		if w.conn == nil {
			w.conn, _ = nodetest.Dial(w.addr) // on failure the next round tries again
			continue
		}
		w.append()
		if len(w.writes)%4 == 0 {
			w.readElsewhere()
		}
		if len(w.writes)%writesPerConn == 0 {
			w.conn.Close()
			w.other.Close()
			w.conn, w.other = nil, nil
		}
	}
}

// append sends one write and records its outcome.
func (w *writer) append() {
	n := len(w.writes)
	w.writes = append(w.writes, write{during: *w.now.Load()})
	value := token(n) + strings.Repeat("x", 1500)
	_, err := w.conn.Write(append(nodetest.Command("APPEND", w.key(n), token(n)),
		nodetest.Command("SET", w.lastKey(), value)...))
	var length any
	if err == nil {
		length, err = w.conn.Receive()
	}
	if err == nil {
		_, err = w.conn.Receive()
	} else if reply := nodetest.ReplyError(""); errors.As(err, &reply) {
		_, _ = w.conn.Receive() // the SET of the same pipeline has an error reply, too
	}
	var reply nodetest.ReplyError
	switch {
	case err == nil:
		w.writes[n].outcome = done
		w.checkLength(n, length.(int))
		w.progress.Add(1)
	case errors.As(err, &reply) && reply.NotExecuted():
		w.writes[n].outcome = refused
	case errors.As(err, &reply):
		// UNCERTAIN, or the node is about to stop.
	default:
		w.conn.Close()
		w.conn = nil
	}
}

// checkLength checks the reply to write n, the length of the value, against the outcomes of the writes to
// that key.
func (w *writer) checkLength(n, length int) {
	first := n - n%tokensPerKey
	least, most := 0, 0
	for _, one := range w.writes[first : n+1] {
		switch one.outcome {
		case done:
			least += tokenLen
			most += tokenLen
		case unknown:
			most += tokenLen
		}
	}
	if length%tokenLen != 0 || length < least || length > most {
		w.problem("the length after write %d is %d, not from %d to %d (during %s)",
			n, length, least, most, w.writes[n].during)
	}
}

// readElsewhere checks through another node that the latest acknowledged write is visible.
func (w *writer) readElsewhere() {
	if w.other == nil {
		w.other, _ = nodetest.Dial(w.otherAddr)
		if w.other == nil {
			return
		}
	}
	n := len(w.writes) - 1
	reply, err := w.other.Do("GET", w.key(n))
	if refusal := nodetest.ReplyError(""); errors.As(err, &refusal) {
		return
	}
	if err != nil {
		w.other.Close()
		w.other = nil
		return
	}
	text, _ := reply.(string)
	for _, problem := range w.checkKey(n-n%tokensPerKey, text) {
		w.problem("read through %s (during %s): %s", w.otherAddr, *w.now.Load(), problem)
	}
}

func (w *writer) problem(format string, args ...any) {
	if len(w.problems) < 10 {
		w.problems = append(w.problems, fmt.Sprintf(format, args...))
	}
}

// check compares all writes with the data of a node.
func (w *writer) check(state map[string]string) (problems []string) {
	for n := 0; n < len(w.writes); n += tokensPerKey {
		problems = append(problems, w.checkKey(n, state[w.key(n)])...)
	}
	last, err := strconv.Atoi(state[w.lastKey()][:tokenLen-1])
	if err != nil || !strings.Contains(state[w.key(last)], token(last)) {
		problems = append(problems, fmt.Sprintf("%s is from write %d, whose token is missing", w.lastKey(), last))
	}
	return problems
}

// checkKey compares the value of a key with the writes to it; first is the first of them.
func (w *writer) checkKey(first int, value string) (problems []string) {
	if len(value)%tokenLen != 0 {
		return []string{fmt.Sprintf("%s is torn: %q", w.key(first), value)}
	}
	var there []string
	for at := 0; at < len(value); at += tokenLen {
		there = append(there, value[at:at+tokenLen])
	}
	slices.Sort(there)
	for n := first; n < min(first+tokensPerKey, len(w.writes)); n++ {
		times := strings.Count(value, token(n))
		one := w.writes[n]
		switch {
		case one.outcome == done && times == 0:
			problems = append(problems,
				fmt.Sprintf("write %d of %s was acknowledged during %s and is lost", n, w.key(n), one.during))
		case one.outcome == refused && times > 0:
			problems = append(problems,
				fmt.Sprintf("write %d of %s was refused during %s and is there", n, w.key(n), one.during))
		case times > 1:
			problems = append(problems,
				fmt.Sprintf("write %d of %s is there %d times, sent during %s", n, w.key(n), times, one.during))
		}
		there = slices.DeleteFunc(there, func(s string) bool { return s == token(n) })
	}
	if len(there) > 0 {
		problems = append(problems, fmt.Sprintf("%s has tokens that were never written: %q", w.key(first), there))
	}
	return problems
}
