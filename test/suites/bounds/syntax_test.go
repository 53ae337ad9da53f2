package bounds

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// argument is an argument of a command, or a group of them, as COMMAND DOCS describes it.
type argument struct {
	name, kind, token string
	flags             []string
	members           []argument
}

func textOf(r resp.Reply) string { return cmp.Or(r.Text, string(r.Bytes)) }

// field returns the value of a name in a map.
func field(r resp.Reply, name string) resp.Reply {
	for i := 0; i+1 < len(r.Elems); i += 2 {
		if textOf(r.Elems[i]) == name {
			return r.Elems[i+1]
		}
	}
	return resp.Reply{}
}

func syntaxOf(table *command.Table, spec *command.Spec) []argument {
	docs := table.CommandReply([][]byte{[]byte("COMMAND"), []byte("DOCS"), []byte(spec.FullName())})
	return argumentsOf(docs.Elems[1])
}

func argumentsOf(docs resp.Reply) (all []argument) {
	for _, r := range field(docs, "arguments").Elems {
		a := argument{name: textOf(field(r, "name")), kind: textOf(field(r, "type")), token: textOf(field(r, "token")),
			members: argumentsOf(r)}
		for _, flag := range field(r, "flags").Elems {
			a.flags = append(a.flags, textOf(flag))
		}
		all = append(all, a)
	}
	return all
}

// tokensOf returns the words of a syntax that stand for themselves.
func tokensOf(all []argument) (tokens []string) {
	for _, a := range all {
		if a.token != "" {
			tokens = append(tokens, a.token)
		}
		tokens = append(tokens, tokensOf(a.members)...)
	}
	return tokens
}

// wordsByName has the words that are tried for arguments with some names, and wordsByType those for all others.
var (
	wordsByName = map[string]string{
		"numkeys numfields numids":                             "<times>",
		"destination destkey dst newkey storekey storedistkey": "new other",
		"key2":                                   "other",
		"member member1 member2 field element":   "<element> <new> <first>",
		"pivot":                                  "<element> <new>",
		"value":                                  "<text> <long> 1",
		"ifeq-value ifne-value":                  "<text> 1",
		"ifdeq-digest ifdne-digest":              "0123456789abcdef",
		"offset":                                 "0 2 <half> <bit> <far> <farbit>",
		"index":                                  "<index> -1",
		"bit db destination-db index2 frequency": "1",
		"cursor index1 acknowledged":             "0",
		"seconds milliseconds ttl ms duration":   "0 5000",
		"timeout increment decrement maxsize":    "1",
		"weight entriesread":                     "2",
		"slot":                                   "0",
		"encoding":                               "i64",
		"score":                                  "<score> 0.5",
		"longitude latitude":                     "10",
		"radius width height":                    "100000000",
		"id":                                     "<id> <newid> 0 >",
		"last-id lastid entries-added":           "<newid>",
		"max-deleted-id":                         "1",
		"threshold":                              "0 1 <half> <most>",
		"group":                                  "backlog pending new",
		"consumer":                               "reader new",
		"min-idle-time":                          "0 <huge>",
		"serialized-value":                       "<payload> <libraries>",
		"script":                                 "<script>",
		"sha1":                                   "<sha>",
		"function":                               "fn",
		"function-code":                          "<library>",
		"library-name library-name-pattern":      "library",
		"username":                               "user",
		"rule":                                   "~<element>",
		"session":                                "session",
		"sequence":                               "<sequence>",
		"command":                                "UNLINK",
		"arg":                                    "big",
		"subcommand":                             "GETREG TODENSE",
		"path":                                   ". $ $[*] $..* $..*..* $[0].text $..text $[-1].count $[*].list $[?(@.count>0)].flag $[?(@.text=~'0+$')] $[0].new",
		"json":                                   `<object> <quoted> "x" 1`,
		"indent newline space":                   "<text> <long>",
		"error_rate error":                       "0.01 1e-300",
		"capacity":                               "1 <far> 1073741824",
		"iterator":                               "0 1 <far> <behind>",
		"data":                                   "<text> <long>",
		"item":                                   "<element> <new> <long>",
		"type":                                   "string",
	}
	wordsByType = map[string]string{
		"key":       "<key>",
		"integer":   "0 1 <half> <most> <huge> -1 -<most> -<many>",
		"double":    "1.5",
		"unix-time": "1 <future>",
		"pattern":   "* nothing #",
		"string":    "<element>",
	}
	// ranges are tried for the two arguments that have one of rangeNames.
	ranges = [][2]string{
		{"0", "-1"}, {"1", "-2"}, {"-2", "-1"}, {"<half>", "<half>"}, {"-", "+"}, {"+", "-"}, {"-inf", "+inf"},
		{"+inf", "-inf"}, {"(0", "+inf"}, {"(<first>", "+"},
	}
	rangeNames = []string{"start", "stop", "end", "min", "max"}
)

func wordsFor(a *argument) []string {
	if a.name == "cursor" && a.kind == "string" { // of CLUSTERSCAN: the start, and the slot of the key big
		return []string{"0", "0-{big}-0"}
	}
	for names, words := range wordsByName {
		if slices.Contains(strings.Fields(names), a.name) {
			return strings.Fields(words)
		}
	}
	return strings.Fields(wordsByType[a.kind])
}

// sampler makes a random template that a syntax allows.
type sampler struct {
	*rand.Rand
	template
	repeats bool     // what may be repeated is
	options float64  // the probability of what may be missing
	ends    []string // of the range, as far as they are not used yet
}

// templatesOf returns different templates for a command: all, unless it has very many options.
func templatesOf(spec *command.Spec, syntax []argument) (all []template) {
	const patience, most = 100, 400
	random, seen := rand.New(rand.NewPCG(1, 1)), map[string]bool{}
	for misses := 0; misses < patience && len(all) < most; misses++ {
		s := sampler{Rand: random, template: parse(spec.Name), repeats: random.IntN(2) == 0, options: random.Float64(),
			ends: ranges[random.IntN(len(ranges))][:]}
		s.sequence(syntax)
		if text := s.String(); !seen[text] {
			seen[text] = true
			all = append(all, s.template)
			misses = 0
		}
	}
	return all
}

func (s *sampler) sequence(all []argument) {
	for i := range all {
		counted := i > 0 && s.template[len(s.template)-1] == "<times>"
		if !slices.Contains(all[i].flags, "optional") || counted || s.Float64() < s.options {
			s.add(&all[i])
		}
	}
}

func (s *sampler) add(a *argument) {
	repeated, tokenEach := s.repeats && slices.Contains(a.flags, "multiple"), slices.Contains(a.flags, "multiple_token")
	if repeated && tokenEach {
		s.template = append(s.template, "{")
	}
	if a.token != "" {
		s.template = append(s.template, a.token)
	}
	if repeated && !tokenEach {
		s.template = append(s.template, "{")
	}
	switch {
	case a.kind == "pure-token":
	case a.kind == "block":
		s.sequence(a.members)
	case a.kind == "oneof":
		s.add(&a.members[s.IntN(len(a.members))])
	case slices.Contains(rangeNames, a.name):
		s.template, s.ends = append(s.template, s.ends[0]), s.ends[1:]
	default:
		words := wordsFor(a)
		if s.repeats {
			words = slices.DeleteFunc(words, func(word string) bool { return word == "<long>" || word == "<quoted>" })
		}
		s.template = append(s.template, words[s.IntN(len(words))])
	}
	if repeated {
		s.template = append(s.template, "}")
	}
}
