package replication

import "slices"

// Key names a key in a database.
type Key struct {
	DB   int
	Name string
}

// For declares that the caller reports all of the current command's changes to a key that replicas need, and returns e.
// It does nothing if e is nil.
func (e *Encoder) For(key []byte) *Encoder {
	if e != nil && !e.wasLastReported(key) {
		e.reported = append(e.reported, Key{int(e.db), string(key)})
	}
	return e
}

// wasLastReported keeps the lists short: a command usually finishes one key before it turns to the next.
func (e *Encoder) wasLastReported(key []byte) bool {
	n := len(e.reported)
	return n > 0 && e.reported[n-1].DB == int(e.db) && e.reported[n-1].Name == string(key)
}

// NoteRow records that a command in the style ByElements has stored or deleted a key.
func (e *Encoder) NoteRow(key []byte, exists bool) {
	switch {
	case !exists: // earlier reports say nothing about a new value under that name
		e.reported = slices.DeleteFunc(e.reported, func(k Key) bool { return k == Key{int(e.db), string(key)} })
	case !e.wasLastReported(key):
		e.stored = append(e.stored, Key{int(e.db), string(key)})
	}
}

// Unreported returns the keys that were stored without a call of For, since ForgetKeys.
func (e *Encoder) Unreported() []Key {
	e.stored = slices.DeleteFunc(slices.Compact(e.stored), func(k Key) bool { return slices.Contains(e.reported, k) })
	return e.stored
}

// ForgetKeys begins a command in the style ByElements.
func (e *Encoder) ForgetKeys() {
	e.reported = slices.Delete(e.reported, 0, len(e.reported))
	e.stored = slices.Delete(e.stored, 0, len(e.stored))
}
