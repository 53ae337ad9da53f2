package jsonpath

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

type meter struct {
	units   int64
	version uint32
}

func (m *meter) AddCost(units int64) { m.units += units }
func (m *meter) Version() uint32     { return m.version }

const store = `{"a":1,"b":{"a":"x\"y","c":[1,2.5,"3",null,true,{"a":[]}]},"d e":[{"n":1,"s":"foo"},{"n":2,"s":"Bar","p":"^B"},{"n":3}]}`

func TestValues(t *testing.T) {
	for _, c := range [][2]string{
		{`$`, store}, {`.`, store}, {`a`, `1`}, {`.b.a`, `"x\"y"`}, {`b["c"][1]`, `2.5`}, {`["a"]`, `1`},
		{`$.['a']`, `1`},
		{`$.nothing`, ``}, {`$.a.a`, ``}, {`$[0]`, ``}, {`$..a`, `1 "x\"y" []`}, {`$.b.c[-1].*`, `[]`},
		{`$.b.c[9]`, ``},
		{`$.b.c[-9]`, ``}, {`$.b.c[-9:1]`, `1`}, {`$.b.c[:-9]`, ``},
		{`$.b.c[:2]`, `1 2.5`}, {`$.b.c[-2:]`, `true {"a":[]}`}, {`$.b.c[::2]`, `1 "3" true`}, {`$.b.c[3:1]`, ``},
		{`$.b.c[ 1, 0,1 ]`, `2.5 1 2.5`}, {`$['d e'][*]["s","n"]`, `"foo" 1 "Bar" 2 3`},
		{`$..[0]`, `1 {"n":1,"s":"foo"}`},
		{`$.b.c[?(@>1)]`, `2.5`}, {`$.b.c[?(@==null||@==true)]`, `null true`}, {`$.a[?(@==1.0)]`, `1`},
		{`$["d e"][?(@.s)].n`, `1 2`}, {`$["d e"][?(@.s!="foo")].n`, `2 3`}, {`$["d e"][?(@.n>$.a&&@.n<=2)].n`, `2`},
		{`$["d e"][?(@.n==1||@.n==2&&@.n==3)].n`, `1`}, {`$["d e"][?((@.n==1||@.n==2)&&@.s<'a')].n`, `2`},
		{`$["d e"][?(@.s=~"(?i)^bar")].n`, `2`}, {`$["d e"][?(@.s=~@.p)].n`, `2`}, {`$["d e"][?(@.s=~"(")].n`, ``},
		{`$[?(@.a=="x\"y")].c[0]`, `1`}, {`$[?(@==$.b)].c[0]`, `1`},
	} {
		p, err := Parse([]byte(c[0]))
		if err != nil {
			t.Errorf("%s: %v", c[0], err)
			continue
		}
		if got := bytes.Join(valuesInStore(p), []byte(" ")); string(got) != c[1] {
			t.Errorf("%s has the values %s, want %s", c[0], got, c[1])
		}
	}
}

func mustParse(t testing.TB, text string) *Path {
	t.Helper()
	p, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%.100s: %v", text, err)
	}
	return p
}

func TestInvalidPaths(t *testing.T) {
	for _, text := range []string{
		``, ` `, `$.`, `$..`, `$...a`, `$[`, `$[]`, `$[1`, `$[1,]`, `$[-]`, `$[1:2:0]`, `$[::-1]`, `$["a`, `$["a\`,
		`$["a",1]`, `$[a]`, `a b`,
		"a\x00", "a\nb", "$.\xff", `$[?(@.a]`, `$[?()]`, `$[?(@==)]`, `$[?(@==nan)]`, `$[?(@==0x1p3)]`, `$[?(@=1)]`,
		`$[?(@&&)]`, `$.a]`,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), "Error occurred on position") {
			t.Errorf("%q: %v", text, err)
		}
	}
	const want = `Error occurred on position 4, "$.a[ <<<<---- x]", expected one of the following: <string>, <number>, '*', ':', '?'`
	if _, err := Parse([]byte("a[x]")); err.Error() != want {
		t.Errorf("got %v", err)
	}
}

func TestStaticPaths(t *testing.T) {
	for text, want := range map[string]bool{
		`$`: true, `a.b[0]["c"]`: true, `$..a`: false, `$.*`: false, `$[0,1]`: false, `$[0:1]`: false,
	} {
		if mustParse(t, text).IsStatic() != want {
			t.Errorf("%s is static: %v", text, !want)
		}
	}
}

func TestLimitsOfPaths(t *testing.T) {
	nested := func(depth int) string { return "$" + strings.Repeat("[?@", depth) + strings.Repeat("]", depth) }
	longest := "$." + strings.Repeat("a", LengthMax-2)
	mustParse(t, nested(nestingMax))
	mustParse(t, longest)
	for text, want := range map[string]error{longest + "a": errLength, nested(nestingMax + 1): errNesting} {
		if _, err := Parse([]byte(text)); err != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// TestLimitsOfWalks has short paths whose work or matches grow exponentially or quadratically.
func TestLimitsOfWalks(t *testing.T) {
	deep := strings.Repeat("[", 100) + `"aaaa"` + strings.Repeat("]", 100)
	wide := "[" + strings.Repeat("1,", 20_000) + "1]"
	long := `"` + strings.Repeat("a", 1<<20) + `"`
	for _, c := range []struct {
		doc, path string
		want      error
	}{
		{deep, "$" + strings.Repeat("..*", 10) + ".a", errWork},
		{deep, "$" + strings.Repeat("[0,0]", 60), errWork},
		{deep, "$" + strings.Repeat("..[?@", 20) + ".a" + strings.Repeat("]", 20), errWork},
		{wide, "$[?($[-1]==2)]", errWork},
		{"[" + strings.Repeat("1,", MatchesMax) + "1]", "$[*]", errMatches},
		{long, `$[?(@=~"[ab]{1000}c")]`, errWork},
		{`"a"`, `$[?(@=~"(abcdef){1000}")]`, errPatternSize},
		{`"a"`, `$[?(@=~"` + strings.Repeat("a", patternLengthMax+1) + `")]`, errPatternSize},
		{`"a"`, `$[?(@=~"(?i)` + strings.Repeat(`[B-\x{1e900}]`, 50) + `")]`, errWork},
		{`"a"`, `$[?(@=~"[\p{Greek}]")]`, errPatternClass},
		{long, `$[?(@=~"^(a+)+$")]`, nil},
		{wide, "$..[?(@>0&&@<2)]", nil},
		{deep, "$..*", nil},
	} {
		var m meter
		matches, err := NewWalker(&m, []byte(c.doc)).Find(mustParse(t, c.path))
		if !errors.Is(err, c.want) || (len(matches) == 0) != (err != nil) ||
			m.units > unitsBase+unitsPerByte*int64(len(c.doc)) {
			t.Errorf("%.60s: %d matches at a cost of %d, error %v, want %v", c.path, len(matches), m.units, err, c.want)
		}
	}
}

// checkAnyPath demands that a text is rejected, or has whole values as its matches, which its other syntax has as well.
func checkAnyPath(t *testing.T, text []byte) (valid bool) {
	p, err := Parse(text)
	if err != nil {
		return false
	}
	values := valuesInStore(p)
	for _, value := range values {
		if !json.Valid(value) {
			t.Fatalf("%q matches %s", text, value)
		}
	}
	if p.IsStatic() && len(values) > 1 {
		t.Fatalf("the static path %q has %d matches", text, len(values))
	}
	if len(p.String()) <= LengthMax {
		other := mustParse(t, p.String())
		if other.Legacy() || !slices.EqualFunc(values, valuesInStore(other), bytes.Equal) {
			t.Fatalf("%q and %q differ", text, other)
		}
	}
	return true
}

func TestRandomTokens(t *testing.T) {
	tokens := strings.Fields(
		`$ . .. .a .b .c .* [ ] [0] [-1] [1:] [?( )] [?(@ @ ( ) , : " ' \ "a" 1 -2.5 null == != < >= =~ && ||`)
	random, valid := rand.New(rand.NewPCG(1, 1)), 0
	for range 100_000 {
		var text []byte
		for range 1 + random.IntN(6) {
			text = append(text, tokens[random.IntN(len(tokens))]...)
		}
		if checkAnyPath(t, text) {
			valid++
		}
	}
	if valid < 5000 {
		t.Errorf("only %d paths were valid", valid)
	}
}

func FuzzPath(f *testing.F) {
	for _, seed := range []string{
		`b.c[-1]`, `$..["a",'n'][1:-1:2]`, `$..[?(@.n>=1.5e0&&(@.s=~"(?i)b.r"||$.a!=null))].*`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) { checkAnyPath(t, text) })
}

// valuesInStore returns the text of each match of a path in the sample document.
func valuesInStore(p *Path) (values [][]byte) {
	matches, _ := NewWalker(&meter{}, []byte(store)).Find(p)
	for _, m := range matches {
		values = append(values, m.Value([]byte(store)))
	}
	return values
}
