package keyspace

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/datatype"
)

// TestHashCoversEverything changes one property of a row or a database at a time. Each change must give
// another hash.
func TestHashCoversEverything(t *testing.T) {
	base := datatype.Row{Kind: datatype.String, ExpireAt: 5, Version: 7, Value: []byte("v")}
	sums := map[uint64]string{layout.RowSum(1, &base): "base"}
	for name, change := range map[string]func(r *datatype.Row){
		"kind":    func(r *datatype.Row) { r.Kind++ },
		"expiry":  func(r *datatype.Row) { r.ExpireAt++ },
		"version": func(r *datatype.Row) { r.Version++ },
		"value":   func(r *datatype.Row) { r.Value = []byte("w") },
		"swapped": func(r *datatype.Row) { r.ExpireAt, r.Version = 7, 5 },
	} {
		row := base
		change(&row)
		sum := layout.RowSum(1, &row)
		if same := sums[sum]; same != "" {
			t.Errorf("%s and %s have the same sum", name, same)
		}
		sums[sum] = name
	}
	if sums[layout.RowSum(2, &base)] != "" {
		t.Error("the key makes no difference")
	}

	hashes := map[uint64]string{}
	for name, ks := range map[string]State{
		"empty":   freshKeyspace(),
		"db 0":    {DBs: [AllDatabases]Database{0: {Sum: 9, Keys: 1}}},
		"db 1":    {DBs: [AllDatabases]Database{1: {Sum: 9, Keys: 1}}},
		"sum":     {DBs: [AllDatabases]Database{0: {Sum: 8, Keys: 1}}},
		"keys":    {DBs: [AllDatabases]Database{0: {Sum: 9, Keys: 2}}},
		"expires": {DBs: [AllDatabases]Database{0: {Sum: 9, Keys: 1, Expires: 1}}},
		"bytes":   {DBs: [AllDatabases]Database{0: {Sum: 9, Keys: 1, Bytes: 1}}},
		"limit": {
			DBs:     [AllDatabases]Database{0: {Sum: 9, Keys: 1}},
			Globals: Globals{Settings: Settings{Limit: DefaultLimit}},
		},
		"both dbs": {DBs: [AllDatabases]Database{0: {Sum: 9, Keys: 1}, 1: {Sum: 9, Keys: 1}}},
	} {
		for _, time := range []int64{1, 2} {
			hash := ks.Hash(time)
			if same := hashes[hash]; same != "" {
				t.Errorf("%s at %d and %s have the same hash", name, time, same)
			}
			hashes[hash] = name
		}
	}
}

// TestHashOfVersion2: members and the numbers of spaces belong to the hash from cluster version 2 on. At version 1
// the hash is that of the first release.
func TestHashOfVersion2(t *testing.T) {
	for cluster := range uint32(3) {
		seen := map[uint64]string{}
		for name, change := range map[string]func(*State){
			"nothing":      func(*State) {},
			"a space":      func(ks *State) { ks.DBs[3].Space = 77 },
			"next space":   func(ks *State) { ks.nextSpace = 99 },
			"a swap":       func(ks *State) { ks.DBs[0].Space, ks.DBs[1].Space = ks.DBs[1].Space, ks.DBs[0].Space },
			"the members":  func(ks *State) { ks.MetaSum = 5 },
			"other member": func(ks *State) { ks.MetaSum = 6 },
		} {
			ks := freshKeyspace()
			ks.Settings.Version = cluster
			change(&ks)
			hash := ks.Hash(1)
			if same := seen[hash]; same != "" && cluster > 1 {
				t.Errorf("version %d: %s and %s give the same hash", cluster, name, same)
			}
			seen[hash] = name
		}
		if cluster <= 1 && len(seen) != 1 {
			t.Errorf("version %d: %d different hashes", cluster, len(seen))
		}
	}
}

func TestSessionSpace(t *testing.T) {
	ks := freshKeyspace()
	for i := range Databases {
		if ks.DBs[i].Space >= lastSpace+1 {
			t.Error("the space of a database is that of sessions")
		}
	}
	if fmt.Sprint(ks.DBs[SessionDB].Space) != fmt.Sprint(uint32(lastSpace+2)) || ks.Keys() != 0 {
		t.Error("sessions have no space of their own")
	}
}

// TestSettingsOutOfBounds checks that invalid settings are neither set nor decoded.
func TestSettingsOutOfBounds(t *testing.T) {
	limit := DefaultLimit
	limit.Samples = 0
	for name, s := range map[string]Settings{
		"samples":  {Limit: limit},
		"negative": {Packing: datatype.Packing{SetValue: -1}},
		"list":     {Packing: datatype.Packing{ListSize: 1 << 31}},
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

func TestPolicyNames(t *testing.T) {
	for p := range policies {
		if got, ok := ParsePolicy(p.String()); !ok || got != p ||
			p.Volatile() != strings.HasPrefix(p.String(), "volatile") {
			t.Errorf("policy %d is %s", p, p)
		}
	}
	if _, ok := ParsePolicy("lru"); ok {
		t.Error("there is a policy lru")
	}
}

// TestWriteAndRead stores a keyspace in which every meta row differs from its default.
func TestWriteAndRead(t *testing.T) {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	old, want := freshKeyspace(), freshKeyspace()
	want.DBs[3].Count(layout.RowInfo{Exists: true, ExpireAt: 5, Sum: 6, Bytes: 7, FieldsDue: 8}, +1)
	want.Version, want.Ahead = 1<<40, -9
	want.Removed = 12
	want.Traps = want.Traps.With([]Trap{{Hash: 9, DB: 3, ID: 13, Until: 14}, {Hash: 2}})
	s := &want.Settings
	s.Limit = DefaultLimit
	s.Version = 2
	s.UnitMB = 300
	s.Fsync = FsyncEverySec
	s.Following.Record = "source"
	s.Chosen = 5
	s.Approximates = true
	s.LastMessage = 77
	s.Startup = startup.Store([]byte("{}"))
	s.Limits.Set(15, DatabaseLimit{MaxMemory: 1 << 40, HasPolicy: true})
	b := db.NewBatch()
	if err := errors.Join(want.Renew(1), want.Stage(), want.WriteChanges(b, &old), b.Commit(nil)); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(db); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if err := db.Set(metaUnitMB, []byte{1}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(db); err == nil {
		t.Error("a short row was accepted")
	}
}
