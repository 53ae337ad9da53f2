package main

import (
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	const input = `go: a warning
{"Action":"build-output","Output":"b.go:1:1: wrong\n"}
{"Action":"output","Package":"a","Test":"TestGood","Output":"    a_test.go:1: noise\n"}
{"Action":"output","Package":"a","Test":"TestBad","Output":"=== RUN   TestBad\n"}
{"Action":"output","Package":"a","Test":"TestBad","Output":"    a_test.go:2: got 1\n"}
{"Action":"output","Package":"a","Test":"TestGood/redis","Output":"    a_test.go:3: needs Redis\n"}
{"Action":"skip","Package":"a","Test":"TestGood/redis"}
{"Action":"pass","Package":"a","Test":"TestGood","Elapsed":1}
{"Action":"fail","Package":"a","Test":"TestBad","Elapsed":2}
{"Action":"output","Package":"a","Test":"TestHangs","Output":"    a_test.go:4: waiting\n"}
{"Action":"output","Package":"a","Test":"TestLast/x","Output":"panic: test timed out\n"}
{"Action":"output","Package":"a","Test":"TestLast/x","Output":"processor seconds: 1.5 0.5\n"}
{"Action":"pass","Package":"a","Test":"TestLast/x"}
{"Action":"output","Package":"a","Output":"FAIL\ta\n"}
{"Action":"fail","Package":"a","Elapsed":9}
{"Action":"skip","Package":"c"}
`
	var out, packages, tests, skips strings.Builder
	r := report{
		out:      &out,
		packages: &packages,
		tests:    &tests,
		skips:    &skips,
	}
	if err := r.read(strings.NewReader(input)); err != nil {
		t.Fatal(err)
	}
	for got, want := range map[*strings.Builder]string{
		&out: "go: a warning\nb.go:1:1: wrong\n--- FAIL: TestBad (a)\n    a_test.go:2: got 1\n" +
			"    a_test.go:4: waiting\npanic: test timed out\nFAIL\ta\n",
		&packages: "   9.0    2.0  a\n",
		&tests:    "   1.0  a TestGood\n   2.0  a TestBad\n",
		&skips:    "needs Redis\tTestGood/redis\n",
	} {
		if got.String() != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
