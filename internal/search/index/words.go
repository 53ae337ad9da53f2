package index

import (
	"math/bits"
	"slices"

	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// FindsWord reports whether an occurrence of word in field f matches any of terms.
func (s *Search) FindsWord(terms []*query.Term, f *schema.Field, word string) bool {
	const stemCost, bytesPerStep = 20, 8
	s.db.AddCost(stemCost)
	stem := s.index.Stemmer.Stem(word)
	return slices.ContainsFunc(terms, func(t *query.Term) bool {
		s.visit(1 + (len(t.Fields)+int(t.Work(word)))/bytesPerStep)
		return (t.Fields == nil || slices.Contains(t.Fields, f)) &&
			(t.Match(word) || !f.NoStem && (t.Stem == stem || t.Stem == word))
	})
}

// RarityOf returns log2(1 + N/n), rounded down, where n of the N documents contain word.
func (x *Index) RarityOf(word string) int {
	_, count := newRun(&x.trees[postingsTree], encodeWord(word))
	return bits.Len64(1+x.documents().Count/max(count, 1)) - 1
}

// EachExpansion calls fn with the words that a pattern stands for, and the numbers of their documents.
func (x *Index) EachExpansion(p text.Pattern, fn func(word string, documents uint64)) {
	tree := &x.trees[postingsTree]
	x.eachWord(tree, p, after([]byte(stemMark)), func(term []byte) {
		_, count := newRun(tree, term)
		fn(decodeWord(term), count)
	})
}
