package jsonpath

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"testing"

	"redoubt/internal/cluster/gate"
)

func match(version uint32, expression, subject string) (bool, error) {
	w := NewWalker(&meter{version: version}, nil)
	quotedSubject, _ := json.Marshal(subject)
	quotedExpression, _ := json.Marshal(expression)
	return w.matches(quotedSubject, quotedExpression), w.err
}

// The wanted results are those of Rust's regex crate, which Redis uses.
func TestPatternsFollowUnicode(t *testing.T) {
	for _, c := range []struct {
		expression, subject string
		want, before        bool
	}{
		{`^\w+$`, "José", true, false},
		{`^\w+$`, "Jose\u0301", true, false},
		{`^\w+$`, "José!", false, false},
		{`^[\w.-]+@\w+$`, "李.é-1@例", true, false},
		{`\W`, "José", false, true},
		{`[^\wé]`, "Ωé", false, true},
		{`^[\Wé]+$`, "é€", true, true},
		{`(?i)^É\w$`, "éß", true, false},
		{`(?i)^[^\W]+$`, "ɤé", true, false},
		{`^\d\D$`, "٣é", true, false},
		{`a\sb`, "a\u00a0b", true, false},
		{`a\sb`, "a\vb", true, false},
		{`\bJos\b`, "José", false, true},
		{`\bJosé\b`, "a José b", true, false},
		{`s\Bé$`, "José", true, false},
		{`(?m)^\w$`, "ab\né\ncd", true, false},
		{`^\\w.$`, `\wé`, true, true},
		{`^[[:alpha:]]+\b`, "José", false, true},
		{`\w`, "\ua7cb", false, false}, // a letter since Unicode 16.0
	} {
		for version, want := range map[uint32]bool{gate.UnicodePatterns: c.want, gate.UnicodePatterns - 1: c.before} {
			if got, err := match(version, c.expression, c.subject); got != want || err != nil {
				t.Errorf("version %d: %s on %q: %v, %v", version, c.expression, c.subject, got, err)
			}
		}
	}
}

func TestPatternsThatRedisReadsOtherwise(t *testing.T) {
	for want, expressions := range map[error][]string{
		errPatternRepeat: {`(a{100}){100}`, `a{1001}`},
		errPatternSyntax: {`(?x) a`, `(?-u:\w)`, `\u0061`, `a++`, `(?<é>a)`, `[a-z&&[^b]]`, `[\w--b]`, `[[a][b]]`,
			`\<a\>`, `\b{start}a`},
		nil: {`(`, `a)`, `[a`, `*`, `a\`, `(?=a)`, `(?<!b)a`, `(a)\1`, `\Z`, `[z-a]`, `[^[]`, `[[:alpha:]]]`, `a&&b`,
			`\\<`, `[\-\-]`},
	} {
		for _, expression := range expressions {
			if _, err := match(gate.UnicodePatterns, expression, "a"); err != want {
				t.Errorf("%s: got %v, want %v", expression, err, want)
			}
			if _, err := match(gate.UnicodePatterns-1, expression, "a"); err != nil {
				t.Errorf("%s before the gate: %v", expression, err)
			}
		}
	}
}

// If a new release of Go fails here, it has moved an old character to another category, and the classes must undo that.
func TestClassesAreFrozen(t *testing.T) {
	if got, want := crc32.ChecksumIEEE(fmt.Append(nil, unicodeClasses())), uint32(0xdfe44c70); got != want {
		t.Errorf("the checksum is %#x, want %#x", got, want)
	}
}
