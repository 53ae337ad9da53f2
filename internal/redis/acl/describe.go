package acl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
)

// Flags returns the rules that apply to the whole user, such as "on" and "nopass".
func (u *User) Flags() []string {
	flags := []string{"off"}
	if u.on {
		flags[0] = "on"
	}
	if u.noPass {
		flags = append(flags, "nopass")
	}
	if u.unsanitized {
		return append(flags, "skip-sanitize-payload")
	}
	return append(flags, "sanitize-payload")
}

// Passwords returns the hashes of the passwords. The caller must not change them.
func (u *User) Passwords() []string { return u.passwords }

// Selector describes one set of permissions by its rules.
type Selector struct {
	Commands, Keys, Channels, Databases string
}

// Selectors describes the permissions. The first element has the rules outside parentheses.
func (u *User) Selectors() []Selector {
	all := make([]Selector, len(u.selectors))
	for i, s := range u.selectors {
		all[i] = Selector{s.describeCommands(), s.describeKeys(), s.describeChannels(), s.describeDatabases()}
	}
	return all
}

func (s *selector) describeCommands() string {
	first := "-@all"
	if s.future {
		first = "+@all"
	}
	return strings.Join(append([]string{first}, s.rules...), " ")
}

func (s *selector) describeKeys() string {
	if s.allKeys {
		return "~*"
	}
	words := make([]string, len(s.patterns))
	for i, p := range s.patterns {
		words[i] = map[Access]string{both: "~", Reads: "%R~", Writes: "%W~"}[p.access] + string(p.pattern)
	}
	return strings.Join(words, " ")
}

func (s *selector) describeChannels() string {
	if s.allChannels {
		return "&*"
	}
	words := make([]string, len(s.channels))
	for i, c := range s.channels {
		words[i] = "&" + string(c)
	}
	return strings.Join(words, " ")
}

// String returns the user as ACL LIST does: with rules that create an equal one.
func (u *User) String() string {
	words := append([]string{"user", u.Name}, u.Flags()...)
	for _, p := range u.passwords {
		words = append(words, "#"+p)
	}
	for i, p := range u.Selectors() {
		var part []string
		if p.Keys != "" {
			part = append(part, p.Keys)
		}
		if !u.selectors[i].allChannels {
			part = append(part, "resetchannels")
		}
		if p.Channels != "" {
			part = append(part, p.Channels)
		}
		if u.selectors[i].confined {
			part = append(part, cmp.Or(p.Databases, "resetdbs"))
		}
		text := strings.Join(append(part, p.Commands), " ")
		if i > 0 {
			text = "(" + text + ")"
		}
		words = append(words, text)
	}
	return strings.Join(words, " ")
}

// The stored form of users. Patterns are []byte since they may contain any bytes.
type (
	storedUser struct {
		On          bool             `json:"on,omitempty"`
		NoPass      bool             `json:"nopass,omitempty"`
		Unsanitized bool             `json:"unsanitized,omitempty"`
		Passwords   []string         `json:"passwords,omitempty"`
		Selectors   []storedSelector `json:"selectors"`
	}
	storedSelector struct {
		AllKeys     bool            `json:"allkeys,omitempty"`
		AllChannels bool            `json:"allchannels,omitempty"`
		Future      bool            `json:"future,omitempty"`
		Patterns    []storedPattern `json:"patterns,omitempty"`
		Channels    [][]byte        `json:"channels,omitempty"`
		Rules       [][]byte        `json:"rules,omitempty"`

		// Confined holds the permissions of a selector restricted to Databases, in which case the fields above are
		// empty. A node or shard that predates database rules then fails closed instead of granting access to every
		// database.
		Confined  *storedSelector `json:"confined,omitempty"`
		Databases []int           `json:"databases,omitempty"`
	}
	storedPattern struct {
		Access  Access `json:"access"`
		Pattern []byte `json:"pattern"`
	}
)

// Encode returns the stored form of a user.
func (u *User) Encode() []byte {
	stored := storedUser{On: u.on, NoPass: u.noPass, Unsanitized: u.unsanitized, Passwords: u.passwords}
	for _, s := range u.selectors {
		own := storedSelector{AllKeys: s.allKeys, AllChannels: s.allChannels, Future: s.future, Channels: s.channels}
		for _, p := range s.patterns {
			own.Patterns = append(own.Patterns, storedPattern{p.access, p.pattern})
		}
		for _, r := range s.rules {
			own.Rules = append(own.Rules, []byte(r))
		}
		if s.confined {
			inner := own
			own = storedSelector{Confined: &inner, Databases: s.databases}
		}
		stored.Selectors = append(stored.Selectors, own)
	}
	b, err := json.Marshal(stored)
	if err != nil {
		panic(err) // all of these types can be encoded
	}
	return b
}

// Decode reads a stored user. Rules about commands that this build does not know are kept and have no effect.
func Decode(index *Index, name string, born uint64, b []byte) (*User, error) {
	var stored storedUser
	if err := json.Unmarshal(b, &stored); err != nil {
		return nil, fmt.Errorf("stored user: %w", err)
	}
	if len(stored.Selectors) == 0 {
		return nil, fmt.Errorf("stored user: it has no permissions, not even none")
	}
	u := &User{
		Name:        name,
		Born:        born,
		on:          stored.On,
		noPass:      stored.NoPass,
		unsanitized: stored.Unsanitized,
		passwords:   stored.Passwords,
	}
	for _, from := range stored.Selectors {
		s := newSelector(index)
		if from.Confined != nil && index.databases {
			s.confined = true
			s.databases = from.Databases
			from = *from.Confined
		}
		s.setAll(from.Future)
		for _, rule := range from.Rules {
			if s.apply(index, string(rule)) != nil && len(rule) > 1 {
				s.rules = append(s.rules, string(rule))
			}
		}
		s.allKeys = from.AllKeys
		s.allChannels = from.AllChannels
		s.channels = from.Channels
		for _, p := range from.Patterns {
			s.patterns = append(s.patterns, keyPattern{p.Access, p.Pattern})
		}
		u.selectors = append(u.selectors, s)
	}
	return u, nil
}
