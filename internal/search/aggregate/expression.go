package aggregate

import (
	"math"
	"slices"
	"strings"

	"redoubt/internal/datatype"
	"redoubt/internal/numeric/detmath"
	"redoubt/internal/search/args"
	"redoubt/internal/search/text"
)

// The limits of an expression. A chain of operators is as deep as it is long.
const (
	ExpressionBytesMax = 64 << 10
	nestingMax         = 128
	textBytesMax       = 64 << 20 // of a string that a function builds
)

// An Expression computes a value from a row.
type Expression func(e *Env, row Row) Value

// expressionParser turns the text of an expression into closures, by precedence climbing.
type expressionParser struct {
	text, rest string
	params     map[string]string
	properties []string
	depth      int
	err        error
}

// ParseExpression parses the expression of APPLY or FILTER, and returns the properties that it uses.
func ParseExpression(expression string, params map[string]string) (_ Expression, properties []string, _ error) {
	if len(expression) > ExpressionBytesMax {
		return nil, nil, args.Errorf("ERR an expression may have up to %d bytes", ExpressionBytesMax)
	}
	p := &expressionParser{text: expression, rest: expression, params: params}
	x := p.binary(0)
	p.skipSpace()
	if p.rest != "" {
		p.syntaxError()
	}
	return x, p.properties, p.err
}

func (p *expressionParser) fail(err error) {
	if p.err == nil {
		p.rest = ""
		p.err = err
	}
}

func (p *expressionParser) syntaxError() {
	p.fail(args.Errorf("Syntax error at offset %d near '%s'", len(p.text)-len(p.rest), p.rest))
}

func (p *expressionParser) skipSpace() { p.rest = strings.TrimLeft(p.rest, " \t\r\n") }

func (p *expressionParser) take(token string) (found bool) {
	p.skipSpace()
	p.rest, found = strings.CutPrefix(p.rest, token)
	return found
}

func (p *expressionParser) word() (word string) {
	n := text.WordEnd(p.rest)
	if n == 0 {
		p.syntaxError()
	}
	word, p.rest = p.rest[:n], p.rest[n:]
	return text.Unescape(word)
}

// levels lists the binary operators by increasing precedence. An operator precedes any that is its prefix.
var levels = [][]string{{"||"}, {"&&"}, {"==", "!=", "<=", ">=", "<", ">"}, {"+", "-"}, {"*", "/", "%"}}

func (p *expressionParser) binary(level int) Expression {
	if level == len(levels) {
		return p.unary()
	}
	x := p.binary(level + 1)
	for i := slices.IndexFunc(levels[level], p.take); i >= 0; i = slices.IndexFunc(levels[level], p.take) {
		x = operation(levels[level][i], x, p.binary(level+1))
	}
	return x
}

func (p *expressionParser) unary() Expression {
	defer func() { p.depth-- }()
	p.depth++
	if p.depth > nestingMax {
		p.fail(args.Errorf("ERR an expression may be nested up to %d levels deep", nestingMax))
		return nil
	}
	x := p.primary()
	if p.take("^") {
		return operation("^", x, p.unary())
	}
	return x
}

func constant(v Value) Expression { return func(*Env, Row) Value { return v } }

func (p *expressionParser) primary() Expression {
	if n, ok := p.number(); ok {
		return constant(NewNumber(n))
	}
	switch {
	case p.take("!"):
		x := p.unary()
		return func(e *Env, row Row) Value { return newBool(!x(e, row).isTrue()) }
	case p.take("-"):
		return operation("-", constant(NewNumber(0)), p.unary())
	case p.take("("):
		x := p.binary(0)
		if !p.take(")") {
			p.syntaxError()
		}
		return x
	case p.take("@"):
		return p.property()
	case p.take("$"):
		name := p.word()
		value, ok := p.params[name]
		if !ok {
			p.fail(args.Errorf("No such parameter `%s`", name))
		}
		return constant(NewString(value))
	case p.take(`"`):
		return p.literal('"')
	case p.take("'"):
		return p.literal('\'')
	}
	return p.call(text.Lower(p.word()))
}

// number consumes a number, including its sign.
func (p *expressionParser) number() (float64, bool) {
	p.skipSpace()
	n := 0
	for n < len(p.rest) && (text.IsWordByte(p.rest[n]) || p.rest[n] == '.' ||
		(p.rest[n] == '-' || p.rest[n] == '+') && (n == 0 || p.rest[n-1]|0x20 == 'e')) {
		n++
	}
	value, ok := args.ParseFloat(p.rest[:n])
	if ok {
		p.rest = p.rest[n:]
	}
	return value, ok
}

func (p *expressionParser) literal(quote byte) Expression {
	for n := 0; n < len(p.rest); n++ {
		if p.rest[n] == '\\' {
			n++
		} else if p.rest[n] == quote {
			v := NewString(text.Unescape(p.rest[:n]))
			p.rest = p.rest[n+1:]
			return constant(v)
		}
	}
	p.syntaxError()
	return nil
}

// name takes the name of a property.
func (p *expressionParser) name() string {
	name := p.word()
	p.properties = append(p.properties, name)
	return name
}

func (p *expressionParser) property() Expression {
	name := p.name()
	return func(e *Env, row Row) Value {
		v := e.get(row, name)
		if v.Kind == Missing && !e.allowsMissing {
			e.Fail(args.Errorf(
				"Could not find the value for a parameter name, consider using EXISTS if applicable for %s", name))
		}
		return v
	}
}

// call parses what follows a bare word.
func (p *expressionParser) call(name string) Expression {
	switch {
	case name == "null":
		return constant(null)
	case !p.take("("):
		p.fail(args.Errorf("Unknown symbol '%s'", name))
		return nil
	case name == "exists" && p.take("@"): // the only use of a property that may be missing
		property := p.name()
		if !p.take(")") {
			p.syntaxError()
		}
		return func(e *Env, row Row) Value { return newBool(!e.get(row, property).IsNull()) }
	}
	var arguments []Expression
	for !p.take(")") && p.err == nil {
		if len(arguments) > 0 && !p.take(",") {
			p.syntaxError()
		}
		arguments = append(arguments, p.binary(0))
	}
	x, err := callOf(name, arguments)
	if err != nil {
		p.fail(err)
	}
	return x
}

// operation returns the expression of a binary operator.
func operation(operator string, left, right Expression) Expression {
	switch operator {
	case "||":
		return func(e *Env, row Row) Value { return newBool(left(e, row).isTrue() || right(e, row).isTrue()) }
	case "&&":
		return func(e *Env, row Row) Value { return newBool(left(e, row).isTrue() && right(e, row).isTrue()) }
	}
	if holds := comparisons[operator]; holds != nil {
		return func(e *Env, row Row) Value {
			a := e.keep(e.read(left(e, row)))
			defer e.Charge(-a.Bytes())
			b := e.read(right(e, row))
			if e.allowsMissing && (a.Kind == Missing || b.Kind == Missing) {
				return newBool(false)
			}
			if e.allowsMissing && holds(-1) != holds(1) && (a.Kind == Number || b.Kind == Number) {
				_, aOK := a.toNumber()
				if _, bOK := b.toNumber(); !aOK || !bOK { // do not fall back to comparing strings
					e.Fail(args.Errorf("Invalid numeric value for the operator %s", operator))
				}
			}
			return newBool(holds(compare(a, b)))
		}
	}
	compute := arithmetic[operator]
	return func(e *Env, row Row) Value {
		a, aOK := e.read(left(e, row)).toNumber()
		b, bOK := e.read(right(e, row)).toNumber()
		if !aOK || !bOK {
			e.Fail(args.Errorf("Invalid numeric value for the operator %s", operator))
		}
		if operator == "^" || operator == "%" {
			e.Meter.AddCost(functionCost)
		}
		if b == 0 && operator == "/" && e.ZeroDivisorGivesNaN {
			return NewNumber(math.NaN())
		}
		return NewNumber(compute(a, b))
	}
}

var comparisons = map[string]func(order int) bool{
	"==": func(order int) bool { return order == 0 }, "!=": func(order int) bool { return order != 0 },
	"<": func(order int) bool { return order < 0 }, "<=": func(order int) bool { return order <= 0 },
	">": func(order int) bool { return order > 0 }, ">=": func(order int) bool { return order >= 0 },
}

var arithmetic = map[string]func(a, b float64) float64{
	"+": func(a, b float64) float64 { return a + b },
	"-": func(a, b float64) float64 { return a - b },
	"*": func(a, b float64) float64 { return a * b },
	"/": func(a, b float64) float64 { return a / b },
	"%": math.Mod,
	"^": detmath.Pow,
}

// Admits evaluates the FILTER of an index. A row for which it fails is not admitted.
func (x Expression) Admits(meter datatype.Meter, memory datatype.Counter, row Row) bool {
	e := &Env{Meter: meter, Memory: memory, allowsMissing: true}
	return x(e, row).isTrue() && e.Err() == nil
}
