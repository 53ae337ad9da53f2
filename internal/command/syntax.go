package command

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"redoubt/internal/redis/resp"
)

// Spec.Syntax describes the arguments of a command in this notation:
//
//	key               an argument. Its name implies its type: see namesOfTypes
//	start:integer     an argument of another type than its name implies
//	auth=password     an argument that is named auth, and shown as "password"
//	GET               a word that stands for itself, which is named "get"
//	change=CH         the same with another name. "" is the empty word
//	EX seconds        an argument or a group after a word
//	[GET]             what may be missing
//	key...            what may be repeated
//	[GET pattern]...  what may be repeated with its word
//	(YES | NO)        a group of which a call has one
//	(field value)...  a group of which a call has all
//	[unit: M | KM]    a group that is named unit. Others are named after the word before them, or their first argument
//	pattern#1         an argument that Spec.Keys[1] describes. Those of type key have the next one each
//
// The names are those of Redis's COMMAND DOCS, from which clients and tools derive theirs.

// Argument is an argument of a command, or a group of arguments, in the terms of COMMAND DOCS.
type Argument struct {
	Name         string
	shown        string
	Kind         string
	Token        string // the word before it or, of a pureToken, the argument itself
	Optional     bool
	Multiple     bool
	RepeatsToken bool // the word is repeated, too
	keySpec      int  // index in Spec.Keys, or -1
	Members      []Argument
}

// Values of Argument.Kind. All other values are types of plain arguments, which matter only to clients.
const (
	pureToken = "pure-token" // a word that stands for itself
	oneOf     = "oneof"
	block     = "block"
	keyType   = "key"
)

// namesOfTypes lists the argument names that imply a type. Other arguments are strings.
var namesOfTypes = map[string]string{
	"string":    "",
	keyType:     "key key1 key2 newkey source sourcekey src destination destkey dst",
	"pattern":   "pattern",
	"unix-time": "unix-time-seconds unix-time-milliseconds",
	"double":    "longitude latitude radius width height score",
	"integer": "bit bits client-id cluster-bus-port config-epoch count cursor db decrement destination-db end-slot " +
		"entries-added entries-read frequency increment index index1 index2 len limit maxage milliseconds " +
		"min-match-len ms num-matches numfields numids numkeys numlocal numreplicas offset port protover rank " +
		"seconds slot start-slot ttl weight",
}

var typeByName = sync.OnceValue(func() map[string]string {
	all := map[string]string{}
	for kind, names := range namesOfTypes {
		for name := range strings.FieldsSeq(names) {
			all[name] = kind
		}
	}
	return all
})

// errNotation is the error of a Syntax that cannot be parsed.
var errNotation = errors.New("a bracket or a bar of the syntax is in a wrong place")

var syntaxMarks = strings.NewReplacer("[", " [ ", "]", " ] ", "(", " ( ", ")", " ) ", "|", " | ", "...", " ... ")

// withSyntax sets the syntax of a Spec that a helper function has built.
func (s Spec) withSyntax(syntax string) Spec {
	s.Syntax = syntax
	return s
}

// Arguments parses the syntax of the command.
func (s *Spec) Arguments() ([]Argument, error) {
	p := syntaxParser{words: strings.Fields(syntaxMarks.Replace(s.Syntax)), keySpecs: len(s.Keys)}
	all := p.sequence()
	if p.failed || len(p.words) > 0 {
		return nil, errNotation
	}
	return all, nil
}

type syntaxParser struct {
	words    []string // that are left
	keySpecs int
	keySpec  int // that describes the next key
	failed   bool
}

// next returns the next word, or an empty one at the end.
func (p *syntaxParser) next() string {
	if len(p.words) == 0 {
		return ""
	}
	return p.words[0]
}

// take removes the next word if it is this one.
func (p *syntaxParser) take(word string) bool {
	if p.next() != word {
		return false
	}
	p.words = p.words[1:]
	return true
}

// sequence parses arguments up to a bar or the end of the group.
func (p *syntaxParser) sequence() (all []Argument) {
	for !slices.Contains([]string{"", "|", ")", "]", "..."}, p.next()) {
		a := p.argument()
		if a.Name == "" && len(a.Members) > 0 {
			a.Name = a.Members[0].Name
		}
		all = append(all, a)
	}
	return all
}

func (p *syntaxParser) argument() (a Argument) {
	switch {
	case p.take("["):
		a = p.group("]")
		a.Optional = true
	case p.take("("):
		a = p.group(")")
	default:
		a = p.word()
	}
	if p.take("...") {
		a.RepeatsToken = a.Token != "" && !a.Multiple
		a.Multiple = true
	}
	return a
}

// group parses what follows an opening bracket. An unnamed group with a single member collapses to that member.
func (p *syntaxParser) group(end string) Argument {
	g := Argument{Kind: block, keySpec: -1}
	if name, ok := strings.CutSuffix(p.next(), ":"); ok {
		g.Name, p.words = name, p.words[1:]
	}
	g.Members = p.sequence()
	for choices := 2; p.take("|"); choices++ {
		g.Kind = oneOf
		g.Members = append(g.Members, p.sequence()...)
		p.failed = p.failed || len(g.Members) != choices
	}
	p.failed = p.failed || !p.take(end) || len(g.Members) == 0
	if g.Name == "" && len(g.Members) == 1 {
		return g.Members[0]
	}
	return g
}

// word parses a plain argument, or a literal token and its argument, if any.
func (p *syntaxParser) word() Argument {
	word := p.words[0]
	p.words = p.words[1:]
	if !isToken(word) {
		return p.value(word)
	}
	name, token, renamed := strings.Cut(word, "=")
	if !renamed {
		name, token = strings.ToLower(word), word
	}
	token = strings.Trim(token, `"`)
	if next := p.next(); next != "(" && (next == "" || isToken(next)) {
		return Argument{Name: name, shown: name, Kind: pureToken, Token: token, keySpec: -1}
	}
	a := p.argument()
	a.Token = token
	if a.Name == "" {
		a.Name = name
	}
	return a
}

// isToken reports whether a word contains no lower-case letters, ignoring any "name=" prefix.
func isToken(word string) bool {
	word = word[strings.IndexByte(word, '=')+1:]
	return word == strings.ToUpper(word)
}

// value parses the description of an argument that clients fill in.
func (p *syntaxParser) value(word string) Argument {
	word, keySpec, described := strings.Cut(word, "#")
	kind := ""
	if before, after, found := strings.CutLast(word, ":"); found && before != "" {
		if _, ok := namesOfTypes[after]; ok {
			word, kind = before, after
		}
	}
	a := Argument{Name: word, shown: word, Kind: kind, keySpec: -1}
	if name, shown, renamed := strings.Cut(word, "="); renamed {
		a.Name = name
		a.shown = shown
	}
	if kind == "" {
		a.Kind = cmp.Or(typeByName()[a.shown], "string")
	}
	switch {
	case described:
		n, err := strconv.Atoi(keySpec)
		a.keySpec = n
		p.failed = p.failed || err != nil
	case a.Kind == keyType:
		a.keySpec = min(p.keySpec, p.keySpecs-1)
	}
	p.keySpec = max(p.keySpec, a.keySpec+1)
	return a
}

// reply returns the argument's element in the reply of COMMAND DOCS.
func (a Argument) reply() resp.Reply {
	all := [][]resp.Reply{field("name", resp.NewBulkString(a.Name)), field("type", resp.NewBulkString(a.Kind))}
	if a.shown != "" {
		all = append(all, field("display_text", resp.NewBulkString(a.shown)))
	}
	if a.keySpec >= 0 {
		all = append(all, field("key_spec_index", resp.NewInt(int64(a.keySpec))))
	}
	if a.Token != "" || a.Kind == pureToken {
		all = append(all, field("token", resp.NewBulkString(a.Token)))
	}
	var flags []string
	for _, flag := range []struct {
		name string
		set  bool
	}{{"optional", a.Optional}, {"multiple", a.Multiple}, {"multiple_token", a.RepeatsToken}} {
		if flag.set {
			flags = append(flags, flag.name)
		}
	}
	if flags != nil {
		all = append(all, field("flags", simpleSet(flags)))
	}
	if a.Members != nil {
		all = append(all, field("arguments", resp.ArrayFrom(a.Members, Argument.reply)))
	}
	return fields(all...)
}
