package query

import (
	"math"
	"slices"
	"strings"

	"redoubt/internal/numeric/geo"
	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// field returns the field with a name and a type. Otherwise it returns nil, which is an error from dialect 2 on.
func (p *parser) field(name string, want schema.Type) *schema.Field {
	f := p.schema.Field(name)
	offset := len(p.query) - len(p.rest)
	if p.isRevised() {
		offset = p.fieldOffset
	}
	switch {
	case f != nil && f.Type == want:
		return f
	case p.Dialect == 1 && want != schema.Vector:
	case f == nil:
		p.fail(args.Errorf("Unknown field at offset %d near %s", offset, name))
	default:
		p.fail(args.Errorf("Expected a %s field at offset %d near %s", want, offset, name))
	}
	return nil
}

// fieldName takes the name after an @.
func (p *parser) fieldName() string {
	p.fieldOffset = len(p.query) - len(p.rest) - len("@")
	return p.word()
}

// on returns n, or a node that matches nothing if f is nil.
func on(f *schema.Field, n Node) Node {
	if f == nil {
		return &Or{}
	}
	return n
}

// fieldClause parses what follows an @.
func (p *parser) fieldClause() Node {
	name := p.fieldName()
	if n := p.comparison(name); n != nil {
		return n
	}
	names := []string{name}
	for p.take("|") {
		p.countClause()
		p.take("@")
		names = append(names, p.word())
	}
	p.expect(":")
	switch {
	case len(names) == 1 && p.take("{"):
		return p.tags(p.field(name, schema.Tag))
	case len(names) == 1 && p.take("["):
		defer p.expect("]")
		return p.bracket(name)
	}
	return p.textClause(names)
}

// textClause parses a clause about some text fields. They narrow those of INFIELDS or of an enclosing clause.
func (p *parser) textClause(names []string) Node {
	outer, wasInField := p.Fields, p.inField
	defer func() { p.Fields, p.inField = outer, wasInField }()
	fields := []*schema.Field{}
	for _, name := range names {
		f := p.field(name, schema.Text)
		// Redis rejects nested field clauses after dialect 1, but applications written for earlier releases may use
		// them.
		allowed := outer == nil || !p.isRevised() || p.inField && p.Dialect > 1 || slices.Contains(outer, f)
		if f != nil && allowed && !slices.Contains(fields, f) {
			fields = append(fields, f)
		}
	}
	p.Fields, p.inField = fields, true
	if p.Dialect > 1 {
		return p.operand()
	}
	children := appendNode(nil, p.operand())
	for !p.atOtherField() && p.take("|") {
		children = appendNode(children, p.operand())
	}
	return p.combine(children, &Or{children})
}

// atOtherField reports whether an alternative with a field of its own follows, which the current field does not cover.
func (p *parser) atOtherField() bool {
	ahead := p.scanner
	if !p.isRevised() || !ahead.take("|") {
		return false
	}
	for ahead.take("(") || ahead.take("-") || ahead.take("~") {
	}
	return ahead.peek() == '@'
}

// comparison parses the rest of a clause such as @price>=10. It returns nil if no such operator follows.
func (p *parser) comparison(name string) Node {
	p.skipSpace()
	operators := []string{"==", "!=", "<=", ">=", "<", ">"}
	i := slices.IndexFunc(operators, p.cut)
	if i < 0 {
		return nil
	}
	r := &Range{Field: p.field(name, schema.Numeric), Min: Bound{Value: math.Inf(-1)}, Max: Bound{Value: math.Inf(1)}}
	at := p.bound(p.item())
	if at.Exclusive && p.isRevised() {
		p.syntaxError()
	}
	at.Exclusive = len(operators[i]) == 1
	switch operators[i][0] {
	case '<':
		r.Max = at
	case '>':
		r.Min = at
	case '=':
		r.Min = at
		r.Max = at
	default:
		if p.isRevised() {
			return on(r.Field, &Not{&Range{r.Field, at, at}})
		}
		below, above := *r, *r
		below.Max = Bound{at.Value, true}
		above.Min = Bound{at.Value, true}
		return on(r.Field, &Or{[]Node{&below, &above}})
	}
	return on(r.Field, r)
}

func (p *parser) missing() Node {
	p.expect("@")
	name := p.word()
	f := p.schema.Field(name)
	p.expect(")")
	switch {
	case f == nil:
		p.fail(args.Errorf("Unknown field near %s", name))
	case !f.IndexMissing:
		p.fail(args.Errorf("'ismissing' requires defining the field with 'INDEXMISSING': %s", name))
	}
	return &Missing{f}
}

// bracket parses the values after an opening square bracket. Their count distinguishes a range from a circle.
func (p *parser) bracket(name string) Node {
	items := p.bracketItems()
	keyword := ""
	if len(items) > 0 {
		keyword = text.UpperASCII(items[0])
	}
	switch {
	case keyword == "VECTOR_RANGE" && len(items) == 3:
		w := &Within{p.targetOf(name, p.resolve(items[2])), p.number(p.numeric(items[1]))}
		if w.Radius < 0 {
			p.fail(args.Errorf("Error parsing vector similarity query: negative radius (%v) given in a range query",
				w.Radius))
		}
		p.spelling(w).vector = items[2]
		p.yields = append(p.yields, w)
		return w
	case slices.Contains([]string{"WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"}, keyword):
		p.fail(args.Unsupported("GEOSHAPE"))
	case len(items) == 1 && items[0][0] == '(' && p.isRevised():
		p.syntaxError()
	case len(items) == 1 || len(items) == 2:
		f := p.field(name, schema.Numeric)
		return on(f, &Range{f, p.bound(items[0]), p.bound(items[len(items)-1])})
	case len(items) == 4:
		f := p.field(name, schema.Geo)
		longitude, latitude := p.numeric(items[0]), p.numeric(items[1])
		radius, unit := p.numeric(items[2]), p.resolve(items[3])
		c, err := ParseCircle(f, longitude, latitude, radius, unit)
		p.spelling(c).unit = unit
		p.fail(err)
		return on(c.Field, c)
	default:
		p.syntaxError()
	}
	return nil
}

// bracketItems consumes the values between square brackets. It stops once there are more than any clause accepts.
func (p *parser) bracketItems() (items []string) {
	for item := p.item(); item != "" && len(items) <= 4; item = p.item() {
		if item == "(" {
			item += p.item()
		}
		if !p.isRevised() {
			items = append(items, item)
			continue
		}
		if strings.Trim(item, "(+-") == "" {
			item += p.item()
		}
		if low, high, ok := strings.Cut(item, ".."); ok && low != "" && high != "" {
			items = append(items, low, high)
		} else if strings.Trim(item, ".#$^&!?/") != "" { // such marks only separate
			items = append(items, item)
		}
	}
	return items
}

// numeric returns the text of a number, which may be a parameter, with one sign in place of all that precede it.
func (p *parser) numeric(item string) string {
	if !p.isRevised() {
		return p.resolve(item)
	}
	bare := strings.TrimLeft(item, "+-")
	value := p.resolve(bare)
	if _, err := ParseBound(value); err != nil && value != bare {
		p.fail(args.Errorf("Invalid numeric value (%s) for parameter `%s`", value, bare[1:]))
	} else {
		p.fail(err)
	}
	if strings.Count(item[:len(item)-len(bare)], "-")%2 == 0 {
		return value
	}
	if positive, ok := strings.CutPrefix(value, "-"); ok {
		return positive
	}
	return "-" + strings.TrimPrefix(value, "+")
}

// bound parses an end of a range, in which a parameter may follow the parenthesis and the sign.
func (p *parser) bound(item string) Bound {
	if p.isRevised() {
		number := strings.TrimPrefix(item, "(")
		b, err := ParseBound(item[:len(item)-len(number)] + p.numeric(number))
		p.fail(err)
		return b
	}
	at := strings.IndexByte(item, '$')
	if at < 0 {
		at = len(item)
	}
	b, err := ParseBound(strings.Replace(item[:at]+p.resolve(item[at:]), "--", "", 1))
	p.fail(err)
	return b
}

// ParseBound parses an end of a range, which a parenthesis makes exclusive.
func ParseBound(value string) (b Bound, err error) {
	number, exclusive := strings.CutPrefix(value, "(")
	n, ok := args.ParseFloat(number)
	if !ok {
		err = args.Errorf("Syntax error: invalid numeric value (%s)", value)
	}
	return Bound{n, exclusive}, err
}

// ParseCircle parses a centre and a radius.
func ParseCircle(f *schema.Field, longitude, latitude, radius, unit string) (*Circle, error) {
	lon, lonOK := args.ParseFloat(longitude)
	lat, latOK := args.ParseFloat(latitude)
	r, radiusOK := args.ParseFloat(radius)
	metres := geo.Metres[text.UpperASCII(unit)]
	c := &Circle{f, lon, lat, r * metres}
	switch {
	case !lonOK || !latOK || math.Abs(lon) > 180 || math.Abs(lat) > 90:
		return c, args.Error("Invalid GeoFilter lat/lon")
	case !radiusOK || r <= 0:
		return c, args.Error("Invalid GeoFilter radius")
	case metres == 0:
		return c, args.Error("Invalid GeoFilter unit")
	}
	return c, nil
}
