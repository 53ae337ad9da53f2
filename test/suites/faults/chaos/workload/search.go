package workload

import (
	"fmt"
	"slices"
	"strings"
)

const documents = 5

var colours = []string{"red", "blue"}

// search checks that a query returns exactly the documents that match. A document's body repeats its key and colour.
type search struct {
	freshness
}

func newSearch() *workload {
	s := &search{}
	return &workload{
		record: record{name: "search"},
		rate:   0.7,
		goals:  []string{"write", "match"},
		roles:  slices.Repeat([]role{{step: s.step}}, 2),
		setup: func(c *client) error {
			return c.insistOnAll(strings.Fields("FT.CREATE documents ON HASH PREFIX 1 doc: SCHEMA colour TAG"))
		},
		finish: s.finish,
	}
}

func documentKey(i int) string { return fmt.Sprint("doc:", i) }

func query(colour string) []string { return command("FT.SEARCH", "documents", "@colour:{"+colour+"}") }

func (s *search) step(c *client) {
	reader := c.elsewhere()
	v := version{key: documentKey(c.random.IntN(documents))}
	if c.oneIn(5) {
		v.call = c.do("DEL", v.key)
	} else {
		colour := pick(c.random, colours...)
		v.value = v.key + colour + c.env.unique()
		v.call = c.do("HSET", v.key, "colour", colour, "body", v.value)
	}
	s.writes.add(v)
	c.reach("write", v.done())
	colour := pick(c.random, colours...)
	if k := pick(c.random, c, reader, reader).do(query(colour)...); k.done() {
		c.record.report(s.noteResults(k, colour))
		c.reach("match", len(k.reply.fields("body")) > 0)
	}
}

func (s *search) noteResults(k *call, colour string) error {
	bodies := k.reply.fields("body")
	found := 0
	for i := range documents {
		key := documentKey(i)
		fits := func(body string) bool { return strings.HasPrefix(body, key+colour) }
		matches := func(body string) bool { return !fits(body) }
		if at := slices.IndexFunc(bodies, fits); at >= 0 {
			matches = equals(bodies[at])
			found++
		}
		s.sightings.add(sighting{call: k, key: key, matches: matches})
	}
	total := append(k.reply.fields("total_results"), k.reply.at(0).text)[0] // RESP3, or else RESP2
	if found != len(bodies) || total != fmt.Sprint(found) {
		return violation("a search has wrong, repeated or miscounted results", k)
	}
	return nil
}

func (s *search) finish(c *client) error {
	for _, colour := range colours {
		k, err := c.insist(query(colour)...)
		if err != nil {
			return err
		}
		c.record.report(s.noteResults(k, colour))
	}
	return s.check()
}
