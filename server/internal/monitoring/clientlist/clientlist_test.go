package clientlist

import (
	"bytes"
	"strconv"
	"testing"
	"time"
)

func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestFilter(t *testing.T) {
	clients := []Entry{
		{ID: 1, Name: "a", Flags: "N", Idle: time.Minute}, {ID: 2, Flags: "Pe", DB: 3},
		{ID: 3, Addr: "host:7", Flags: "e"},
	}
	for options, want := range map[string]string{
		"": "123", "NAME a": "1", "NOT-NAME a": "23", "TYPE pubsub": "2", "FLAGS eP": "2", "FLAGS e DB 0": "3",
		"DB 0 DB 3": "2",
		"IDLE 60":   "1", "IDLE 61": "", "IP host": "3", "ID 1 3 SKIPME yes": "3", "NOT-ID 1 2": "3",
		"NOT-IDLE 1": "ERR syntax error", "ID x": "ERR Invalid client ID", "TYPE x": "ERR Unknown client type 'x'",
	} {
		filter, refusal := ParseFilter(nil, split(options), true)
		got := refusal.Text
		for _, c := range clients {
			if !refusal.IsError() && filter.MatchesID(c.ID, 1) && filter.Matches(&c) {
				got += strconv.FormatInt(c.ID, 10)
			}
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", options, got, want)
		}
	}
}
