package compat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/command"
)

// wordsByArgument has the words of the grammar for arguments with some names or types. All other arguments are <any>.
var wordsByArgument = map[string]string{
	"field": "<field>", "numkeys": "1", "numfields": "1", "numids": "1", "count": "<small>",
	"integer": "<int>", "double": "<float>", "unix-time": "<timems>", "pattern": "<pattern>",
}

// deriveMissing adds a template to a family for each command of the state machine that has none yet. The template
// follows the syntax of the command, so a new command joins the test without anybody's help.
func (g *grammar) deriveMissing(t testing.TB, family string, table *command.Table) {
	t.Helper()
	written := map[*command.Spec]bool{}
	for _, templates := range g.templates {
		for _, words := range templates {
			written[table.Find(bytesOf(plain(words)))] = true
		}
	}
	for _, container := range table.All() {
		specs := []*command.Spec{container}
		for i := range container.Sub {
			specs = append(specs, &container.Sub[i])
		}
		for _, spec := range specs {
			if spec.Run == nil || written[spec] {
				continue
			}
			args, err := spec.Arguments()
			if err != nil {
				t.Fatal(err)
			}
			g.templates[family] = append(g.templates[family],
				append(strings.Fields(spec.Name), g.derive(spec, args)...))
		}
	}
}

// derive returns the template of a sequence of arguments.
func (g *grammar) derive(spec *command.Spec, args []command.Argument) (words []string) {
	for _, a := range args {
		own := strings.Fields(a.Token)
		switch a.Kind {
		case "pure-token":
		case "block":
			own = append(own, g.derive(spec, a.Members)...)
		case "oneof":
			var choices [][]string
			for i := range a.Members {
				choices = append(choices, g.derive(spec, a.Members[i:i+1]))
			}
			own = append(own, g.define(choices...))
		case "key":
			keys := keysOf(strings.Replace(string(spec.Category), "sorted-set", "zset", 1))
			own = append(own, g.define(keys[:1], keys[1:2], []string{"<key>"}))
		default:
			own = append(own, cmp.Or(wordsByArgument[a.Name], wordsByArgument[a.Kind], "<any>"))
		}
		if a.Optional {
			own = []string{g.define(nil, own)}
		}
		words = append(words, own...)
	}
	return words
}

// define returns a new word with the given alternatives.
func (g *grammar) define(choices ...[]string) string {
	word := fmt.Sprintf("<derived%d>", len(g.words))
	g.words[word] = choices
	return word
}

// TestDerivedTemplates removes all written templates, and checks that each command gets one that passes its arity.
func TestDerivedTemplates(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	g := readGrammar(t, "random")
	clear(g.templates)
	g.deriveMissing(t, "derived", table)
	gen, calls := g.generator(0, 1), []string{}
	for _, template := range g.templates["derived"] {
		for range 20 {
			words := gen.expand("hash", template)
			if _, bad := table.Resolve(bytesOf(words)); bad.IsError() && words[0] != "ONCE" {
				// Its command is a random word.
				t.Fatalf("%q: %s", words, bad.Text)
			}
			calls = append(calls, strings.Join(words, " "))
		}
	}
	for _, want := range []string{"HINCRBY hash1 ", "ZRANGE zset2 ", "XGROUP CREATE stream1 "} {
		if !slices.ContainsFunc(calls, func(call string) bool { return strings.HasPrefix(call, want) }) {
			t.Errorf("no call begins with %q", want)
		}
	}
}
