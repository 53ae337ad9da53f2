package acl

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/redis/casing"
)

//lint:file-ignore ST1005 clients see these texts, which are those of Redis

// Errors of rules, with Redis's texts.
var (
	ErrUnknown = errors.New("Unknown command or category name in ACL")
	ErrSyntax  = errors.New("Syntax error")
	ErrAllKeys = errors.New("Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does " +
		"not have any effect. Try 'resetkeys' to start with an empty list of patterns")
	ErrAllChannels = errors.New("Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and " +
		"does not have any effect. Try 'resetchannels' to start with an empty list of channels")
	ErrNoPassword   = errors.New("The password you are trying to remove from the user does not exist")
	ErrPasswordHash = errors.New(
		"The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")
	ErrFirstArg = errors.New("Allowing first-arg of a subcommand is not supported")
	ErrDatabase = errors.New("The provided database ID is out of range")
)

// RuleError describes which rule is wrong, and why.
type RuleError struct {
	Rule string
	Err  error // one of those above
}

// Error returns Redis's text.
func (e *RuleError) Error() string {
	return fmt.Sprintf("Error in ACL SETUSER modifier '%s': %s", e.Rule, e.Err)
}

func (e *RuleError) Unwrap() error { return e.Err }

// ParenthesisError reports the rule with an opening parenthesis that is never closed.
type ParenthesisError struct{ Rule string }

func (e *ParenthesisError) Error() string {
	return fmt.Sprintf("Unmatched parenthesis in acl selector starting at '%s'.", e.Rule)
}

// HashPasswords replaces the passwords in rules by their hashes, which have the same effect, so that no password gets
// into the log. Passwords inside parentheses are a mistake, and are hashed, too.
func HashPasswords(rules [][]byte) [][]byte {
	hashed := make([][]byte, len(rules))
	inside := false
	for i, rule := range rules {
		if !inside && !bytes.HasPrefix(rule, []byte("(")) {
			hashed[i] = hashRule(rule)
			continue
		}
		hashed[i] = hashInside(rule)
		inside = !bytes.HasSuffix(rule, []byte(")"))
	}
	return hashed
}

// hashInside hashes the passwords in a part of a selector.
func hashInside(rule []byte) []byte {
	words := bytes.FieldsFunc(rule, func(r rune) bool { return r < 0x80 && isSpace(byte(r)) })
	found := false
	for i, word := range words {
		bare := bytes.TrimLeft(word, "(")
		if len(bare) == 0 || bare[0] != '>' && bare[0] != '<' {
			continue
		}
		password := bytes.TrimRight(bare, ")")
		words[i] = slices.Concat(word[:len(word)-len(bare)], hashRule(password), bare[len(password):])
		found = true
	}
	if !found {
		return rule
	}
	return bytes.Join(words, []byte(" "))
}

func hashRule(rule []byte) []byte {
	if len(rule) == 0 || rule[0] != '>' && rule[0] != '<' {
		return rule
	}
	sign := byte('#')
	if rule[0] == '<' {
		sign = '!'
	}
	return append([]byte{sign}, HashPassword(rule[1:]).Hex()...)
}

// MergeSelectors joins the arguments between an opening and a closing parenthesis to one rule.
func MergeSelectors(rules []string) ([]string, error) {
	var merged []string
	var open string
	start := -1
	for i, rule := range rules {
		ends := strings.HasSuffix(rule, ")")
		switch {
		case start < 0 && strings.HasPrefix(rule, "(") && !ends:
			open, start = rule, i
		case start < 0:
			merged = append(merged, rule)
		default:
			open += " " + cString(rule)
			if ends {
				merged = append(merged, open)
				start = -1
			}
		}
	}
	if start >= 0 {
		return nil, &ParenthesisError{cString(rules[start])}
	}
	return merged, nil
}

// With returns a copy of the user to which the rules are applied, or an error of this package.
func (u *User) With(index *Index, rules []string) (*User, error) {
	merged, err := MergeSelectors(rules)
	if err != nil {
		return nil, err
	}
	changed := u.clone()
	for _, rule := range merged {
		if err := changed.apply(index, rule); err != nil {
			return nil, &RuleError{cString(rule), err}
		}
	}
	return changed, nil
}

// Check applies the valid rules to a copy of u, and returns an error for each invalid one.
func (u *User) Check(index *Index, merged []string) (changed *User, problems []*RuleError) {
	changed = u.clone()
	for _, rule := range merged {
		if err := changed.apply(index, rule); err != nil {
			problems = append(problems, &RuleError{cString(rule), err})
		}
	}
	return changed, problems
}

// cString returns a rule up to its first NUL byte. Redis ignores the rest.
func cString(rule string) string {
	text, _, _ := strings.Cut(rule, "\x00")
	return text
}

// apply applies one rule.
func (u *User) apply(index *Index, rule string) error {
	if rule == "" {
		return nil
	}
	word := strings.ToLower(cString(rule))
	switch {
	case word == "on", word == "off":
		u.on = word == "on"
	case word == "skip-sanitize-payload", word == "sanitize-payload":
		u.unsanitized = word == "skip-sanitize-payload"
	case word == "nopass", word == "resetpass":
		u.noPass = word == "nopass"
		u.passwords = nil
		u.known = nil
	case strings.IndexByte("><#!", rule[0]) >= 0:
		return u.changePassword(rule)
	case rule[0] == '(' && rule[len(rule)-1] == ')':
		return u.addSelector(index, rule[1:len(rule)-1])
	case word == "clearselectors":
		u.selectors = u.selectors[:1]
	case word == "reset":
		*u = *New(index, u.Name, u.Born)
	default:
		return u.selectors[0].apply(index, rule)
	}
	return nil
}

func (u *User) changePassword(rule string) error {
	hash := rule[1:]
	switch {
	case rule[0] == '>' || rule[0] == '<':
		hash = HashPassword([]byte(hash)).Hex()
	case len(hash) != 2*len(PasswordHash{}) || strings.Trim(hash, "0123456789abcdef") != "":
		return ErrPasswordHash
	}
	if u.known == nil {
		u.known = make(map[string]bool, len(u.passwords)+1)
		for _, p := range u.passwords {
			u.known[p] = true
		}
	}
	if rule[0] == '<' || rule[0] == '!' {
		if !u.known[hash] {
			return ErrNoPassword
		}
		at := slices.Index(u.passwords, hash)
		u.passwords = slices.Delete(u.passwords, at, at+1)
		delete(u.known, hash)
		return nil
	}
	if !u.known[hash] {
		u.passwords = append(u.passwords, hash)
		u.known[hash] = true
	}
	u.noPass = false
	return nil
}

func (u *User) addSelector(index *Index, rules string) error {
	s := newSelector(index)
	words, ok := splitWords(rules)
	if !ok {
		return ErrSyntax
	}
	for _, rule := range words {
		if err := s.apply(index, rule); err != nil {
			return err
		}
	}
	u.selectors = append(u.selectors, s)
	return nil
}

// splitWords splits the rules inside parentheses at spaces. Quotes have no meaning: a pattern cannot contain spaces.
func splitWords(text string) (words []string, ok bool) {
	if strings.IndexByte(text, 0) >= 0 {
		return nil, false
	}
	return strings.FieldsFunc(text, func(r rune) bool { return r < 0x80 && isSpace(byte(r)) }), true
}

func isSpace(c byte) bool { return c == ' ' || '\t' <= c && c <= '\r' }

// hasSpaces reports whether s contains white space or NUL bytes, which names and patterns must not have.
func hasSpaces(s string) bool {
	for i := range len(s) {
		if isSpace(s[i]) || s[i] == 0 {
			return true
		}
	}
	return false
}

// ValidName reports whether a user may have this name.
func ValidName(name string) bool { return !hasSpaces(name) }

// apply applies one rule.
func (s *selector) apply(index *Index, rule string) error {
	if rule == "" {
		return ErrSyntax
	}
	word := strings.ToLower(cString(rule))
	switch {
	case word == "allkeys", word == "~*", word == "resetkeys":
		s.allKeys = word != "resetkeys"
		s.patterns = nil
	case word == "allchannels", word == "&*", word == "resetchannels":
		s.allChannels = word != "resetchannels"
		s.channels = nil
	case word == "allcommands", word == "+@all", word == "nocommands", word == "-@all":
		s.setAll(word == "allcommands" || word == "+@all")
	case index.databases && isDatabaseRule(word):
		return s.setDatabases(word)
	case rule[0] == '~', rule[0] == '%':
		return s.addPattern(rule)
	case rule[0] == '&':
		return s.addChannel(rule[1:])
	case strings.HasPrefix(word, "+@"), strings.HasPrefix(word, "-@"):
		return s.setCategory(index, word)
	case rule[0] == '+':
		return s.allow(index, cString(rule)[1:])
	case rule[0] == '-':
		c := index.find(word[1:])
		if c == nil {
			return ErrUnknown
		}
		s.set(c, false)
		s.note(c.Name, false)
	default:
		return ErrSyntax
	}
	return nil
}

// setAll allows all commands, including those of later builds, or none.
func (s *selector) setAll(allowed bool) {
	s.allCommands = allowed
	s.future = allowed
	s.rules = nil
	s.noted = nil
	s.firstArgs = nil
	word := uint64(0)
	if allowed {
		word = ^word
	}
	for i := range s.bits {
		s.bits[i] = word
	}
}

func (s *selector) addPattern(rule string) error {
	if s.allKeys {
		return ErrAllKeys
	}
	access, pattern := both, rule[1:]
	if rule[0] == '%' {
		var ok bool
		access, pattern, ok = splitAccess(pattern)
		if !ok {
			return ErrSyntax
		}
	}
	if hasSpaces(pattern) {
		return ErrSyntax
	}
	at := s.patternPlaces.of(pattern, len(s.patterns), func(i int) []byte { return s.patterns[i].pattern })
	if at < len(s.patterns) {
		s.patterns[at].access |= access
		return nil
	}
	s.patterns = append(s.patterns, keyPattern{access, []byte(pattern)})
	return nil
}

// stringIndex maps each string of an append-only list to its index. It avoids linear searches, since a user may have
// thousands of patterns.
type stringIndex map[string]int

// of returns the index of a string in a list of the given length. For a new string that is the end of the list, where
// the caller appends it.
func (p *stringIndex) of(wanted string, length int, text func(i int) []byte) int {
	if len(*p) != length || length == 0 {
		*p = make(stringIndex, length+1)
		for i := range length {
			(*p)[string(text(i))] = i
		}
	}
	at, found := (*p)[wanted]
	if !found {
		at = length
		(*p)[wanted] = at
	}
	return at
}

// splitAccess splits "RW~pattern". As in Redis, the letters may stand alone.
func splitAccess(text string) (access Access, pattern string, ok bool) {
	for i := range len(text) {
		switch c := text[i] | 0x20; {
		case c == 'r' && access&Reads == 0:
			access |= Reads
		case c == 'w' && access&Writes == 0:
			access |= Writes
		case text[i] == '~' && access != 0:
			return access, text[i+1:], true
		default:
			return 0, "", false
		}
	}
	return access, "", access != 0
}

func (s *selector) addChannel(pattern string) error {
	switch {
	case s.allChannels:
		return ErrAllChannels
	case hasSpaces(pattern):
		return ErrSyntax
	case s.channelPlaces.of(pattern, len(s.channels), func(i int) []byte { return s.channels[i] }) == len(s.channels):
		s.channels = append(s.channels, []byte(pattern))
	}
	return nil
}

func contains(list [][]byte, pattern []byte) bool {
	return slices.ContainsFunc(list, func(known []byte) bool { return bytes.Equal(known, pattern) })
}

func (s *selector) setCategory(index *Index, rule string) error {
	category := index.Category(rule[2:])
	if category == 0 {
		return ErrUnknown
	}
	s.note(rule[1:], rule[0] == '+')
	for _, c := range index.commands {
		if c.Categories&category != 0 {
			s.set(c, rule[0] == '+')
		}
	}
	return nil
}

// allow applies "+command", "+command|subcommand" and "+command|first-argument".
func (s *selector) allow(index *Index, name string) error {
	if hasSpaces(name) {
		return ErrUnknown // ACL LIST would show it as two rules
	}
	at := strings.LastIndexByte(name, '|')
	if at < 0 {
		c := index.find(name)
		if c == nil {
			return ErrUnknown
		}
		s.set(c, true)
		s.note(c.Name, true)
		return nil
	}
	c := index.find(name[:at])
	switch {
	case c == nil:
		return ErrUnknown
	case c.parent != nil:
		return ErrFirstArg
	case at == len(name)-1:
		return ErrSyntax
	case c.subs == nil:
		s.allowFirstArg(c.id, name)
	default:
		sub := index.find(name)
		if sub == nil {
			return ErrUnknown
		}
		s.set(sub, true)
	}
	s.note(name, true)
	return nil
}

// allowFirstArg applies "command|first-argument". Only an argument that a rule has named before can be known.
func (s *selector) allowFirstArg(id int, name string) {
	_, arg, _ := strings.Cut(name, "|")
	if s.isNoted(casing.ToLower(name)) &&
		slices.ContainsFunc(s.firstArgs[id], func(known string) bool { return casing.EqualFold(known, arg) }) {
		return
	}
	if s.firstArgs == nil {
		s.firstArgs = map[int][]string{}
	}
	s.firstArgs[id] = append(s.firstArgs[id], arg)
}

// set allows or forbids a command and its subcommands.
func (s *selector) set(c *Command, allowed bool) {
	delete(s.firstArgs, c.id)
	s.setBit(c.id, allowed)
	for _, sub := range c.subs {
		s.setBit(sub.id, allowed)
	}
}

func (s *selector) setBit(id int, allowed bool) {
	if allowed {
		s.bits[id/64] |= 1 << (id % 64)
		return
	}
	s.bits[id/64] &^= 1 << (id % 64)
	s.allCommands = false
}

// note adds the rule for a command or a category, and removes the rules that it overrides.
func (s *selector) note(name string, allowed bool) {
	name = casing.ToLower(name)
	if s.isNoted(name) {
		s.rules = slices.DeleteFunc(s.rules, func(rule string) bool {
			overridden := strings.HasPrefix(rule[1:], name) && (len(rule) == len(name)+1 || rule[len(name)+1] == '|')
			if overridden {
				s.count(rule, -1)
			}
			return overridden
		})
	}
	sign := "-"
	if allowed {
		sign = "+"
	}
	s.rules = append(s.rules, sign+name)
	s.count(sign+name, 1)
}

// isNoted reports whether there is a rule for a command, a subcommand of it, or a category. It uses counters, since a
// user may have thousands of rules.
func (s *selector) isNoted(name string) bool {
	if s.noted == nil {
		s.noted = make(map[string]int, len(s.rules)+1)
		for _, rule := range s.rules {
			s.count(rule, 1)
		}
	}
	return s.noted[name] > 0
}

// count adds n to the rule count for the rule's target and, for a target like "command|sub", for its command.
func (s *selector) count(rule string, n int) {
	name := rule[1:]
	s.noted[name] += n
	if command, _, isPart := strings.Cut(name, "|"); isPart {
		s.noted[command] += n
	}
}
