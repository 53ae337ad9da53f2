package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/resp"
)

func TestSettingsSurvive(t *testing.T) {
	want := Settings{Limit{MaxMemory: 5 << 20, Policy: VolatileLFU, Samples: 7, LogFactor: 1, DecayTime: 0},
		Packing{1, 2, 3, 4, 5, 6, 7, -8, 9, 10, 11}, EventKeyspace | EventGeneric, 12, 13, 14, 15, FsyncEverySec,
		Following{Record: "of the source"}}
	o := testOptions(t, vfs.NewMem())
	o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
		tx.SetSettings(want)
		tx.FlushDB(0)
		return resp.OK
	}
	m := openMachine(t, o)
	if got := m.Memory(); got.Limit != DefaultLimit || got.Set {
		t.Errorf("a new machine has the limit %+v", got)
	}
	if got := m.Settings(); got.Packing != DefaultPacking {
		t.Errorf("a new machine has the packing %+v", got)
	}
	apply(t, m, 1, call(0, "LIMIT"))
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, o)
	if got := m.Memory(); got.Limit != want.Limit || !got.Set || m.Settings() != want {
		t.Errorf("opened again: %+v, %+v", got, m.Settings())
	}
}

// TestSettingsOutOfBounds checks that invalid settings are neither set nor decoded.
func TestSettingsOutOfBounds(t *testing.T) {
	limit := DefaultLimit
	limit.Samples = 0
	for name, s := range map[string]Settings{
		"samples":  {Limit: limit},
		"negative": {Packing: Packing{SetValue: -1}},
		"list":     {Packing: Packing{ListSize: 1 << 31}},
	} {
		if s.Valid() {
			t.Errorf("%s: %+v is valid", name, s)
		}
		if _, err := decodeSettings(s.encode()); err == nil {
			t.Errorf("%s: %+v is read", name, s)
		}
	}
	if _, err := decodeSettings(make([]byte, 7)); err == nil {
		t.Error("a short row is read")
	}
}
