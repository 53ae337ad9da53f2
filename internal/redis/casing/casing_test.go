package casing

import (
	"fmt"
	"hash/crc32"
	"testing"
	"unicode"
)

// The checksum covers the results of package strings in Go 1.26, which has the tables of Unicode 15.0. If a new release
// of Go fails here, add the letters that it has paired up to Late.
func TestCasingIsFrozen(t *testing.T) {
	sum := crc32.NewIEEE()
	for r := range rune(unicode.MaxRune) {
		s := "\xff" + string(r)
		lower, upper := ToLower(s)[3:], ToUpper(s)[3:]
		folded := unicode.SimpleFold(r)
		if !EqualFold("a"+string(r), "A"+string(folded)) {
			folded = r
		}
		if folded != r || lower != s[1:] || upper != s[1:] {
			fmt.Fprint(sum, r, lower, upper, folded)
		}
		if !EqualFold("a"+s, "A"+s) {
			t.Fatalf("%U differs from itself", r)
		}
	}
	if got, want := sum.Sum32(), uint32(0x973dbfe2); got != want {
		t.Errorf("with Unicode %s the checksum is %#x, want %#x", unicode.Version, got, want)
	}
}
