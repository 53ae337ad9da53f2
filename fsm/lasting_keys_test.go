package fsm

import (
	"testing"

	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

func TestMovesSpareLastingHomeKeys(t *testing.T) {
	prefix, database := &slots.Placement{Prefixes: [][]byte{[]byte("cache:")}}, &slots.Placement{DB: 1}
	for name, test := range map[string]struct {
		rule                  *slots.Placement
		policy                Policy
		shared, own, expireAt int64
		want                  bool
	}{
		"shared limit":    {rule: prefix, policy: AllKeysLRU, shared: 1000},
		"own limit":       {rule: prefix, policy: AllKeysLRU, own: 1000},
		"enough room":     {rule: prefix, policy: AllKeysLRU, shared: 9000, own: 9000, want: true},
		"volatile policy": {rule: prefix, policy: VolatileLRU, shared: 1000, want: true},
		"expiring key":    {rule: prefix, policy: AllKeysLRU, shared: 1000, expireAt: 1 << 50, want: true},
		"other database":  {rule: database, policy: AllKeysLRU, shared: 1000},
		"bounded cache":   {rule: database, policy: AllKeysLRU, shared: 1000, own: 500, want: true},
	} {
		newTxnMachine(t, 1<<20).do(func(tx *Txn) {
			s := Settings{Limit: DefaultLimit, Packing: DefaultPacking, Version: gate.RoomForMoves}
			s.Limit.MaxMemory = test.shared
			s.Limit.Policy = test.policy
			s.Limits.Set(test.rule.DB, keyspace.DatabaseLimit{MaxMemory: test.own})
			tx.SetSettings(s)
			tx.Put([]byte("queue"), Row{Kind: String, Value: []byte("v"), ExpireAt: test.expireAt})
			tx.SetOwnership(&Ownership{Rule: keyspace.Rule{Placement: test.rule, IsHome: true}})
			if got := tx.HasRoomFor(2000, true); got != test.want {
				t.Errorf("%s: got %v", name, got)
			}
			tx.SetVersion(gate.SpreadEvictedFirst)
			if !tx.HasRoomFor(2000, true) {
				t.Errorf("%s: no room for keys that would be evicted first", name)
			}
		})
	}
}

// TestVolatilePolicySparesLastingKey evicts a key that was chosen under an earlier policy.
func TestVolatilePolicySparesLastingKey(t *testing.T) {
	for version, spared := range map[uint32]bool{gate.DatabaseLimits - 1: false, gate.DatabaseLimits: true} {
		newTxnMachine(t, 1<<20).do(func(tx *Txn) {
			limit := Limit{MaxMemory: 1, Policy: VolatileLRU, Samples: DefaultLimit.Samples}
			tx.SetSettings(Settings{Limit: limit, Packing: DefaultPacking, Version: version})
			key := []byte("queue")
			tx.Put(key, Row{Kind: String, Value: []byte("v")})
			tx.Evict(key, tx.Peek(key).Version)
			if got := tx.Peek(key) != nil; got != spared {
				t.Errorf("version %d: spared is %v", version, got)
			}
		})
	}
}
