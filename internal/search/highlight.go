package search

import (
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/excerpt"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// A style says how a property is shown. Either part may be nil.
type style struct {
	tags    *excerpt.Tags
	summary *excerpt.Summary
}

// over returns the style with its missing parts filled in from other.
func (s style) over(other style) style {
	if s.tags == nil {
		s.tags = other.tags
	}
	if s.summary == nil {
		s.summary = other.summary
	}
	return s
}

// highlighter executes HIGHLIGHT and SUMMARIZE. The index has no offsets of words, so it splits the returned texts
// again.
type highlighter struct {
	all     style
	named   map[string]style
	unknown []string                 // the names that the schema lacks
	fields  map[string]*schema.Field // of the properties that RETURN names; nil without RETURN
	terms   []*query.Term
}

// parseStyle parses what follows HIGHLIGHT or SUMMARIZE.
func (c *searchCall) parseStyle(option string, r *args.Reader) {
	if !c.isCurrent() {
		r.Fail(args.Unsupported(option))
	}
	if c.highlighter == nil {
		c.highlighter = &highlighter{named: map[string]style{}}
	}
	var names []string
	if r.Take("FIELDS") {
		names = r.Of(option).List()
	}
	h, s := c.highlighter, style{}
	if option == "HIGHLIGHT" {
		s.tags = &excerpt.Tags{Open: "<b>", Close: "</b>"}
		for r.Take("TAGS") {
			s.tags.Open, s.tags.Close = r.Of(option).Next(), r.Next()
		}
	} else {
		s.summary = parseSummary(r)
	}
	if len(names) == 0 {
		h.all = s.over(h.all)
	}
	for _, name := range names {
		if len(h.named) >= PropertiesMax {
			r.Fail(errProperties)
			return
		}
		if _, seen := h.named[name]; !seen && c.index.Field(name) == nil {
			h.unknown = append(h.unknown, name)
		}
		h.named[name] = s.over(h.named[name])
	}
}

func parseSummary(r *args.Reader) *excerpt.Summary {
	const option = "SUMMARIZE"
	for u := (&excerpt.Summary{Passages: 3, Words: 20, Separator: "... "}); ; {
		switch {
		case r.Take("FRAGS"):
			u.Passages = int(r.Of(option).Int(0, math.MaxInt32))
		case r.Take("LEN"):
			u.Words = int(r.Of(option).Int(0, math.MaxInt32))
		case r.Take("SEPARATOR"):
			u.Separator = r.Of(option).Next()
		default:
			return u
		}
	}
}

// prepare must be called after the call is parsed. The receiver may be nil.
func (h *highlighter) prepare(db index.Database, c *searchCall, q *query.Query) error {
	switch {
	case h == nil:
		return nil
	case c.index.JSON:
		return args.Error("HIGHLIGHT/SUMMARIZE is not supported with JSON indexes")
	case slices.Contains(c.index.Options, "NOOFFSETS"), slices.Contains(c.index.Options, "NOHL"):
		return args.Error("Cannot use HIGHLIGHT/SUMMARIZE because NOOFSETS was specified at index level")
	case c.returned != nil:
		h.fields = map[string]*schema.Field{}
		for _, s := range slices.Backward(c.returned) {
			db.AddCost(c.textFieldCost())
			h.fields[s.as] = c.textField(s.source)
		}
	case len(h.unknown) > 0:
		return args.Errorf("No such property `%s`", h.unknown[0])
	}
	query.Walk(q.Root, func(n query.Node) bool {
		if t, ok := n.(*query.Term); ok {
			h.terms = append(h.terms, t)
		}
		_, negates := n.(*query.Not)
		return !negates
	})
	return nil
}

// textField looks up an indexed text field by its schema name, falling back to its hash field name. It returns nil if
// there is none.
func (q *request) textField(name string) (found *schema.Field) {
	for _, f := range q.index.Fields {
		if f.Type == schema.Text && !f.NoIndex && (f.Name == name || found == nil && f.Identifier == name) {
			found = f
		}
	}
	return found
}

// textFieldCost returns the cost of one call of textField.
func (q *request) textFieldCost() int64 { return int64(len(q.index.Fields)) / 16 }

// styleOf returns the style of a property, and its field if that has text.
func (h *highlighter) styleOf(l *loader, property string) (style, *schema.Field) {
	f := h.fields[property]
	if h.fields == nil {
		l.env.Meter.AddCost(l.textFieldCost())
		f = l.textField(property)
	}
	s, isNamed := h.named[property]
	if !isNamed && f != nil {
		s, isNamed = h.named[f.Name]
	}
	if isNamed || h.fields != nil || len(h.named) == 0 { // without RETURN, any FIELDS restricts both options
		s = s.over(h.all)
	}
	return s, f
}

// matchBytes estimates the memory used by a match and its passage, or by a word's map entry.
const matchBytes = 128

// apply changes the texts of a row, and returns the row. The highlighter may be nil.
func (h *highlighter) apply(l *loader, row aggregate.Row) aggregate.Row {
	if h == nil {
		return row
	}
	charged := int64(0)
	charge := func(bytes int) {
		charged += int64(bytes)
		l.env.Charge(int64(bytes))
		l.env.Meter.AddCost(int64(bytes) / 64)
	}
	for i, p := range row {
		if s, f := h.styleOf(l, p.Name); p.Value.Kind == aggregate.String && s != (style{}) {
			row[i].Value.Text = s.show(l.Version, p.Value.Text, h.matches(l, f, p.Value.Text, charge), charge)
		}
	}
	l.env.Charge(-charged)
	return row
}

func (s style) show(version uint32, value string, matches []excerpt.Match, charge func(bytes int)) string {
	const copies = 4
	var tags excerpt.Tags
	if s.tags != nil {
		tags = *s.tags
	}
	charge(copies * (len(value) + len(matches)*(len(tags.Open)+len(tags.Close))))
	switch {
	case s.summary != nil && len(matches) > 0:
		charge(copies * min(len(matches), s.summary.Passages) * len(s.summary.Separator))
		return s.summary.Of(value, matches, tags)
	case s.tags == nil && version < gate.SearchReplies:
		return s.summary.CutBeginning(value)
	case s.tags == nil:
		return s.summary.Beginning(value)
	}
	return tags.Mark(value, matches)
}

// matches returns the words that the query finds in the text of a field, which may be nil.
func (h *highlighter) matches(l *loader, f *schema.Field, value string, charge func(bytes int)) (all []excerpt.Match) {
	if f == nil || len(h.terms) == 0 {
		return nil
	}
	known, position := map[string]*excerpt.Term{}, 0
	for from, to := 0, 0; from < len(value); from = to + 1 {
		to = from + text.WordEnd(value[from:])
		word := l.index.Lower(text.Unescape(value[from:to]))
		l.env.Meter.AddCost(1 + int64(len(word))/8)
		if word == "" || l.index.IsStopWord(word) {
			continue
		}
		term, ok := known[word]
		if !ok {
			charge(matchBytes + len(word))
			if l.search.FindsWord(h.terms, f, word) {
				term = &excerpt.Term{Rarity: l.index.RarityOf(word)}
			}
			known[word] = term
		}
		position++
		if term != nil {
			charge(matchBytes)
			all = append(all, excerpt.Match{From: from, To: to, Position: position, Term: term})
		}
	}
	return all
}
