package jsonpath

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// If a new release of Go fails here, add the letters that it folds to lateLetters. The checksum is that of Unicode 15.0.
func TestLateLettersAreComplete(t *testing.T) {
	var pairs []rune
	for r := range rune(unicode.MaxRune) {
		if folded := unicode.SimpleFold(r); folded != r && !slices.Contains(lateLetters, r) {
			pairs = append(pairs, r, folded)
		}
	}
	if sum := crc32.ChecksumIEEE([]byte(string(pairs))); sum != 0xa9d0862 {
		t.Errorf("the case folding of Unicode %s has the checksum %#x", unicode.Version, sum)
	}
}

// The checksum covers the results of package regexp in Go 1.26, which has the tables of Unicode 15.0.
func TestFoldingIsFrozen(t *testing.T) {
	parts := strings.Fields(`ɤ Ɤ ΰ ƛ \x{a7dc} \633 ά ώ k K ſ é [ [ [^ ] ] ] - - ^ \ \\ \Q \E \W [:alpha:] [:^alpha:] ` +
		`| ( ) (?i) (?-i) (?i: * ? {2} { 2 } . \b \x{10d60}`)
	letters := []rune("ɤꟋΰ\u1fe3ƛ\ua7dcάΆkK\u212aſsÉ-]^\\2\U00010d55\U00010d75\U00010d80")
	random := rand.New(rand.NewPCG(1, 1))
	sum := crc32.NewIEEE()
	for range 30_000 {
		var expression strings.Builder
		expression.WriteString("(?i)^")
		for range 1 + random.IntN(7) {
			expression.WriteString(parts[random.IntN(len(parts))])
		}
		p := NewWalker(&meter{}, nil).compile(expression.String())
		for _, first := range letters {
			subject := string([]rune{first, letters[random.IntN(len(letters))]})
			fmt.Fprint(sum, p.compiled != nil && p.compiled.MatchString(subject))
		}
	}
	if got, want := sum.Sum32(), uint32(0x84b63c54); got != want {
		t.Errorf("the checksum is %#x, want %#x", got, want)
	}
}
