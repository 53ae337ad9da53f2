package command

import (
	"testing"
	"unicode"
)

// TestLookupFoldsOnlyLetters flips the bit of the case in each byte of each name, which keeps the name in its bucket.
func TestLookupFoldsOnlyLetters(t *testing.T) {
	table, err := NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range append(table.Internal(), table.All()...) {
		for i, c := range spec.Name {
			name := []byte(spec.Name)
			name[i] ^= 0x20
			if found := table.Lookup(name) == spec; found != unicode.IsLetter(c) {
				t.Errorf("%q finds %s: %v", name, spec.Name, found)
			}
		}
	}
}
