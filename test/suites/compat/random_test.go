package compat

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/test/compat"
)

// randomSteps is the length of a random case.
const randomSteps = 250

// grammar has the templates of random calls: see testdata/random/common.txt.
type grammar struct {
	families  []string              // files with templates, in order
	templates map[string][][]string // by family
	words     map[string][][]string // alternatives for a word in angle brackets, each of several words

	wellFormed bool // no call gains or loses a word
}

// readGrammar reads the templates in some folders of testdata.
func readGrammar(t testing.TB, folders ...string) *grammar {
	t.Helper()
	var files []string
	for _, folder := range folders {
		found, err := filepath.Glob("testdata/" + folder + "/*.txt")
		if err != nil || len(found) == 0 {
			t.Fatalf("no templates: %v", err)
		}
		files = append(files, found...)
	}
	g := &grammar{templates: map[string][][]string{}, words: map[string][][]string{}}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		family := strings.TrimSuffix(filepath.Base(file), ".txt")
		for n, line := range strings.Split(string(text), "\n") {
			if line == "" || line[0] == '#' {
				continue
			}
			if err := g.add(family, line); err != nil {
				t.Fatalf("%s:%d: %v", file, n+1, err)
			}
		}
		if len(g.templates[family]) > 0 {
			g.families = append(g.families, family)
		}
	}
	return g
}

func (g *grammar) add(family, line string) error {
	words, err := compat.SplitWords(line)
	if err != nil {
		return err
	}
	if len(words) < 2 || words[1] != "=" || words[0][0] != '<' {
		g.templates[family] = append(g.templates[family], words)
		return nil
	}
	name := words[0]
	if g.words[name] != nil || name == "<key>" {
		return fmt.Errorf("%s is there twice", name)
	}
	choice := []string{}
	for _, word := range words[2:] {
		if word == "|" {
			g.words[name] = append(g.words[name], choice)
			choice = []string{}
			continue
		}
		choice = append(choice, word)
	}
	g.words[name] = append(g.words[name], choice)
	return nil
}

// keysOf returns the keys that most calls of a family use.
func keysOf(family string) []string { return []string{family + "1", family + "2", family + "3"} }

// generator generates calls, mostly of one family.
type generator struct {
	*rand.Rand
	*grammar
	family string
}

func (g *grammar) generator(seed, stream uint64) *generator {
	return &generator{rand.New(rand.NewPCG(seed, stream)), g, g.families[seed%uint64(len(g.families))]}
}

// randomCase returns the case of a seed. All times in it are in the distant past or future, so that no key
// expires while it runs.
func (g *grammar) randomCase(seed uint64) testCase {
	gen := g.generator(seed, 1)
	c := testCase{name: fmt.Sprintf("random: %s %d", gen.family, seed), random: true}
	for range randomSteps {
		words := gen.call()
		if gen.family == packingFamily && isSetInOrder(words) {
			words = append([]string{"@sorted"}, words...)
		}
		c.steps = append(c.steps, newStep(words...))
	}
	var keys []string
	for _, shared := range g.words["<shared>"] {
		keys = append(keys, shared...)
	}
	for _, family := range g.families {
		keys = append(keys, keysOf(family)...)
	}
	for db := range 3 {
		c.steps = append(c.steps, newStep("SELECT", strconv.Itoa(db)), newStep("DBSIZE"),
			newStep("@scan", "COUNT", "3"))
		for _, key := range keys {
			c.steps = append(c.steps, newStep("@value", key), newStep("PEXPIRETIME", key))
		}
	}
	return c
}

// packingFamily changes the limits of encodings, so that small sets may have no order.
const packingFamily = "packing"

// isSetInOrder reports whether a call returns members of sets, which are sorted only in small sets.
func isSetInOrder(words []string) bool {
	return slices.Contains([]string{"SMEMBERS", "SUNION", "SINTER", "SDIFF"}, strings.ToUpper(words[0]))
}

// patternCase returns a case with random keys and patterns, of bytes with a meaning in patterns.
func (g *grammar) patternCase(seed uint64) testCase {
	const keys, patterns = 60, 120
	gen := g.generator(seed, 2)
	c := testCase{name: fmt.Sprintf("patterns: %d", seed)}
	for range keys {
		c.steps = append(c.steps, newStep("SET", gen.text("abc]^-\\*\xf0\x00", 4), "v"))
	}
	for range patterns {
		c.steps = append(c.steps, newStep("KEYS", gen.text("ab*?[]^-\\\xf0\x00*[]", 9)))
	}
	return c
}

// text returns up to bytesMax random bytes of an alphabet.
func (g *generator) text(alphabet string, bytesMax int) string {
	text := make([]byte, g.IntN(bytesMax+1))
	for i := range text {
		text[i] = alphabet[g.IntN(len(alphabet))]
	}
	return string(text)
}

func pick[T any](g *generator, from []T) T { return from[g.IntN(len(from))] }

// call returns a call, mostly of the generator's family.
func (g *generator) call() []string {
	family := g.family
	if g.IntN(4) == 0 {
		family = pick(g, g.others())
	}
	words := g.expand(family, pick(g, g.templates[family]))
	if words[0][0] == '@' || g.wellFormed {
		return words
	}
	switch g.IntN(60) {
	case 0:
		words = append(words, "extra")
	case 1:
		if len(words) > 1 {
			words = words[:len(words)-1]
		}
	}
	return words
}

// others returns the families of the remaining calls. Only cases of packingFamily change limits of encodings,
// and they do not use streams of others.
func (g *generator) others() []string {
	not := packingFamily
	if g.family == packingFamily {
		not = "stream"
	}
	return slices.DeleteFunc(slices.Clone(g.families), func(f string) bool { return f == not })
}

// expand replaces words in angle brackets by random alternatives.
func (g *generator) expand(family string, template []string) []string {
	var words []string
	for _, word := range template {
		switch {
		case word == "<key>" && g.IntN(5) > 0:
			words = append(words, pick(g, keysOf(family)))
		case word == "<key>":
			words = append(words, g.otherKey())
		case g.words[word] != nil:
			words = append(words, g.expand(family, pick(g, g.words[word]))...)
		default:
			words = append(words, word)
		}
	}
	return words
}

// otherKey returns a key that may have any type.
func (g *generator) otherKey() string {
	if g.IntN(2) == 0 {
		return pick(g, g.words["<shared>"])[0]
	}
	return pick(g, keysOf(pick(g, g.families)))
}

// minimise removes steps from a case as long as differ returns true for the rest.
func minimise(c testCase, differ func(testCase) bool) testCase {
	for size := len(c.steps) / 2; size > 0; size /= 2 {
		for from := 0; from+size <= len(c.steps); {
			smaller := c
			smaller.steps = slices.Delete(slices.Clone(c.steps), from, from+size)
			if differ(smaller) {
				c = smaller
			} else {
				from += size
			}
		}
	}
	return c
}
