package query

import (
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// spelling records how a node was written, for FT.EXPLAIN.
type spelling struct {
	Proximity                 // from attributes alone
	fields    []*schema.Field // that an operator is restricted to; nil: all
	quoted    bool            // of And
	groups    []string        // of synonyms, of Term
	tags      [][]string      // the words of each of Tags.Any
	unit      string          // of Circle
	vector    string          // the parameter of Within or Nearest
	tuning    []string        // their options
}

func (p *parser) explains() bool { return p.spellings != nil }

// spelling returns the spelling of a node. Changes to it are kept only if the query is to be explained.
func (p *parser) spelling(n Node) *spelling {
	if !p.explains() {
		return &p.discarded
	}
	if p.spellings[n] == nil {
		p.spellings[n] = &spelling{Proximity: Proximity{Slop: AnySlop}}
	}
	return p.spellings[n]
}

// scoped notes the current fields for an operator, and returns it.
func (p *parser) scoped(n Node) Node {
	p.spelling(n).fields = p.Fields
	return n
}

func (p *parser) noteTuning(n Node, name, value string) {
	if p.explains() && isTuning(text.UpperASCII(name)) {
		p.spelling(n).tuning = append(p.spelling(n).tuning, ", "+name+" = "+value)
	}
}
