// Package model is a naive in-memory Redis, which predicts replies, and generates random commands that suit its data.
// It knows only the forms of commands that it generates, and those in which they reach a Redis replica.
//
// The model does not follow the cluster's clock. A time to live is either a whole number of days, or so short that the
// key may be gone at any moment. Such a key is called fading, and nothing is predicted about it.
package model

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Null stands for a null in a reply. Replies are flat lists of texts, which hides how the protocols nest them.
const Null = "(null)"

const dayMillis = int(24 * time.Hour / time.Millisecond)

// kind is a reply of TYPE.
type kind string

const (
	text   kind = "string"
	list   kind = "list"
	set    kind = "set"
	hash   kind = "hash"
	zset   kind = "zset"
	stream kind = "stream"
)

// value is shared between states, so a stored one is never modified.
type value struct {
	kind     kind // empty for a missing key
	text     string
	elements []element // in the order of their ranks, or else of their names
	days     int       // the time to live, or 0
	fading   bool
}

type element struct {
	name  string
	text  string // of a hash field or a stream entry
	score int
}

type database map[string]*value

// State is the content of all databases, as one connection sees it. The zero value is empty.
type State struct {
	DB  int // the selected database
	dbs [16]database
}

// Clone returns an independent copy.
func (s *State) Clone() *State {
	clone := *s
	for i, db := range s.dbs {
		clone.dbs[i] = maps.Clone(db)
	}
	return &clone
}

func (d database) get(key string) value {
	if v := d[key]; v != nil {
		return *v
	}
	return value{}
}

// put deletes the key if v is missing or an empty collection.
func (d *database) put(key string, v value) {
	switch {
	case v.kind != text && len(v.elements) == 0:
		delete(*d, key)
	case *d == nil:
		*d = database{key: &v}
	default:
		(*d)[key] = &v
	}
}

func (s *State) get(key string) value    { return s.dbs[s.DB].get(key) }
func (s *State) put(key string, v value) { s.dbs[s.DB].put(key, v) }

// Text returns the string at a key of a database.
func (s *State) Text(db int, key string) string { return s.dbs[db].get(key).text }

// Fading returns the fading keys of the selected database.
func (s *State) Fading() []string { return s.keys(true) }

// HasFading reports whether any of some databases has fading keys.
func (s *State) HasFading(dbs ...int) bool {
	for _, db := range dbs {
		for _, v := range s.dbs[db] {
			if v.fading {
				return true
			}
		}
	}
	return false
}

// Lasts reports whether a key exists, and is not fading.
func (s *State) Lasts(key string) bool { return s.get(key).lasting().kind != "" }

func (s *State) keys(fading bool) (keys []string) {
	for key, v := range s.dbs[s.DB] {
		if v.fading == fading {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Compare returns an error unless two states agree on a database, in which fading keys count as missing.
func (s *State) Compare(want *State, db int) error {
	for _, keys := range []database{s.dbs[db], want.dbs[db]} {
		for key := range keys {
			a, b := s.dbs[db].get(key).lasting(), want.dbs[db].get(key).lasting()
			if a.kind != b.kind || a.text != b.text || a.days != b.days || !slices.Equal(a.elements, b.elements) {
				return fmt.Errorf("%s in database %d is %v, want %v", key, db, a, b)
			}
		}
	}
	return nil
}

func (v value) lasting() value {
	if v.fading {
		return value{}
	}
	return v
}

func (v value) String() string {
	return fmt.Sprintf("{%s %.20q, %d bytes, %d elements, %d days}",
		v.kind, v.text, len(v.text), len(v.elements), v.days)
}

// Check returns an error unless a reply is the predicted one. It may modify the reply.
type Check func(reply []string) error

// Apply executes a command, and returns the check for its reply.
func (s *State) Apply(args ...string) Check {
	name := args[0]
	if name == "KEYS" || name == "DBSIZE" || name == "RANDOMKEY" {
		return checkKeys(name, s.keys(false), s.Fading())
	}
	want := s.execute(name, args[1:])
	return func(got []string) error { return compare(normalize(name, got), want) }
}

// checkKeys returns the check for a command that covers a whole database.
func checkKeys(name string, lasting, fading []string) Check {
	return func(got []string) error {
		switch {
		case name == "KEYS":
			slices.Sort(got)
			got = slices.DeleteFunc(got, func(key string) bool { return slices.Contains(fading, key) })
			return compare(got, lasting)
		case name == "DBSIZE" && number(got[0]) >= len(lasting) && number(got[0]) <= len(lasting)+len(fading),
			name == "RANDOMKEY" && slices.Contains(slices.Concat(lasting, fading), got[0]),
			got[0] == Null && len(lasting) == 0:
			return nil
		}
		return fmt.Errorf("got %s, with %d lasting and %d fading keys", got[0], len(lasting), len(fading))
	}
}

// normalize removes from a reply what the model does not predict.
func normalize(name string, reply []string) []string {
	switch {
	case name == "SMEMBERS":
		slices.Sort(reply)
	case name == "HGETALL":
		byField := func(a, b []string) int { return strings.Compare(a[0], b[0]) }
		return slices.Concat(slices.SortedFunc(slices.Chunk(reply, 2), byField)...)
	case name == "PTTL" && number(reply[0]) > 0:
		return integer(toDays(number(reply[0])))
	}
	return reply
}

func compare(got, want []string) error {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Errorf("element %d is %.40q (%d bytes), want %.40q (%d bytes)",
				i, got[i], len(got[i]), want[i], len(want[i]))
		}
	}
	if len(got) != len(want) {
		return fmt.Errorf("got %d elements, want %d", len(got), len(want))
	}
	return nil
}

func toDays(millis int) int { return (millis + dayMillis/2) / dayMillis }

// number returns 0 for anything but an integer.
func number(arg string) int {
	n, _ := strconv.Atoi(arg)
	return n
}

func integer(n int) []string { return []string{strconv.Itoa(n)} }

func boolean(b bool) []string {
	if b {
		return integer(1)
	}
	return integer(0)
}
