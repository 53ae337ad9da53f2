package compat

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/test/compat"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// allEvents enables all events, including keymiss.
const allEvents = "KEAnm"

// listener receives keyspace events.
type listener interface {
	// since returns the events since the last call: their channels and texts.
	since() ([]string, error)
}

// messages is the listener of a command table in memory, and the observer of its state machine.
type messages struct {
	on   bool
	list []string
}

func (m *messages) Wants() fsm.Wants { return fsm.Wants{Messages: m.on} }
func (m *messages) Skipped()         {}
func (m *messages) Applied(e *fsm.Effects) {
	m.note(e.Messages)
}

func (m *messages) note(messages []fsm.Message) {
	for _, message := range messages {
		m.list = append(m.list, fmt.Sprintf("%q %q", message.Channel, message.Text))
	}
}

func (m *messages) since() ([]string, error) {
	events := m.list
	m.list = nil
	return events, nil
}

// subscriber is the listener of a server: a connection with a subscription to all events, and to a channel on
// which another connection marks the end of each step.
type subscriber struct {
	subscribed, publisher *remote
}

const endOfEvents = "end of events"

func listen(t *testing.T, addr string) listener {
	t.Helper()
	var s subscriber
	for _, conn := range []**remote{&s.subscribed, &s.publisher} {
		r, err := dial(addr)
		if err != nil {
			t.Fatal(err)
		}
		*conn = r
		t.Cleanup(func() { _ = r.close() })
	}
	for _, call := range [][]string{{"PSUBSCRIBE", "__key*__:*"}, {"SUBSCRIBE", endOfEvents}} {
		if reply, err := s.subscribed.call(call); err != nil || !bytes.Contains(reply, []byte("subscribe")) {
			t.Fatalf("%q: %q, %v", call, reply, err)
		}
	}
	return &s
}

func (s *subscriber) since() (events []string, err error) {
	if _, err := s.publisher.call([]string{"PUBLISH", endOfEvents, "."}); err != nil {
		return nil, err
	}
	if err := s.subscribed.conn.SetDeadline(time.Now().Add(nodetest.Patience)); err != nil {
		return nil, err
	}
	for {
		message, err := compat.ReadFrame(s.subscribed.in)
		if err != nil {
			return nil, err
		}
		_, parts, err := elements(message)
		if err != nil {
			return nil, err
		}
		if len(parts) == 3 {
			return events, nil
		}
		var texts [2]string
		for i := range texts {
			if texts[i], err = bulkText(parts[2+i]); err != nil {
				return nil, err
			}
		}
		events = append(events, fmt.Sprintf("%q %q", texts[0], texts[1]))
	}
}

// eventsOf runs a case and returns the events of each step. It omits those of expired keys, whose time may
// differ between servers, and keymiss events of calls that fail, since Redis looks up keys before it has
// parsed all options.
func eventsOf(t *testing.T, tested target, heard listener, c testCase) [][]string {
	t.Helper()
	if err := start(tested, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := heard.since(); err != nil {
		t.Fatal(err)
	}
	all := make([][]string, len(c.steps))
	for i, s := range c.steps {
		reply, err := run(tested, s)
		if err != nil {
			t.Fatalf("%s: %v", s.text, err)
		}
		events, err := heard.since()
		if err != nil {
			t.Fatal(err)
		}
		for _, event := range events {
			if !strings.Contains(event, "expired") &&
				!(bytes.HasPrefix(reply, []byte{'-'}) && strings.Contains(event, "keymiss")) {
				all[i] = append(all[i], event)
			}
		}
	}
	return all
}

// firstOtherEvents returns the index of the first step with different events, or -1.
func firstOtherEvents(got, want [][]string) int {
	for i := range want {
		if strings.Join(got[i], "\n") != strings.Join(want[i], "\n") {
			return i
		}
	}
	return -1
}

// otherCalls are calls that only Redis 8.0 refuses, so that their events differ too.
var otherCalls = []*regexp.Regexp{
	// startRedis limits strings to 64 MB.
	regexp.MustCompile(`(?i)^(.ETBIT|BITFIELD\w*|SETRANGE) .*\b(536870912|6710886[34])\b`),
	// As in 7.2, a range is not checked if the key is missing.
	regexp.MustCompile(`(?i)^(BITCOUNT \S*|BITPOS \S* \S*) `),
	// As in 7.2, a bound or a weight may be hexadecimal, or begin with a space.
	regexp.MustCompile(`  1( |$)|0x1p`),
	// As in 7.2, the lowest count removes all elements.
	regexp.MustCompile(`(?i)^LREM \S* -9223372036854775808 `),
	// As in 7.2, what follows the last register of a damaged value is ignored.
	regexp.MustCompile(`^PFMERGE h h$`),
}

func withoutOtherCalls(c testCase) testCase {
	c.steps = slices.Clone(c.steps)
	for _, other := range otherCalls {
		c.steps = slices.DeleteFunc(c.steps, func(s step) bool { return other.MatchString(strings.Join(s.args, " ")) })
	}
	return c
}

// TestEvents compares the keyspace events of all cases, and of random ones, with those of a running Redis.
func TestEvents(t *testing.T) {
	tier.E2E(t)
	addr := startRedis(t, "8.0")
	redis := dialRedis(t, addr)
	tested := newNewestLocal(t)
	check := eventChecker(t, addr, redis, tested)
	for _, c := range casesFor(tested, allCases(t)) {
		check(withoutOtherCalls(c))
	}
	random := readGrammar(t, "random")
	for i := range *seeds / 2 {
		check(withoutOtherCalls(random.randomCase(*firstSeed + uint64(i))))
	}
}

// eventChecker returns a function that runs a case on both sides, and reports its shortest part with different events.
func eventChecker(t *testing.T, addr string, redis target, tested *local) func(testCase) {
	for _, side := range []target{redis, tested} {
		if reply, err := side.call([]string{"CONFIG", "SET", "notify-keyspace-events", allEvents}); err != nil ||
			reply[0] != '+' {
			t.Fatalf("%q %v", reply, err)
		}
	}
	tested.events.on = true
	redisEvents := listen(t, addr)
	compare := func(c testCase) (at int, got, want [][]string) {
		want, got = eventsOf(t, redis, redisEvents, c), eventsOf(t, tested, &tested.events, c)
		return firstOtherEvents(got, want), got, want
	}
	return func(c testCase) {
		if at, _, _ := compare(c); at < 0 {
			return
		}
		c = minimise(c, func(c testCase) bool {
			at, _, _ := compare(c)
			return at >= 0
		})
		var text strings.Builder
		for _, s := range c.steps {
			text.WriteString("\n" + s.text)
		}
		if at, got, want := compare(c); at >= 0 {
			t.Errorf("%s:%s\n\tRedis:   %v\n\tRedoubt: %v", c.name, &text, want[at], got[at])
		}
	}
}
