// Package casing maps letters between cases as Unicode 15.0 does, whichever Go release builds it. Replicas must agree
// on the result, so code that applies a log entry uses it instead of package strings, unless the text is ASCII.
//
// Lower case comes from a table. Upper case and folding use package unicode, but skip the letters in Late: later
// versions of Unicode have only paired up letters that used to have no other case.
package casing

import (
	"slices"
	"sort"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Late holds the letters that have gained another case since Unicode 15.0, in ascending order.
var Late = func() (letters []rune) {
	for _, span := range [][2]rune{
		{0x19b, 0x19b}, {0x264, 0x264}, {0x390, 0x390}, {0x3b0, 0x3b0}, {0x1c89, 0x1c8a}, {0x1fd3, 0x1fd3},
		{0x1fe3, 0x1fe3}, {0xa7cb, 0xa7cf}, {0xa7d2, 0xa7d5}, {0xa7da, 0xa7dc}, {0xfb05, 0xfb06}, {0x10d50, 0x10d65},
		{0x10d70, 0x10d85}, {0x16ea0, 0x16eb8}, {0x16ebb, 0x16ed3},
	} {
		for r := span[0]; r <= span[1]; r++ {
			letters = append(letters, r)
		}
	}
	return letters
}()

func isLate(r rune) bool {
	if r < Late[0] {
		return false
	}
	_, found := slices.BinarySearch(Late, r)
	return found
}

// ToLower is like strings.ToLower.
func ToLower(s string) string { return strings.Map(LowerRune, s) }

// ToUpper is like strings.ToUpper.
func ToUpper(s string) string { return strings.Map(upperRune, s) }

// LowerRune is like unicode.ToLower.
func LowerRune(r rune) rune {
	if r < utf8.RuneSelf {
		return unicode.ToLower(r)
	}
	i := sort.Search(len(caseRuns), func(i int) bool { return caseRuns[i].last >= r })
	if i < len(caseRuns) && r >= caseRuns[i].first && (r-caseRuns[i].first)%caseRuns[i].stride == 0 {
		return r + caseRuns[i].delta
	}
	return r
}

func upperRune(r rune) rune {
	if isLate(r) {
		return r
	}
	return unicode.ToUpper(r)
}

// EqualFold is like strings.EqualFold.
func EqualFold(a, b string) bool {
	if !strings.EqualFold(a, b) {
		return false
	}
	keepLate := func(r rune) rune {
		if isLate(r) {
			return r
		}
		return -1
	}
	return !strings.ContainsFunc(a, isLate) || strings.Map(keepLate, a) == strings.Map(keepLate, b)
}
