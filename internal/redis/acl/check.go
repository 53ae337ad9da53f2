package acl

import (
	"bytes"
	"slices"

	"redoubt/internal/redis/casing"
	"redoubt/internal/redis/glob"
)

// Reason is why a call is denied.
type Reason uint8

// The reasons, and NotDenied.
const (
	NotDenied Reason = iota
	DeniedCommand
	DeniedKey
	DeniedChannel
	DeniedAuth // the password is wrong
	DeniedDatabase
	DeniedCertificate // it names no enabled user
)

// String returns the reason as ACL LOG prints it.
func (r Reason) String() string {
	return [...]string{"", "command", "key", "channel", "auth", "database", "tls-cert"}[r]
}

// rank is the order in which a selector checks a call. If selectors deny a call for different reasons, the one that got
// furthest is reported.
func (r Reason) rank() int {
	if r == DeniedDatabase {
		return 0
	}
	return int(r)
}

// Denial describes why a call is denied. Index is the argument with the key, channel or database that the user must not
// use, or else the name of the command.
type Denial struct {
	Reason Reason
	Index  int
}

// Checker checks calls and reuses its memory. Only one goroutine may use it at a time.
type Checker struct {
	keys  []Key // of the call that is being checked
	known bool  // keys has been filled

	databases []Database
}

// Check reports whether a user may make a call while db is selected. The number of arguments must be right.
func (c *Checker) Check(u *User, command *Command, db int, args [][]byte) Denial {
	c.known = false
	worst := Denial{Reason: DeniedDatabase}
	for _, s := range u.selectors {
		d := c.checkSelector(s, command, db, args)
		if d.Reason == NotDenied {
			return Denial{}
		}
		if d.Reason.rank() > worst.Reason.rank() || d.Reason == worst.Reason && d.Index > worst.Index {
			worst = d
		}
	}
	return worst
}

// ReadsAll reports whether a user may make a call and read all keys.
func (c *Checker) ReadsAll(u *User, command *Command, db int, args [][]byte) bool {
	c.known = false
	return slices.ContainsFunc(u.selectors, func(s *selector) bool {
		return c.checkSelector(s, command, db, args).Reason == NotDenied && s.readsAll()
	})
}

// CoversPrefixes reports whether a single selector both allows a call and grants the given access to every key under
// the prefixes.
func (c *Checker) CoversPrefixes(
	u *User, command *Command, db int, args [][]byte, prefixes []string, access Access,
) bool {
	c.known = false
	return slices.ContainsFunc(u.selectors, func(s *selector) bool {
		return c.checkSelector(s, command, db, args).Reason == NotDenied &&
			!slices.ContainsFunc(prefixes, func(prefix string) bool { return !s.coversPrefix(prefix, access) })
	})
}

// coversPrefix reports whether s grants access to every key with the prefix. It looks for a pattern that matches the
// prefix and ends in a star, which then matches any suffix.
func (s *selector) coversPrefix(prefix string, access Access) bool {
	return s.allKeys || slices.ContainsFunc(s.patterns, func(p keyPattern) bool {
		return p.access&access == access && glob.EndsWithStar(p.pattern) && glob.Match(p.pattern, []byte(prefix), false)
	})
}

func (s *selector) readsAll() bool {
	return s.allKeys || slices.ContainsFunc(s.patterns, func(p keyPattern) bool {
		return p.access&Reads != 0 && string(p.pattern) == "*"
	})
}

func (c *Checker) checkSelector(s *selector, command *Command, db int, args [][]byte) Denial {
	if s.confined {
		if d := c.checkDatabases(s, command, db, args); d.Reason != NotDenied {
			return d
		}
	}
	if !s.allCommands && !command.Free && !s.allows(command, args) {
		return Denial{Reason: DeniedCommand}
	}
	if !s.allKeys && command.Keys != nil {
		if !c.known {
			c.keys = command.Keys(c.keys[:0], args)
			c.known = true
		}
		for _, key := range c.keys {
			if !s.allowsKey(args[key.Index], key.Access) {
				return Denial{DeniedKey, key.Index}
			}
		}
	}
	if !s.allChannels && (command.Channels.First || command.Channels.All) {
		last := len(args) - 1
		if command.Channels.First {
			last = min(last, 1)
		}
		for i := 1; i <= last; i++ {
			if !allowsChannel(s.channels, args[i], command.Channels.Patterns) {
				return Denial{DeniedChannel, i}
			}
		}
	}
	return Denial{}
}

func (s *selector) allows(command *Command, args [][]byte) bool {
	if s.bits[command.id/64]&(1<<(command.id%64)) != 0 {
		return true
	}
	if len(args) < 2 {
		return false
	}
	for _, first := range s.firstArgs[command.id] {
		if casing.EqualFold(first, string(args[1])) {
			return true
		}
	}
	return false
}

func (s *selector) allowsKey(key []byte, access Access) bool {
	for i := range s.patterns {
		if p := &s.patterns[i]; p.access&access == access && glob.Match(p.pattern, key, false) {
			return true
		}
	}
	return false
}

// allowsChannel reports whether one of the patterns allows a channel. A pattern to subscribe to has to be equal
// to one of them.
func allowsChannel(patterns [][]byte, channel []byte, isPattern bool) bool {
	for _, p := range patterns {
		if isPattern && bytes.Equal(p, channel) || !isPattern && glob.Match(p, channel, false) {
			return true
		}
	}
	return false
}

// KeepsChannels reports whether a user can still access all channels after a change of rules. If not, patterns holds
// the user's new patterns, and the subscriptions of its connections have to be checked with AllowsChannel.
func KeepsChannels(before, now *User) (patterns [][]byte, keeps bool) {
	for _, s := range now.selectors {
		if s.allChannels {
			return nil, true
		}
		patterns = append(patterns, s.channels...)
	}
	for _, s := range before.selectors {
		if s.allChannels {
			return patterns, false
		}
		for _, c := range s.channels {
			if !contains(patterns, c) {
				return patterns, false
			}
		}
	}
	return patterns, true
}

// AllowsChannel reports whether these patterns of a user allow a subscription to a channel or a pattern.
func AllowsChannel(patterns [][]byte, name string, isPattern bool) bool {
	return allowsChannel(patterns, []byte(name), isPattern)
}
