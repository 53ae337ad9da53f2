package expiry

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// setOf returns changes that give keys expiry times. stored has the times that the engine has for them.
func setOf(times, stored map[string]int64) *changeset.Set {
	s := changeset.New()
	for key, at := range times {
		c := s.Add(0, layout.KeyHash([]byte(key)), []byte(key), nil, &layout.RowInfo{ExpireAt: stored[key]})
		s.SetRow(c, &datatype.Row{Kind: datatype.String, ExpireAt: at}, 0)
	}
	return s
}

func TestWalkMergesChanges(t *testing.T) {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	stored, batch := map[string]int64{"a": 10, "b": 20, "c": 30, "d": 40}, db.NewBatch()
	if err := errors.Join(setOf(stored, nil).WriteBatch(batch, changeset.Target{}), batch.Commit(nil)); err != nil {
		t.Fatal(err)
	}
	sets := []*changeset.Set{
		setOf(map[string]int64{"a": 0, "e": 35}, stored), setOf(map[string]int64{"b": 50, "d": 40, "e": 5}, stored),
	}
	var cursor layout.ExpiryRow
	for _, test := range []struct {
		until int64
		want  string
	}{{29, ""}, {40, "c30 e35 d40 "}, {math.MaxInt64 - 1, "c30 e35 d40 b50 "}} {
		got := ""
		err := Walk(engine.NewReader(db), sets, 0, &cursor, test.until, func(at int64, key []byte) bool {
			got += fmt.Sprintf("%s%d ", key, at)
			return true
		})
		if err != nil || got != test.want || cursor.At != 30 {
			t.Errorf("until %d: got %q with the cursor at %d, %v; want %q", test.until, got, cursor.At, err, test.want)
		}
	}
}

func TestPublishLowersBounds(t *testing.T) {
	var b Bounds
	var cursors Cursors
	var old, next keyspace.State
	b.times[0].Store(100)
	b.times[1].Store(100)
	cursors[0].At, next.DBs[1].Space = 100, 99
	b.Publish(&cursors, setOf(map[string]int64{"a": 70}, nil), &old, &next)
	if b.Earliest(0) != 70 || b.Cursors()[0].At != 70 || b.Earliest(1) != 0 {
		t.Errorf("the bounds are %d and %d, and the cursor is at %d", b.Earliest(0), b.Earliest(1), b.Cursors()[0].At)
	}
}
