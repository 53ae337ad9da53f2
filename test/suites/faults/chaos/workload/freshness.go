package workload

import (
	"fmt"
	"slices"
	"time"
)

// freshness checks reads that may lag, or that reveal only something about a value. Each must be explained by a write
// that had not certainly been overwritten. The empty string stands for a missing key.
type freshness struct {
	writes    journal[version]
	sightings journal[sighting]
}

type version struct {
	*call
	key, value string
}

type sighting struct {
	*call
	key     string
	matches func(value string) bool
	lag     time.Duration // by how much it may be out of date
	source  *call         // the read that has filled the client's cache, if any
}

func equals(want string) func(string) bool { return func(value string) bool { return value == want } }

func (f *freshness) set(c *client, key, value string) *call {
	k := c.do("SET", key, value)
	f.writes.add(version{call: k, key: key, value: value})
	c.reach("write", k.done())
	return k
}

// noteGet records the result of a GET.
func (f *freshness) noteGet(k *call, lag time.Duration) {
	if k.done() {
		f.sightings.add(sighting{call: k, key: k.args[1], matches: equals(k.reply.text), lag: lag})
	}
}

func (f *freshness) check() error {
	writes := groupBy(f.writes.all(), func(v version) string { return v.key })
	for _, s := range f.sightings.all() {
		if err := s.check(writes[s.key]); err != nil {
			return err
		}
	}
	return nil
}

func (s sighting) check(writes []version) error {
	var newest *call // of the writes that the read must reflect
	for _, w := range writes {
		due := w.settledBefore(s.call) && s.begin.at.Sub(w.end.at) >= s.lag
		if due && (newest == nil || w.begin.seq > newest.begin.seq) {
			newest = w.call
		}
	}
	matching := filter(writes, func(w version) bool { return s.matches(w.value) && !s.precedes(w.call) })
	current := func(w version) bool { return w.outcome != refused && (newest == nil || !w.settledBefore(newest)) }
	if newest == nil && s.matches("") || slices.ContainsFunc(matching, current) {
		return nil
	}
	evidence := []*call{s.call, s.source, newest}
	for _, w := range last(matching, 3) {
		evidence = append(evidence, w.call)
	}
	return violation(fmt.Sprintf("%s is wrong, or stale by more than %v", s.key, s.lag), evidence...)
}
