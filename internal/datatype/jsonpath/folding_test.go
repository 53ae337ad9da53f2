package jsonpath

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"testing"
)

// The checksum covers the results and sizes in Go 1.26, which has the tables of Unicode 15.0.
func TestFoldingIsFrozen(t *testing.T) {
	parts := strings.Fields(`ɤ Ɤ ΰ ƛ \x{a7dc} \633 ά ώ k K ſ é [ [ [^ ] ] ] - - ^ \ \\ \Q \E \W [:alpha:] [:^alpha:] ` +
		`| ( ) (?i) (?-i) (?i: * ? {2} { 2 } . \b \x{10d60} [ɤ\x{a7cb}] -[:alpha:] ɤk| \x{a7cb}ſ|`)
	letters := []rune("ɤꟋΰ\u1fe3ƛ\ua7dcάΆkK\u212aſsÉ-]^\\2\U00010d55\U00010d75\U00010d80")
	random := rand.New(rand.NewPCG(1, 1))
	sum := crc32.NewIEEE()
	for range 30_000 {
		var expression strings.Builder
		expression.WriteString([]string{"(?i)^", "(?i)", ""}[random.IntN(3)])
		for range 1 + random.IntN(7) {
			expression.WriteString(parts[random.IntN(len(parts))])
		}
		p := NewWalker(&meter{}, nil).compile(expression.String())
		fmt.Fprint(sum, p.size)
		for _, first := range letters {
			subject := string([]rune{first, letters[random.IntN(len(letters))]})
			fmt.Fprint(sum, p.compiled != nil && p.compiled.MatchString(subject))
		}
	}
	if got, want := sum.Sum32(), uint32(0x11b4c37e); got != want {
		t.Errorf("the checksum is %#x, want %#x", got, want)
	}
}
