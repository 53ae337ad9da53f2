package index

import (
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/numeric/detmath"
)

const logarithmCost = 20

// A Scorer ranks the matches of a query. The score of a term is the product of its rarity and its saturated frequency.
type Scorer struct {
	// rarity computes the inverse document frequency from the total and matching document counts. The result is
	// positive.
	rarity func(documents, matches float64) float64
	// saturate computes the saturated term frequency, given the document's length and the average length. The result
	// must be non-decreasing in frequency and non-increasing in length.
	saturate func(frequency, length, average float64) float64
	// finish turns the sum over the terms into the score.
	finish func(sum float64, d docStats) float64

	best        bool    // the best alternative of a union counts alone
	standard    bool    // it is a kind of BM25STD
	bySpread    bool    // finish needs docStats.spread
	byFrequency bool    // finish needs docStats.frequency
	relative    bool    // each score is divided by the highest
	stretch     float64 // each score is divided by it and mapped by tanh, unless it is 0
}

// docStats holds the scoring inputs that do not depend on the query terms.
type docStats struct {
	score             float64 // see record
	length, frequency uint64
	spread            float64 // how far apart the terms are
}

// either combines the scores of two alternatives.
func (s *Search) either(a, b float64) float64 {
	if s.scorer.best {
		return max(a, b)
	}
	return a + b
}

// DefaultScorer is the name of the scorer of Redis 8.
const DefaultScorer = "BM25STD"

// k1 is BM25's term frequency saturation parameter. Redis stores it as a float32.
const k1 = float64(float32(1.2))

// standardScore is the score of a term for BM25STD, rounded as in Redis.
func standardScore(rarity, frequency, length, average float64) float64 {
	const b = 0.75
	return rarity * frequency * (k1 + 1) / (frequency + float64(k1*(1-b+b*length/average)))
}

// roundedRarity is the rarity of BM25STD as Redis computes it, in float32. It stays positive even for a term that all
// of many million documents have.
func roundedRarity(documents, matches float64) float64 {
	const least = 1 + 0x1p-23
	return detmath.Log(float64(max(1+(float32(documents-matches)+0.5)/(float32(matches)+0.5), least)))
}

func binaryRarity(documents, matches float64) float64 { return math.Logb(1 + documents/matches) }

func noRarity(_, _ float64) float64 { return 1 }

func unsaturated(frequency, _, _ float64) float64 { return frequency }

var scorers = map[string]*Scorer{
	DefaultScorer: {
		standard: true,
		rarity: func(documents, matches float64) float64 {
			return detmath.Log(1 + (documents-matches+0.5)/(matches+0.5))
		},
		saturate: func(frequency, length, average float64) float64 {
			return standardScore(1, frequency, length, average)
		},
		finish: func(sum float64, d docStats) float64 { return sum * d.score },
	},
	"BM25": {
		bySpread: true,
		rarity:   binaryRarity,
		saturate: func(frequency, _, average float64) float64 {
			return frequency / (frequency + float64(k1*(0.5+float64(0.5*average))))
		},
		finish: func(sum float64, d docStats) float64 { return sum * d.score / d.spread },
	},
	"TFIDF": {
		bySpread:    true,
		byFrequency: true,
		rarity:      binaryRarity,
		saturate:    unsaturated,
		finish: func(sum float64, d docStats) float64 {
			return sum * d.score / float64(max(d.frequency, 1)) / d.spread
		},
	},
	"TFIDF.DOCNORM": {
		bySpread: true,
		rarity:   binaryRarity,
		saturate: unsaturated,
		finish: func(sum float64, d docStats) float64 {
			return sum * d.score / float64(max(d.length, 1)) / d.spread
		},
	},
	"DISMAX": {
		rarity:   noRarity,
		saturate: unsaturated,
		best:     true,
		finish:   func(sum float64, _ docStats) float64 { return sum },
	},
	"DOCSCORE": {
		rarity:   noRarity,
		saturate: unsaturated,
		finish:   func(_ float64, d docStats) float64 { return d.score },
	},
}

// ScorerOf returns the scorer with a name in upper case at a cluster version, or nil.
func ScorerOf(name string, version uint32) *Scorer {
	const defaultStretch = 4
	if version < gate.SearchLanguage || scorers[name] != nil {
		return scorers[name]
	}
	s := *scorers[DefaultScorer]
	switch name {
	case "BM25STD.NORM":
		s.relative = true
	case "BM25STD.TANH":
		s.stretch = defaultStretch
	default:
		return nil
	}
	return &s
}

// Stretched returns BM25STD.TANH with another factor, unless that is 0. It leaves other scorers as they are.
func (s *Scorer) Stretched(factor uint64) *Scorer {
	if s.stretch == 0 || factor == 0 {
		return s
	}
	stretched := *s
	stretched.stretch = float64(factor)
	return &stretched
}

// scoring is the state of a Search for its scores.
type scoring struct {
	hasRedisScores bool // for filters and unions, and to the last digit
	converted      bool // see Index.isConverted
	byFilters      bool // the scores differ in a way that counts only after RankFilters
	averageLength  float64
	highest        float64            // of all scores, for Scorer.relative; 0: not computed yet
	postings       []*postings        // of the query, up to one more than a window takes
	rarities       map[uint64]float64 // by the number of documents
	lengths        *lengthReader
	outlines       *btree.Cursor
}

func newScoring(x *Index) scoring {
	return scoring{
		hasRedisScores: x.db.Version() >= gate.SearchLanguage,
		converted:      x.isConverted(),
		averageLength:  max(float64(x.length), 1) / float64(x.documents().Count),
	}
}

func (s *Search) lengthOf(doc uint64) uint64 {
	if !s.converted {
		return s.record(doc).length
	}
	if s.lengths == nil {
		s.lengths = &lengthReader{}
	}
	s.visit(1)
	return s.lengths.of(s.index, doc)
}

// scoreOf returns the score of the current match, or 0 if the search has no scorer.
func (s *Search) scoreOf(doc uint64) float64 {
	if s.scorer == nil {
		return 0
	}
	sum := s.root.score(doc)
	d := docStats{score: s.index.Score, length: s.lengthOf(doc)}
	if s.index.ScoreField != nil || s.scorer.byFrequency {
		d.score = s.record(doc).score
		d.frequency = s.record(doc).frequency
	}
	if s.scorer.bySpread {
		d.spread = s.spread(s.root, doc)
	}
	score := s.finish(sum, d)
	if math.IsNaN(score) { // from an infinite weight
		return 0
	}
	return score
}

// finish turns the sum over the terms of a document into its score.
func (s *Search) finish(sum float64, d docStats) float64 {
	score := s.scorer.finish(sum, d)
	switch {
	case s.scorer.relative:
		return score / s.highestScore()
	case s.scorer.stretch != 0:
		s.db.AddCost(logarithmCost)
		return detmath.Tanh(float64(1 / s.scorer.stretch * score))
	}
	return score
}

// highestScore returns the highest BM25STD of all hits, or 1 if none is positive. It takes a search of its own, so that
// the hits need not be kept.
func (s *Search) highestScore() float64 {
	if s.highest != 0 {
		return s.highest
	}
	plain := s.index.Search(s.query, scorers[DefaultScorer])
	plain.RankFilters()
	hits := plain.Hits()
	if plain.CanSkip() {
		best, _ := plain.Best(1, false)
		hits = slices.Values(best)
	}
	for h := range hits {
		s.highest = max(s.highest, h.Score)
	}
	if s.highest == 0 {
		s.highest = 1
	}
	return s.highest
}

// spread returns the Euclidean norm of the position gaps between adjacent matching children, rounded down and at least
// 1. If there are no gaps, Redis uses the number of adjacent pairs.
func (s *Search) spread(m *matcher, doc uint64) float64 {
	var children []*matcher
	switch c := m.clause.(type) {
	case *intersection:
		children = c.children
	case *union:
		for _, child := range c.children {
			if s.hasRedisScores && child.has(doc) {
				children = append(children, child)
			}
		}
	case weighted:
		if s.hasRedisScores {
			return s.spread(c.matcher, doc)
		}
	}
	squares := uint64(0)
	for lists := s.lists(children, doc, end); len(lists) > 1; lists = lists[1:] {
		d := closest(lists[0], lists[1])
		squares += d * d
	}
	if squares == 0 && s.hasRedisScores {
		return float64(max(len(children)-1, 1))
	}
	return max(math.Floor(math.Sqrt(float64(squares))), 1)
}

// rarity returns the inverse document frequency of a term that occurs in count documents.
func (s *Search) rarity(count uint64) float64 {
	if s.rarities == nil {
		s.rarities = map[uint64]float64{}
	}
	if s.rarities[count] == 0 || !s.hasRedisScores {
		s.db.AddCost(logarithmCost)
		rarity, documents := s.scorer.rarity, s.index.documents().Count
		if s.hasRedisScores && s.scorer.standard {
			rarity = roundedRarity
		} else if s.hasRedisScores {
			documents++ // as in Redis, whose table of documents has an unused first place
		}
		s.rarities[count] = rarity(float64(documents), float64(count))
	}
	return s.rarities[count]
}

// termScore returns a term's score in a document of the given length.
func (s *Search) termScore(rarity, frequency float64, length uint64) float64 {
	switch {
	case !s.scorer.standard || !s.hasRedisScores:
		return float64(rarity * s.scorer.saturate(frequency, float64(length), s.averageLength))
	case s.index.length == 0: // without any text, all documents have the average length
		return standardScore(rarity, frequency, 1, 1)
	}
	return standardScore(rarity, frequency, float64(length), s.averageLength)
}
