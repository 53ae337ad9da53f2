package compat

import (
	"bytes"
	"testing"
)

// TestRedis8 compares replies and events of random calls with Redis 8.0, for commands that older versions lack or answer otherwise.
func TestRedis8(t *testing.T) {
	addr := startRedis(t, "8.0")
	redis, tested := dialRedis(t, addr), newNewestLocal(t)
	random := readGrammar(t, "random", "redis8")
	random.families = []string{"fields", "lag"}
	for i := range *seeds {
		compareRandom(t, codesOnly{redis}, codesOnly{tested}, protocols[i%len(protocols)], random.randomCase(*firstSeed+uint64(i)))
	}
	check := eventChecker(t, addr, redis, tested)
	for i := range *seeds / 5 {
		check(random.randomCase(*firstSeed + uint64(i)))
	}
}

// codesOnly drops the texts of errors. Options may stand anywhere here, as in Redis 8.6, so some mistakes have other names.
type codesOnly struct{ target }

func (c codesOnly) call(args []string) ([]byte, error) {
	reply, err := c.target.call(args)
	if code, _, ok := bytes.Cut(reply, []byte(" ")); ok && reply[0] == '-' {
		reply = append(code, "\r\n"...)
	}
	return reply, err
}
