package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/gate"
	"redoubt/internal/resp"
)

// TestRedis8 compares replies and events of random calls with Redis 8.0, for commands that older versions lack or answer otherwise.
func TestRedis8(t *testing.T) {
	addr, ok := startServer(t, filepath.Join(os.Getenv("REDOUBT_TEST_SERVERS"), "redis-8.0"))
	if !ok {
		t.Log("the folder REDOUBT_TEST_SERVERS has no redis-8.0 to compare with")
		return
	}
	redis, tested := dialRedis(t, addr), newLocal(t)
	t.Cleanup(func() { _ = tested.close() })
	if _, err := tested.apply(&fsm.Request{Calls: []fsm.Call{command.SetVersionCall(gate.Next)}, Users: fsm.Unchecked, Replies: make([]resp.Reply, 1)}); err != nil {
		t.Fatal(err)
	}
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
