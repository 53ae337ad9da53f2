package main

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const (
	rangeElements = 1000
	rangeConns    = 4
)

// rangeRead is a call that reads rangeElements elements. In its words, # is the number of a range.
type rangeRead struct {
	words   []string
	strings int // in the reply
	// store is the start of a call that stores a range, and element returns the words that follow for each element.
	store   []string
	element func(i int) []string
}

func rangeReads() []rangeRead {
	value := strings.Repeat("x", valueBytes)
	field := func(i int) []string { return []string{fmt.Sprint("field:", i), value} }
	item := func(int) []string { return []string{value} }
	key := func(i int) []string { return []string{fmt.Sprintf("key:%d:#", i), value} }
	mget := []string{"MGET"}
	for i := range rangeElements {
		mget = append(mget, key(i)[0])
	}
	return []rangeRead{
		{strings.Fields("HSCAN hash:# 0 COUNT 10000"), 2*rangeElements + 1, []string{"HSET", "hash:#"}, field},
		{strings.Fields("HGETALL hash:#"), 2 * rangeElements, []string{"HSET", "hash:#"}, field},
		{strings.Fields("LRANGE list:# 0 -1"), rangeElements, []string{"RPUSH", "list:#"}, item},
		{mget, rangeElements, []string{"MSET"}, key},
	}
}

// ranges compares the CPU time of calls that read many elements.
func ranges(b *bench, t *table) error {
	var events []event
	for _, r := range rangeReads() {
		events = append(events, b.rangeEvent(r, 1), b.rangeEvent(r, b.count(50, 2)))
	}
	return b.compareEvents(t, []int{1}, b.selected(events), "Reading ranges",
		fmt.Sprintf("CPU µs for a call that reads a range of %s values of %d bytes; %d connections.",
			whole(rangeElements), valueBytes, rangeConns))
}

// rangeEvent reads n ranges in turn.
func (b *bench) rangeEvent(r rangeRead, n int) event {
	name := r.words[0] + ", " + plural(n, "range")
	store := slices.Clone(r.store)
	for i := range rangeElements {
		store = append(store, r.element(i)...)
	}
	var reads []load.Request
	for i := range n {
		reads = append(reads, load.Call(nil, numbered(r.words, i)...))
	}
	return event{
		name: name,
		rows: []row{costRow(name, atMost(1.5))},
		run:  b.sender(load.Load{Conns: rangeConns, Requests: b.count(1000, 10), Request: load.Interleave(reads...)}),
		prepare: func(addr string) error {
			if err := b.prepare(addr, n, func(i int) []string { return numbered(store, i) }); err != nil {
				return err
			}
			return expectStrings(addr, r.strings, numbered(r.words, n-1)...)
		},
	}
}

// numbered replaces each # by a number, in the digits of load.Call.
func numbered(words []string, n int) (list []string) {
	digits := fmt.Sprintf("%012d", n)
	for _, word := range words {
		list = append(list, strings.ReplaceAll(word, "#", digits))
	}
	return list
}

// expectStrings fails unless the reply to a call has n strings, so that a short reply can't pass for speed.
func expectStrings(addr string, n int, call ...string) error {
	reply, err := nodetest.Do(addr, readyTimeout, call...)
	if got := countStrings(reply); err == nil && got != n {
		err = fmt.Errorf("%s returns %d strings instead of %d", call[0], got, n)
	}
	return err
}

func countStrings(reply any) (n int) {
	switch reply := reply.(type) {
	case string:
		return 1
	case []any:
		for _, item := range reply {
			n += countStrings(item)
		}
	}
	return n
}
