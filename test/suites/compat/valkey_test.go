package compat

import (
	"testing"

	"redoubt/test/nodetest"
)

// TestValkey compares the replies to random calls with Valkey, for commands, options and Lua names that Redis lacks.
func TestValkey(t *testing.T) {
	valkey, tested := dialRedis(t, nodetest.Valkey(t, "9.1").Addr), newNewestLocal(t)
	random := readGrammar(t, "random", "valkey")
	random.families = []string{"valkey"}
	random.wellFormed = true // malformed calls get the errors of Redis
	for i := range *seeds {
		compareRandom(t, valkey, tested, protocols[i%len(protocols)], random.randomCase(*firstSeed+uint64(i)))
	}
}
