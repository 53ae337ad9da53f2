package compat

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// TestRedis8 compares replies and events of random calls with Redis 8.0, for commands that older versions lack or
// answer otherwise.
func TestRedis8(t *testing.T) {
	addr := startRedis(t, "8.0")
	redis, tested := dialRedis(t, addr), newNewestLocal(t)
	random := readGrammar(t, "random", "redis8")
	random.families = []string{"fields", "lag"}
	for i := range *seeds {
		compareRandom(t, codesOnly{clampsEntriesRead{redis}}, codesOnly{tested}, protocols[i%len(protocols)],
			random.randomCase(*firstSeed+uint64(i)))
	}
	check := eventChecker(t, addr, redis, tested)
	for i := range *seeds / 5 {
		check(random.randomCase(*firstSeed + uint64(i)))
	}
}

// codesOnly drops the texts of errors. Options may stand anywhere here, as in Redis 8.6, so some mistakes have other
// names.
type codesOnly struct{ target }

func (c codesOnly) call(args []string) ([]byte, error) {
	reply, err := c.target.call(args)
	if code, _, ok := bytes.Cut(reply, []byte(" ")); ok && reply[0] == '-' {
		reply = append(code, "\r\n"...)
	}
	return reply, err
}

// clampsEntriesRead limits a final ENTRIESREAD of XGROUP to the entries that were added, as Redis 8.6 does by itself.
type clampsEntriesRead struct{ target }

var entriesAdded = regexp.MustCompile(`entries-added\r\n:(\d+)`)

func (c clampsEntriesRead) call(args []string) ([]byte, error) {
	last := len(args) - 1
	read, err := strconv.Atoi(args[last])
	if err != nil || last < 3 || args[last-1] != "ENTRIESREAD" {
		return c.target.call(args)
	}
	info, err := c.target.call([]string{"XINFO", "STREAM", args[2]})
	if err != nil {
		return nil, err
	}
	added := 0
	if match := entriesAdded.FindSubmatch(info); match != nil {
		added, _ = strconv.Atoi(string(match[1]))
	}
	if read > added {
		args = append(slices.Clone(args[:last]), strconv.Itoa(added))
	}
	return c.target.call(args)
}
