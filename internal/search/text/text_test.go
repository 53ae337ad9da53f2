package text

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestTerms(t *testing.T) {
	for text, want := range map[string]string{
		"Hello, World!":        "hello|world",
		"a_b c-d 3.14":         "a_b|c|d|3|14",
		`e\-mail back\\slash\`: `e-mail|back\slash`,
		"line\none\ttab\x00x":  "line|one|tab|x",
		"ÄÖÜ ΣΟΦΊΑ 中文 \xffA":   "äöü|σοφία|中文|\xffa",
	} {
		if got := strings.Join(slices.Collect(Terms(text)), "|"); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// Terms are stored, so replicas would differ if a new release of Go or of the stemmers changed one.
func TestTermsAreFrozen(t *testing.T) {
	sum := sha256.New()
	for r := range rune(unicode.MaxRune) {
		if lower := []rune(Lower(string(r)))[0]; lower != r && utf8.ValidRune(r) {
			fmt.Fprint(sum, r, lower)
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	parts := strings.Fields("a e i o u y b c d g l m n r s t ing ed ies ation ness ment ly en ung heit ement ando ción ä é ı ß " +
		"ов ая ость ими lar ler ssa ban ون ات கள்")
	for _, language := range slices.Sorted(maps.Keys(stemmers)) {
		for range 2000 {
			word := ""
			for range 2 + random.IntN(5) {
				word += parts[random.IntN(len(parts))]
			}
			fmt.Fprintln(sum, StemmerOf(language).Stem(word))
		}
	}
	if got, want := fmt.Sprintf("%.8x", sum.Sum(nil)), "584e3686c544e129"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
	if got := StemmerOf(DefaultLanguage).Stem("running"); got != "run" {
		t.Errorf("the stem of running is %s", got)
	}
}

func randomWord(random *rand.Rand, letters ...string) (word string) {
	for range random.IntN(7) {
		word += letters[random.IntN(len(letters))]
	}
	return word
}

func TestWildcardsAreRegularExpressions(t *testing.T) {
	random, toRegexp := rand.New(rand.NewPCG(1, 1)), strings.NewReplacer(`\*`, `\*`, "*", ".*", "?", ".")
	for range 5000 {
		p := Pattern{Shape: Wildcard, Text: randomWord(random, "a", "b", "é", "*", "?", `\*`)}
		term := randomWord(random, "a", "b", "é", "*")
		want := regexp.MustCompile("^" + toRegexp.Replace(p.Text) + "$").MatchString(term)
		if p.Match(term) != want || want && !strings.HasPrefix(term, p.Start()) {
			t.Fatalf("%q and %q: want %v", p.Text, term, want)
		}
	}
}

func levenshtein(a, b []rune) int {
	switch {
	case len(a) == 0 || len(b) == 0:
		return len(a) + len(b)
	case a[0] == b[0]:
		return levenshtein(a[1:], b[1:])
	}
	return 1 + min(levenshtein(a[1:], b), levenshtein(a, b[1:]), levenshtein(a[1:], b[1:]))
}

func TestFuzzyPatterns(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		p := Pattern{Shape: Fuzzy, Text: randomWord(random, "a", "b", "中"), Edits: 1 + random.IntN(3)}
		term := randomWord(random, "a", "b", "中")
		if want := levenshtein([]rune(p.Text), []rune(term)) <= p.Edits; p.Match(term) != want {
			t.Fatalf("%+v and %q: want %v", p, term, want)
		}
	}
}
