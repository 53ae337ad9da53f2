// Package excerpt highlights matched words in a text and extracts the passages around them. Passage boundaries match
// Redis's, because applications compare the two.
package excerpt

import (
	"cmp"
	"slices"
	"strings"

	"redoubt/internal/search/text"
)

const (
	gapMax    = 8 // the distance in words up to which two matches are in one passage
	wordBytes = 6 // the context of a passage is measured in words of this size
)

// A Match is a word that a query has found.
type Match struct {
	From, To int // in bytes
	Position int // in words, without stop words
	Term     *Term
}

// A Term holds the data shared by all matches of one word.
type Term struct {
	Rarity int // a passage is rated by the sum over its different terms
}

// Tags enclose each match.
type Tags struct{ Open, Close string }

// Mark returns a text with its matches in tags.
func (t Tags) Mark(s string, matches []Match) string { return t.markFrom(0, s, matches) }

func (t Tags) markFrom(from int, s string, matches []Match) string {
	var b strings.Builder
	for _, m := range matches {
		for _, part := range [...]string{s[from:m.From], t.Open, s[m.From:m.To], t.Close} {
			b.WriteString(part)
		}
		from = m.To
	}
	b.WriteString(s[from:])
	return b.String()
}

// Summary describes how a text is shortened.
type Summary struct {
	Passages  int
	Words     int    // of a passage, besides its matches
	Separator string // follows each passage
}

type passage struct {
	matches  []Match
	from, to int
	rating   int
}

// best returns the best passages in the order of the text.
func (u Summary) best(matches []Match) (all []passage) {
	ratedIn := map[*Term]int{}
	for i, m := range matches {
		if i == 0 || m.Position-matches[i-1].Position > gapMax {
			all = append(all, passage{from: m.From})
		}
		p := &all[len(all)-1]
		p.matches, p.to = matches[i-len(p.matches):i+1], m.To
		if ratedIn[m.Term] != len(all) {
			ratedIn[m.Term] = len(all)
			p.rating += m.Term.Rarity
		}
	}
	slices.SortFunc(all, func(a, b passage) int { return cmp.Or(b.rating-a.rating, a.from-b.from) })
	all = all[:min(len(all), u.Passages)]
	slices.SortFunc(all, func(a, b passage) int { return a.from - b.from })
	return all
}

// Of returns the best passages of a text with their context.
func (u Summary) Of(s string, matches []Match, tags Tags) string {
	var b strings.Builder
	passages, low := u.best(matches), 0
	for i, p := range passages {
		high := len(s)
		if i+1 < len(passages) {
			high = passages[i+1].from + 1
		}
		last := len(p.matches) - 1
		from, to := p.from, p.to
		if spare := u.Words - (p.matches[last].Position - p.matches[0].Position - last); spare > 0 {
			reach := spare / 2 * wordBytes
			from -= len(dropFirstWord(s[max(from-reach, low):from]))
			to = min(to+1, len(s)) // the character that ends the last match always stays
			to += len(dropLastWord(s[to:min(to+reach, high)]))
		}
		b.WriteString(squeeze(tags.markFrom(from, s[:to], p.matches)))
		b.WriteString(u.Separator)
		low = p.to
	}
	return b.String()
}

// Beginning returns the summary of a text without matches. A long text is cut at a separator if possible.
func (u Summary) Beginning(s string) string {
	size := u.beginningBytes(s)
	if size >= len(s) {
		return strings.TrimSuffix(squeeze(s), " ")
	}
	return cmp.Or(u.CutBeginning(s), strings.ToValidUTF8(squeeze(s[:size]), ""))
}

func (u Summary) beginningBytes(s string) int { return min(u.Passages*u.Words+1, len(s)) * wordBytes }

// CutBeginning is the Redis-compatible variant of Beginning. It always ends at a separator, unless the text is a single
// short word.
func (u Summary) CutBeginning(s string) string {
	size := u.beginningBytes(s)
	if size >= len(s) && !strings.ContainsFunc(s, separates) {
		return s
	}
	return strings.TrimSuffix(strings.TrimRightFunc(squeeze(s[:min(size, len(s))]), joins), " ")
}

// joins reports whether r is part of a word, so that context must not be cut there.
func joins(r rune) bool {
	return r > '~' || text.IsWordByte(byte(r)) || r == '\\' || r < ' ' && r != '\t'
}

func separates(r rune) bool { return !joins(r) }

func dropFirstWord(s string) string {
	return strings.TrimLeftFunc(strings.TrimLeftFunc(s, joins), separates)
}

func dropLastWord(s string) string {
	return strings.TrimRightFunc(strings.TrimRightFunc(s, joins), separates)
}

// squeeze replaces each run of white space with a space.
func squeeze(s string) string {
	b := []byte(s)
	for i, c := range b {
		if '\t' <= c && c <= '\r' {
			b[i] = ' '
		}
	}
	return string(slices.CompactFunc(b, func(x, y byte) bool { return x == ' ' && y == ' ' }))
}
