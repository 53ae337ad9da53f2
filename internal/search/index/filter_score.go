package index

import (
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
	"redoubt/internal/search/text"
)

// A filterScore scores a non-text clause. As in Redis, a tag scores like a term that occurs once, and * like such a
// term with an inverse document frequency of 1. Ranges do too, except that BM25STD ignores them.
type filterScore struct {
	search *Search
	rarity float64     // of a clause without tags
	tags   *query.Tags // or nil

	// These are computed for the first score.
	whole    map[string]float64 // the rarities of the whole tags, by their encodings
	rarities []float64          // the same, in the order of the tags
	patterns []text.Pattern
	others   map[string]float64 // the rarities of other tags that were met; 0: no pattern matches
}

// scored attaches scoring to the matcher of a node that has neither terms nor children.
func (s *Search) scored(node query.Node, m *matcher) *matcher {
	if _, isTerm := node.(*query.Term); isTerm || s.scorer == nil || !s.hasRedisScores {
		return m
	}
	m.filter = &filterScore{search: s}
	switch n := node.(type) {
	case *query.Tags:
		m.filter.tags = n
		if len(n.Any) > 1 || len(n.Any) == 1 && n.Any[0].Shape != text.Whole {
			s.byFilters = true
			// Without text, Redis's BM25STD divides by an average length of 0, and orders nothing.
			s.ranked = s.ranked || s.index.length > 0 || !s.scorer.standard
		}
	case *query.All:
		m.filter.rarity = 1
	case *query.Range, *query.Circle:
		m.filter.rarity = float64(bitIf(!s.scorer.standard, 1))
	}
	s.byFilters = s.byFilters || s.index.length > 0 && (m.filter.tags != nil || m.filter.rarity != 0)
	return m
}

// RankFilters enables ranking by non-text clauses, for callers that return scores. By default, hits whose scores differ
// only by document length, or by tags in an index without text, are treated as unranked so that the search can stop at
// the first matches.
func (s *Search) RankFilters() { s.ranked = s.ranked || s.byFilters }

func (f *filterScore) prepare() {
	if f.whole != nil {
		return
	}
	f.whole, f.others = map[string]float64{}, map[string]float64{}
	var values []string
	for _, p := range f.tags.Any {
		if p.Shape == text.Whole {
			values = append(values, string(encodeWord(p.Text)))
		} else {
			f.patterns = append(f.patterns, p)
		}
	}
	slices.Sort(values)
	for _, value := range slices.Compact(values) {
		if rarity := f.search.tagRarity(f.tags, []byte(value)); rarity != 0 {
			f.search.memory.Add(rarityBytes + int64(len(value)))
			f.whole[value] = rarity
			f.rarities = append(f.rarities, rarity)
		}
	}
}

// rarityBytes estimates the memory used by a rarity's map entry.
const rarityBytes = 64

// tagRarity returns the rarity of an encoded tag, or 0 if no document has it.
func (s *Search) tagRarity(n *query.Tags, value []byte) float64 {
	var c btree.Cursor
	if count := (span{value, after(value)}).seek(s.index.fieldTree(n.Field.Number), &c); count > 0 {
		return s.rarity(count)
	}
	return 0
}

// patternRarity is tagRarity for a tag that matches a pattern, and otherwise 0.
func (f *filterScore) patternRarity(value []byte) float64 {
	const rememberedMax = 4096
	rarity, known := f.others[string(value)]
	if known || len(f.patterns) == 0 {
		return rarity
	}
	s, word := f.search, decodeWord(value)
	for _, p := range f.patterns {
		s.visit(1 + int(p.Work(word)/4))
		if p.Match(word) {
			rarity = s.tagRarity(f.tags, value)
			break
		}
	}
	if len(f.others) < rememberedMax {
		s.memory.Add(rarityBytes + int64(len(value)))
		f.others[string(value)] = rarity
	}
	return rarity
}

// score returns the score of a match. Of the tags that match patterns, only the first one counts.
func (f *filterScore) score(doc uint64) (score float64) {
	s := f.search
	if f.tags == nil && f.rarity == 0 {
		return 0
	}
	length := s.lengthOf(doc)
	if f.tags == nil || len(f.tags.Any) == 1 && f.tags.Any[0].Shape == text.Whole {
		return f.limit(length)
	}
	f.prepare()
	first := 0.0
	for value := range s.record(doc).values(f.tags.Field.Number).all() {
		s.visit(2 + len(value)/16)
		score = s.either(score, s.termScore(f.whole[string(value)], 1, length))
		if first == 0 {
			first = f.patternRarity(value)
		}
	}
	return s.either(score, s.termScore(first, 1, length))
}

// limit returns the highest possible score for a matching document of the given length.
func (f *filterScore) limit(length uint64) (score float64) {
	s := f.search
	if f.tags == nil {
		return s.termScore(f.rarity, 1, length)
	}
	f.prepare()
	s.visit(len(f.rarities))
	for _, rarity := range f.rarities {
		score = s.either(score, s.termScore(rarity, 1, length))
	}
	if len(f.patterns) > 0 {
		score = s.either(score, s.termScore(s.rarity(1), 1, length))
	}
	return score
}
