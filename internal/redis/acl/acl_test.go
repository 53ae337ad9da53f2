package acl

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	read uint32 = 1 << iota
	write
	admin
)

func testBook() *Index {
	b := NewIndex([]string{"read", "write", "admin"}, true)
	first := func(access Access) func(dst []Key, args [][]byte) []Key {
		return func(dst []Key, _ [][]byte) []Key { return append(dst, Key{1, access}) }
	}
	b.Add(&Command{Name: "get", Categories: read, Keys: first(Reads)}, nil)
	b.Add(&Command{Name: "set", Categories: write, Keys: first(Writes)}, nil)
	b.Add(&Command{Name: "getset", Categories: write, Keys: first(Reads | Writes)}, nil)
	b.Add(&Command{Name: "select"}, nil)
	b.Add(&Command{Name: "auth", Free: true}, nil)
	b.Add(&Command{Name: "publish", Channels: Channels{First: true}}, nil)
	b.Add(&Command{Name: "psubscribe", Channels: Channels{All: true, Patterns: true}}, nil)
	config := &Command{Name: "config"}
	b.Add(config, nil)
	b.Add(&Command{Name: "config|get", Categories: admin}, config)
	b.Add(&Command{Name: "config|set", Categories: admin}, config)
	return b
}

func words(line string) (args [][]byte) {
	for word := range strings.FieldsSeq(line) {
		args = append(args, []byte(word))
	}
	return args
}

// command returns the command of a call.
func (b *Index) command(args [][]byte) *Command {
	c := b.find(string(args[0]))
	if c.subs != nil {
		return b.find(string(args[0]) + "|" + string(args[1]))
	}
	return c
}

func TestRulesAndWhatTheyAllow(t *testing.T) {
	index := testBook()
	for _, c := range []struct{ rules, allowed, denied string }{
		{"", "auth x", "get a;set a;select 0;publish c"},
		{"+@all ~* &*", "get a;set a;config set;publish c;psubscribe p*", ""},
		{"+@read ~a*", "get a;get abc", "get b;set a"},
		{"+@all %R~r* %W~w*", "get r1;set w1", "set r1;get w1;getset r1;getset w1"},
		{"+@all %R~x %W~x", "getset x", "getset y"},
		{"+@all %R~x ~y resetkeys %W~x ~y %R~y", "set x;getset y", "get x"},
		{"+@all -config|set ~*", "config get;get a", "config set"},
		{"+config", "config get;config set", "get a"},
		{"+config|get", "config get", "config set"},
		{"+@admin -config", "", "config get;config set"},
		{"+select|0 +select|1", "select 0;select 1", "select 2"},
		{"+select|é +select|\ua7cb", "select É;select \ua7cb", "select \u0264"}, // see package casing
		{"+select|0 -select", "", "select 0"},
		{"+get ~a (+set ~b)", "get a;set b", "get b;set a"},
		{"+get ~a (+set ~b) clearselectors", "get a", "set b"},
		{"+@all &c? &p*", "publish c1;publish p;psubscribe p*", "publish x;psubscribe c1;psubscribe p* q*"},
		{"+@all ~* &* reset", "auth", "get a"},
	} {
		u, err := New(index, "u", 1).With(index, splitRules(c.rules))
		if err != nil {
			t.Fatalf("%q: %v", c.rules, err)
		}
		again, err := Decode(index, "u", 1, u.Encode())
		if err != nil || again.String() != u.String() {
			t.Errorf("%q is stored as %v (%v), want %v", c.rules, again, err, u)
		}
		for _, user := range []*User{u, again} {
			for _, list := range []struct {
				calls string
				want  bool
			}{{c.allowed, true}, {c.denied, false}} {
				for call := range strings.SplitSeq(list.calls, ";") {
					if call == "" {
						continue
					}
					args := words(call)
					d := (&Checker{}).Check(user, index.command(args), 0, args)
					if (d.Reason == NotDenied) != list.want {
						t.Errorf("%q: %q is denied: %q", c.rules, call, d.Reason)
					}
				}
			}
		}
	}
}

// splitRules splits rules at spaces outside parentheses.
func splitRules(rules string) []string {
	merged, err := MergeSelectors(strings.Fields(rules))
	if err != nil {
		panic(err)
	}
	return merged
}

func TestBadRulesChangeNothing(t *testing.T) {
	index := testBook()
	before := NewDefault(index)
	for rule, want := range map[string]error{
		"nonsense": ErrSyntax, "+nosuch": ErrUnknown, "-nosuch": ErrUnknown, "+@nosuch": ErrUnknown,
		"+config|nosuch": ErrUnknown,
		"+config|get|x":  ErrFirstArg, "+get|": ErrSyntax, "~a": ErrAllKeys, "&a": ErrAllChannels,
		"#short": ErrPasswordHash,
		"<none":  ErrNoPassword, "(~a b)": ErrSyntax, "(%X~a)": ErrSyntax, "+select|a b": ErrUnknown,
	} {
		u, err := before.With(index, []string{"off", "resetpass", rule})
		if u != nil || !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", rule, err, want)
		}
		if !before.On() || !before.NoPass() {
			t.Fatalf("%q changed the user", rule)
		}
	}
	var open *ParenthesisError
	if _, err := before.With(index, []string{"(+get", "~a"}); !errors.As(err, &open) {
		t.Errorf("a parenthesis that does not end: %v", err)
	}
}

func TestPasswords(t *testing.T) {
	index := testBook()
	u, err := New(index, "u", 1).With(index, []string{"on", ">one", string(hashRule([]byte(">two")))})
	if err != nil {
		t.Fatal(err)
	}
	for password, want := range map[string]bool{"one": true, "two": true, "": false, "three": false} {
		if u.Accepts(HashPassword([]byte(password))) != want {
			t.Errorf("password %q is accepted: %v", password, !want)
		}
	}
	if strings.Contains(string(u.Encode())+u.String(), "one") {
		t.Error("a password is stored")
	}
	off, err := u.With(index, []string{"off"})
	if err != nil || off.Accepts(HashPassword([]byte("one"))) {
		t.Errorf("a user who is off is let in (%v)", err)
	}
	fewer, err := u.With(index, []string{string(hashRule([]byte("<one")))})
	if err != nil || fewer.Accepts(HashPassword([]byte("one"))) || !u.Accepts(HashPassword([]byte("one"))) {
		t.Errorf("a password that was taken away (%v)", err)
	}
}

func TestChannelsThatAreKept(t *testing.T) {
	index := testBook()
	user := func(rules ...string) *User {
		u, err := New(index, "u", 1).With(index, rules)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	if _, keeps := KeepsChannels(user("&a", "&b"), user("&b", "&a", "&c")); !keeps {
		t.Error("more channels are fewer")
	}
	upcoming, keeps := KeepsChannels(user("&*"), user("&a*"))
	if keeps || !AllowsChannel(upcoming, "abc", false) || AllowsChannel(upcoming, "abc", true) ||
		!AllowsChannel(upcoming, "a*", true) {
		t.Errorf("fewer channels: %q, %v", upcoming, keeps)
	}
}

// TestManyRules: a rule must not search all others. Their memory shows that, and unlike their time is always the same.
func TestManyRules(t *testing.T) {
	index := testBook()
	for sort, rule := range map[string]string{
		"key": "~k%d", "channel": "&c%d", "password": ">p%d", "argument": "+get|a%d",
	} {
		allocs := func(n int) float64 {
			rules := make([]string, n)
			for i := range rules {
				rules[i] = fmt.Sprintf(rule, i)
			}
			return testing.AllocsPerRun(1, func() {
				if _, err := New(index, "u", 1).With(index, rules); err != nil {
					t.Error(err)
				}
			})
		}
		if few, many := allocs(100), allocs(2000); many > 40*few {
			t.Errorf("%s: %v allocations for 100 rules, and %v for 2000", sort, few, many)
		}
	}
}

// TestRulesReplaceOthers has the rules that remain of many.
func TestRulesReplaceOthers(t *testing.T) {
	index := testBook()
	for rules, want := range map[string]string{
		"+get|a +get|b +get|A +get|a":             "-@all +get|b +get|a",
		"+get|a +getset|b -get +get|c":            "-@all +getset|b -get +get|c",
		"+config|get +config|set -config|get":     "-@all +config|set -config|get",
		"+config|get -@admin +config +config|set": "-@all -@admin +config +config|set",
		"+get|a +@read +get|a +@all +get|a":       "+@all +get|a",
	} {
		u, err := New(index, "u", 1).With(index, strings.Fields(rules)[:1])
		if err == nil {
			u, err = u.With(index, strings.Fields(rules)[1:]) // a user that was changed before
		}
		if err != nil {
			t.Fatalf("%s: %v", rules, err)
		}
		if got := u.Selectors()[0].Commands; got != want {
			t.Errorf("%s: %q, want %q", rules, got, want)
		}
	}
}

func TestUsersAreFoundByName(t *testing.T) {
	index := testBook()
	s := NewUsers(index, 7, []*User{New(index, "z", 1), New(index, "a", 2)})
	var names []string
	for _, u := range s.All() {
		names = append(names, u.Name)
	}
	if !slices.Equal(names, []string{"a", "default", "z"}) || s.Find("b") != nil || s.Find("z").Born != 1 ||
		!s.Default().NeedsNoAuth() {
		t.Errorf("users %q", names)
	}
	next := s.Next(8, []*User{New(index, "b", 3), New(index, "z", 4)}, []string{"a"})
	if next.Version != 8 || next.Find("a") != nil || next.Find("b") == nil || next.Find("z").Born != 4 ||
		next.Default() != s.Default() {
		t.Errorf("the next users: %+v", next.All())
	}
	if s.Find("a") == nil || s.Find("b") != nil || s.Find("z").Born != 1 {
		t.Errorf("the users before have changed: %+v", s.All())
	}
}

// Permissions are checked for each call, which must not allocate.
func TestCheckingCostsNoMemory(t *testing.T) {
	index := testBook()
	u, err := New(index, "u", 1).With(index, []string{"+get", "~a*", "~b*"})
	if err != nil {
		t.Fatal(err)
	}
	c, args := &Checker{}, words("get b1")
	command := index.command(args)
	c.Check(u, command, 0, args)
	if n := testing.AllocsPerRun(100, func() { c.Check(u, command, 0, args) }); n != 0 {
		t.Errorf("a check allocates %v times", n)
	}
}

// Passwords must be hashed at any place, even where they are not valid, and nothing else may change.
func TestPasswordsAreHashedWhereverTheyAre(t *testing.T) {
	hash := HashPassword([]byte("pw")).Hex()
	for rules, want := range map[string][]string{
		">pw|on|~x>pw|<pw":    {"#" + hash, "on", "~x>pw", "!" + hash},
		"(>pw)|>pw":           {"(#" + hash + ")", "#" + hash},
		"(+get|>pw|<pw)|>pw":  {"(+get", "#" + hash, "!" + hash + ")", "#" + hash},
		"(+get\t>pw  ~a)":     {"(+get #" + hash + " ~a)"},
		"(+get  ~a)|(|( +x|)": {"(+get  ~a)", "(", "( +x", ")"},
	} {
		var got []string
		for _, rule := range HashPasswords(bytes.Split([]byte(rules), []byte("|"))) {
			got = append(got, string(rule))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q becomes %q, want %q", rules, got, want)
		}
	}
}

func TestConfinedUserHasNoRightsWithoutDatabaseRules(t *testing.T) {
	index, older := testBook(), testBook()
	older.databases = false
	if _, err := NewDefault(older).With(older, []string{"db=1"}); err == nil {
		t.Error("the older index accepts db=1")
	}
	confined, err := NewDefault(index).With(index, []string{"db=1"})
	if err != nil {
		t.Fatal(err)
	}
	for reader, want := range map[*Index]string{index: " ~* &* db=1 +@all", older: "payload resetchannels -@all"} {
		u, err := Decode(reader, DefaultName, 0, confined.Encode())
		if err != nil || !strings.HasSuffix(u.String(), want) {
			t.Errorf("decoded %v, %v; want %s", u, err, want)
		}
	}
}
