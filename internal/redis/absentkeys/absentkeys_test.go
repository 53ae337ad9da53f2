package absentkeys

import (
	"maps"
	"testing"
)

func watch(t *Table, db int, names ...string) *Watch {
	var keys [][]byte
	for _, name := range names {
		keys = append(keys, []byte(name))
	}
	w := NewWatch(db, keys)
	t.Add(w)
	return w
}

func TestKeyCreated(t *testing.T) {
	var table Table
	w, other := watch(&table, 0, "a", "b"), watch(&table, 1, "a")
	table.Written(maps.All(map[int][]byte{0: []byte("c")}))
	table.Published(7)
	if created, unseen := Check([]*Watch{w, other}); created || unseen != 8 {
		t.Errorf("before the creation: %v, %d", created, unseen)
	}
	table.Written(maps.All(map[int][]byte{0: []byte("a")}))
	later := watch(&table, 0, "a")
	if !w.noticed() || other.noticed() || later.noticed() {
		t.Error("want the key to be created in database 0, and only for the earlier watch")
	}
	if left := w.Remove(func(k Key) bool { return k.Name == "a" }); left != 1 || w.noticed() {
		t.Error("the key is still watched after Remove")
	}
	for _, w := range []*Watch{w, other, later} {
		w.Close()
	}
	if !table.IsEmpty() {
		t.Errorf("after Close: %v", table.waiting)
	}
}

// The read of such a watch still sees the old contents, and nobody has looked for its keys in the new ones.
func TestWatchBeginsDuringSwap(t *testing.T) {
	var table Table
	table.Swapped(1, func(string) bool { return true })
	during, elsewhere := watch(&table, 1, "a"), watch(&table, 2, "a")
	table.Published(1)
	if after := watch(&table, 1, "a"); !during.noticed() || elsewhere.noticed() || after.noticed() {
		t.Errorf("during %v, elsewhere %v, after %v", during.noticed(), elsewhere.noticed(), after.noticed())
	}
}

func TestClosedWatchIsNotAdded(t *testing.T) {
	var table Table
	w := NewWatch(0, [][]byte{[]byte("a")})
	w.Close()
	table.Add(w)
	if !table.IsEmpty() {
		t.Error("the watch would stay for ever")
	}
}
