package jsonpath

import (
	"bytes"
	"slices"
	"testing"
)

type meter struct{ units int64 }

func (m *meter) AddCost(units int64) { m.units += units }

const store = `{"a":1,"b":{"a":"x\"y","c":[1,2.5,"3",null,true,{"a":[]}]},"d e":[{"n":1,"s":"foo"},{"n":2,"s":"Bar","p":"^B"},{"n":3}]}`

func TestValues(t *testing.T) {
	for _, c := range [][2]string{
		{`$`, store}, {`.`, store}, {`a`, `1`}, {`.b.a`, `"x\"y"`}, {`b["c"][1]`, `2.5`}, {`["a"]`, `1`}, {`$.['a']`, `1`},
		{`$.nothing`, ``}, {`$.a.a`, ``}, {`$[0]`, ``}, {`$..a`, `1 "x\"y" []`}, {`$.b.c[-1].*`, `[]`}, {`$.b.c[9]`, ``},
		{`$.b.c[:2]`, `1 2.5`}, {`$.b.c[-2:]`, `true {"a":[]}`}, {`$.b.c[::2]`, `1 "3" true`}, {`$.b.c[3:1]`, ``},
		{`$.b.c[ 1, 0,1 ]`, `2.5 1 2.5`}, {`$['d e'][*]["s","n"]`, `"foo" 1 "Bar" 2 3`}, {`$..[0]`, `1 {"n":1,"s":"foo"}`},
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
		if got := bytes.Join(slices.Collect(p.Values(&meter{}, []byte(store))), []byte(" ")); string(got) != c[1] {
			t.Errorf("%s has the values %s, want %s", c[0], got, c[1])
		}
	}
}
