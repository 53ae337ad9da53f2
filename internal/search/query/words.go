package query

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// words parses a term, a pattern, a phrase, or the star that matches everything.
func (p *parser) words() Node {
	if pattern, ok := p.quotedPattern(); ok {
		return p.term(pattern)
	}
	if raw, ok := p.quoted(); ok {
		return p.phrase(raw)
	}
	if pattern, ok := p.wildcard(); ok {
		return p.term(text.Pattern{Shape: text.Wildcard, Text: pattern})
	}
	if p.peek() == '%' {
		return p.fuzzy()
	}
	leading := p.cut("*")
	if leading && !p.atWord() && p.numberEnd() == 0 {
		if p.inField && p.isRevised() {
			p.syntaxError()
		}
		return &All{}
	}
	word, isParam := p.token()
	if shape := shapeOf(leading, p.cut("*")); shape != text.Whole {
		return p.term(text.Pattern{Shape: shape, Text: word})
	}
	run := appendNode(nil, p.plain(word, isParam))
	for p.Dialect == 1 && p.atPlainWord() {
		run = appendNode(run, p.plain(p.token()))
	}
	return p.combine(run, &And{run, p.Proximity})
}

// quotedPattern takes a text in quotes with a star before or after it, if one follows immediately.
func (p *parser) quotedPattern() (_ text.Pattern, ok bool) {
	if p.Dialect == 1 || !p.isRevised() {
		return text.Pattern{}, false
	}
	ahead := p.scanner
	leading := ahead.cut("*")
	raw, ok := ahead.quoted()
	shape := shapeOf(leading, ahead.cut("*"))
	if !ok || shape == text.Whole {
		return text.Pattern{}, false
	}
	p.scanner = ahead
	return text.Pattern{Shape: shape, Text: text.Unescape(raw)}, true
}

var numeral = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?`)

// numberEnd returns the length of the number that follows immediately, or 0. A number is one term even with a sign or
// a point, so -5 is no negation.
func (p *parser) numberEnd() int {
	digits := strings.TrimPrefix(p.rest, "-")
	if !p.isRevised() || digits == "" || digits[0] < '0' || digits[0] > '9' {
		return 0
	}
	const numberBytesMax = 64
	return len(numeral.FindString(p.rest[:min(len(p.rest), numberBytesMax)]))
}

// token takes a word, a number or a parameter, and returns its text without escapes.
func (p *parser) token() (word string, isParam bool) {
	if n := p.numberEnd(); n > text.WordEnd(p.rest) {
		word, p.rest = p.rest[:n], p.rest[n:]
		return word, false
	}
	if p.isRevised() && p.cut("$") {
		return text.Unescape(p.param(p.word())), true
	}
	return p.wordOrParam(), false
}

func (p *parser) atPlainWord() bool {
	p.peek()
	n := max(text.WordEnd(p.rest), p.numberEnd())
	return n > 0 && !p.atWildcard() && (n == len(p.rest) || !strings.Contains("*(", p.rest[n:n+1]))
}

// shapeOf returns the shape of a word with stars before or after it.
func shapeOf(leading, trailing bool) text.Shape {
	switch {
	case leading && trailing:
		return text.Infix
	case leading:
		return text.Suffix
	case trailing:
		return text.Prefix
	}
	return text.Whole
}

func (p *parser) fuzzy() Node {
	const editsMax = 3
	pattern := text.Pattern{Shape: text.Fuzzy}
	for pattern.Edits < editsMax && p.take("%") {
		pattern.Edits++
	}
	p.peek()
	if !p.isRevised() || !p.cut(`""`) && !p.cut(`''`) {
		pattern.Text, _ = p.token()
	}
	for range pattern.Edits {
		p.expect("%")
	}
	t := p.newTerm(pattern)
	if !p.isRevised() || p.Dialect == 1 || p.explains() || utf8.RuneCountInString(t.Text) > t.Edits {
		return t
	}
	return &Or{[]Node{t, p.newTerm(text.Pattern{})}} // no pattern visits the term of empty fields
}

// phrase returns the node for quoted text. Applications use phrases as equality tests, so the clause must not be
// dropped when it contains no terms.
func (p *parser) phrase(raw string) Node {
	if raw == "" {
		p.checkEmpty(p.Fields...)
		return p.unlessStopWord(p.newTerm(text.Pattern{}))
	}
	literal := p.Dialect > 1 && p.isRevised()
	if literal {
		raw = dollarEscaper.Replace(raw)
	}
	var terms []Node
	for word := range p.schema.Terms(p.resolve(raw)) {
		if t := p.newTerm(text.Pattern{Text: word}); literal || p.unlessStopWord(t) != nil {
			terms = append(terms, t)
		}
		if p.err != nil {
			break
		}
	}
	and := &And{terms, Proximity{InOrder: true}}
	p.spelling(and).quoted = true
	switch {
	case literal && p.explains():
		return p.scoped(and)
	case terms == nil && p.isRevised():
		return &Or{}
	}
	return p.combine(terms, and)
}

// dollarEscaper makes each dollar sign a part of a word. The first two pairs pass over existing escapes.
var dollarEscaper = strings.NewReplacer(`\\`, `\\`, `\$`, `\$`, `$`, `\$`)

// newTerm returns the node of a pattern in the current fields.
func (p *parser) newTerm(pattern text.Pattern) *Term {
	p.countClause()
	p.checkPattern(pattern)
	pattern.Text = p.schema.Lower(pattern.Text)
	return &Term{Pattern: pattern, Fields: p.Fields}
}

// term is newTerm for a pattern that may be too short to match anything.
func (p *parser) term(pattern text.Pattern) Node {
	if t := p.newTerm(pattern); !p.isTooShort(t.Pattern) {
		return t
	}
	return &Or{}
}

// affixBytesMin is the length of the shortest prefix, suffix or infix that matches anything, as in Redis.
const affixBytesMin = 2

func (p *parser) isTooShort(pattern text.Pattern) bool {
	isAffix := pattern.Shape != text.Whole && pattern.Shape < text.Wildcard
	return isAffix && len(pattern.Text) < affixBytesMin && p.isRevised() && !p.explains()
}

func (p *parser) unlessStopWord(t *Term) Node {
	if !p.KeepStopWords && p.schema.IsStopWord(t.Text) {
		return nil
	}
	return t
}

// plain returns the node for a word, including its stem and synonyms. It returns nil for a stop word, unless the word
// came from a parameter.
func (p *parser) plain(word string, isParam bool) Node {
	t := p.newTerm(text.Pattern{Text: word})
	switch {
	case !isParam && p.unlessStopWord(t) == nil:
		return nil
	case isParam && word == "":
		p.checkEmpty(p.Fields...)
		return t
	case p.isRevised() && !p.expands(t):
		return t
	}
	if p.Stemmer != nil {
		t.Stem = p.Stemmer.Stem(t.Text)
	}
	return p.withSynonyms(t)
}

func isStemmed(f *schema.Field) bool { return !f.NoStem }

// expands reports whether a word also stands for its stem and its synonyms.
func (p *parser) expands(t *Term) bool {
	_, isNumber := args.ParseFloat(t.Text)
	if isNumber && t.Text != "infinity" && p.Dialect > 1 {
		return false
	}
	return t.Fields == nil || slices.ContainsFunc(t.Fields, isStemmed)
}

// withSynonyms returns the union of a term and the terms that share a group with it. Those match only as they are.
func (p *parser) withSynonyms(t *Term) Node {
	if p.Synonyms == nil {
		return t
	}
	groups := p.Synonyms.GroupsOf(t.Text)
	p.spelling(t).groups = groups
	all := []Node{t}
	seen := map[string]bool{t.Text: true}
	for _, group := range groups {
		for synonym := range p.Synonyms.TermsIn(group) {
			other := p.newTerm(text.Pattern{Text: synonym})
			if p.err != nil {
				return nil
			}
			if !seen[synonym] && !p.explains() {
				seen[synonym] = true
				all = append(all, other)
			}
		}
	}
	return p.combine(all, &Or{all})
}

func (p *parser) checkPattern(pattern text.Pattern) {
	if pattern.Shape >= text.Wildcard && len(pattern.Text) > text.PatternBytesMax {
		p.fail(args.Errorf("ERR a wildcard or fuzzy pattern may have up to %d bytes", text.PatternBytesMax))
	}
}

func (p *parser) checkEmpty(fields ...*schema.Field) {
	if len(fields) > 0 && !slices.ContainsFunc(fields, func(f *schema.Field) bool { return f.IndexEmpty }) {
		p.fail(args.Error("Use `INDEXEMPTY` in field creation in order to index and query for empty strings"))
	}
}
