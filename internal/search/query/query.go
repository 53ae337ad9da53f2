// Package query parses the query language of FT.SEARCH and FT.AGGREGATE into a tree.
package query

import (
	"iter"

	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// The limits of a query.
const (
	BytesMax   = 1 << 20
	DepthMax   = 128    // of parentheses and operators
	ClausesMax = 10_000 // whole tags and prefixes in a list of tags do not count
)

// Query is a parsed query.
type Query struct {
	Root    Node
	Nearest *Nearest  // selects among the matches of Root, or nil
	Yields  []*Within // the clauses whose distances have a name
}

// A Node is one of the types below. A nil Node matches nothing, and is what remains of stop words.
type Node any

type (
	// All matches every document.
	All struct{}

	// And matches the documents that all its children match.
	And struct {
		Children []Node
		Proximity
	}

	// Proximity restricts the positions of the terms below an And.
	Proximity struct {
		Slop    int // how many other terms may lie between them; AnySlop: any number
		InOrder bool
	}

	// Or matches the documents that any of its children matches. Without children it matches nothing.
	Or struct{ Children []Node }

	// Not matches the documents that its child does not match.
	Not struct{ Child Node }

	// Optional matches every document. Those that its child matches get a higher score.
	Optional struct{ Child Node }

	// Weighted multiplies the score of its child.
	Weighted struct {
		Child  Node
		Weight float64
	}

	// Term matches documents with a term in a text field.
	Term struct {
		text.Pattern
		Stem   string          // also matches the terms with this stem, unless it is empty
		Fields []*schema.Field // nil: all text fields
	}

	// Tags matches documents with any of the tags.
	Tags struct {
		Field *schema.Field
		Any   []text.Pattern
	}

	// Range matches documents with a number between two bounds.
	Range struct {
		Field    *schema.Field
		Min, Max Bound
	}

	// Bound is an end of a Range.
	Bound struct {
		Value     float64
		Exclusive bool
	}

	// Circle matches documents with a position near a centre.
	Circle struct {
		Field                       *schema.Field
		Longitude, Latitude, Metres float64
	}

	// Missing matches the documents that lack a field.
	Missing struct{ Field *schema.Field }

	// Keys matches the documents with these keys.
	Keys struct{ Any []string }

	// Within matches documents with a vector near another one.
	Within struct {
		Target
		Radius float64
	}

	// Nearest selects the K documents whose vectors are closest to another one.
	Nearest struct {
		Target
		K      int64
		Effort int64 // EF_RUNTIME; 0: that of the field
		Exact  bool  // HYBRID_POLICY asks for a test of every match
	}

	// Target is the vector of a query.
	Target struct {
		Field  *schema.Field
		Vector []float64 // prepared for the Space of the field
		As     string    // the name of the distance in the results
	}
)

// AnySlop is the Slop that restricts nothing.
const AnySlop = -1

// Options are the arguments of a call that change the meaning of its query.
type Options struct {
	Version       uint32 // of the cluster
	Dialect       int
	Params        map[string]string
	Stemmer       text.Stemmer    // nil: terms match only as they are
	Synonyms      Thesaurus       // or nil
	KeepStopWords bool            // stop words are terms, which no document has
	Fields        []*schema.Field // of terms that name none; nil: all
	Proximity                     // of an And that has none
}

// A Thesaurus holds the groups of synonyms of an index.
type Thesaurus interface {
	// GroupsOf returns the names of the groups that have a term.
	GroupsOf(term string) []string
	// TermsIn returns the terms of a group.
	TermsIn(group string) iter.Seq[string]
}
