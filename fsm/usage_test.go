package fsm

import "testing"

// TestUsage checks that the LFU counter grows with the logarithm of the uses, and decays.
func TestUsage(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 1, Policy: AllKeysLFU, Samples: 5, LogFactor: 10, DecayTime: 1})
	tm.m.SetClock(1_000_000)
	tm.set("key", 0)
	const minute = 60_000
	usage := func() (u Usage) {
		tm.read(func(tx *Txn) { u = tx.Node().Usage([]byte("key")) })
		return u
	}
	if u := usage(); u != (Usage{Idle: 0, Frequency: 5}) {
		t.Errorf("new: %+v", u)
	}
	for range 1000 {
		tm.do(func(tx *Txn) { tx.Touch([]byte("key")) })
	}
	u := usage() // 18 after a thousand uses, by Redis's documentation
	if u.Frequency < 12 || u.Frequency > 25 {
		t.Errorf("after a thousand uses: %+v", u)
	}
	tm.m.SetClock(1_000_000 + 3*minute)
	if later := usage(); later != (Usage{Idle: 1800, Frequency: u.Frequency - 3}) {
		t.Errorf("three minutes after %+v: %+v", u, later)
	}
	tm.m.SetClock(1_000_000 + 1000*minute)
	if later := usage(); later.Frequency != 0 {
		t.Errorf("much later: %+v", later)
	}
	tm.read(func(tx *Txn) {
		if u := tx.Node().Usage([]byte("none")); u.Idle != 600_001 || u.Frequency != 0 {
			t.Errorf("what is not in the cache: %+v", u)
		}
	})
}

// Keys from before a policy that counts uses begin with none, as in Redis, so that those which are used stay.
func TestUsageAfterChangeOfPolicy(t *testing.T) {
	limit := Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5, LogFactor: 10, DecayTime: 1}
	tm := limited(t, limit)
	tm.m.SetClock(1_000_000)
	tm.set("key", 0)
	limit.Policy = AllKeysLFU
	tm.do(func(tx *Txn) {
		s := tx.Settings()
		s.Limit = limit
		tx.SetSettings(s)
	})
	tm.read(func(tx *Txn) {
		if u := tx.Node().Usage([]byte("key")); u.Frequency != 0 {
			t.Errorf("an old key: %+v", u)
		}
	})
}
