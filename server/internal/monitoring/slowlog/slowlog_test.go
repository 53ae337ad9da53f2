package slowlog

import (
	"slices"
	"strings"
	"testing"
)

func entry(words ...string) Entry {
	e := Entry{}
	for _, word := range words {
		e.Args = append(e.Args, []byte(word))
	}
	return e
}

func TestTheNewestEntriesAreKept(t *testing.T) {
	var l Log
	l.SetMax(3)
	for word := range strings.FieldsSeq("a b c d") {
		l.Add(entry(word))
	}
	var got []string
	for _, e := range l.Newest(10) {
		got = append(got, string(e.Args[0]))
	}
	if !slices.Equal(got, []string{"d", "c", "b"}) || l.Newest(1)[0].ID != 3 || l.Added() != 4 {
		t.Errorf("entries %q", got)
	}
	l.SetMax(1)
	if l.Len() != 1 {
		t.Errorf("%d entries after the limit was lowered", l.Len())
	}
	l.Reset()
	if l.Len() != 0 || l.Added() != 4 {
		t.Error("Reset left entries or restarted the ids")
	}
}

func TestEntriesAreCopies(t *testing.T) {
	var l Log
	l.SetMax(1)
	e := entry("SET", "a")
	l.Add(e)
	e.Args[1][0] = 'b'
	if got := string(l.Newest(1)[0].Args[1]); got != "a" {
		t.Errorf("the entry changed to %q with the caller's buffer", got)
	}
}
