package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"

	"github.com/tidwall/btree"
)

// DefaultName is the name of the user of connections that have not authenticated.
const DefaultName = "default"

// User has a name, passwords and permissions.
type User struct {
	Name string
	// Born differs between a deleted user and a later one of the same name.
	Born uint64

	on, noPass, unsanitized bool
	passwords               []string    // SHA-256, in hexadecimal digits
	selectors               []*selector // the first one has the rules outside of parentheses

	known map[string]bool // the passwords; only while rules are applied
}

// selector is a set of permissions. A call is allowed if one selector allows all of it.
type selector struct {
	allKeys, allChannels, allCommands bool

	future    bool     // commands of later builds are allowed: the rules begin with +@all
	bits      []uint64 // allowed commands, by id
	firstArgs map[int][]string
	patterns  []keyPattern
	channels  [][]byte
	rules     []string // in their order, in lower case: "+get", "-@write"

	confined  bool  // to databases
	databases []int // in order; rules replace the slice, so copies share it

	// Only while rules are applied:
	patternPlaces, channelPlaces stringIndex
	noted                        map[string]int // how many rules there are for a command, a part of it, or a category
}

type keyPattern struct {
	access  Access
	pattern []byte
}

const both = Reads | Writes

// New returns a user without permissions and passwords who cannot log in.
func New(index *Index, name string, born uint64) *User {
	return &User{Name: name, Born: born, selectors: []*selector{newSelector(index)}}
}

// NewDefault returns the default user of a new cluster: it needs no password and may do everything.
func NewDefault(index *Index) *User {
	u := New(index, DefaultName, 0)
	u.on = true
	u.noPass = true
	root := u.selectors[0]
	root.allKeys = true
	root.allChannels = true
	root.setAll(true)
	return u
}

func newSelector(index *Index) *selector {
	return &selector{bits: make([]uint64, (len(index.commands)+63)/64)}
}

// clone copies everything that rules change.
func (u *User) clone() *User {
	c := *u
	c.passwords = slices.Clone(u.passwords)
	c.known = nil
	c.selectors = make([]*selector, len(u.selectors))
	for i, s := range u.selectors {
		own := *s
		own.bits = slices.Clone(s.bits)
		own.patterns = slices.Clone(s.patterns)
		own.channels = slices.Clone(s.channels)
		own.rules = slices.Clone(s.rules)
		own.patternPlaces = nil
		own.channelPlaces = nil
		own.noted = nil
		own.firstArgs = make(map[int][]string, len(s.firstArgs))
		for id, args := range s.firstArgs {
			own.firstArgs[id] = slices.Clone(args)
		}
		c.selectors[i] = &own
	}
	return &c
}

// On reports whether the user may log in.
func (u *User) On() bool { return u.on }

// NoPass reports whether the user accepts any password.
func (u *User) NoPass() bool { return u.noPass }

// NeedsNoAuth reports whether u is enabled and needs no password. If the default user is, connections need not
// authenticate.
func (u *User) NeedsNoAuth() bool { return u.noPass && u.on }

// Unlimited reports whether the user may do everything.
func (u *User) Unlimited() bool {
	return slices.ContainsFunc(u.selectors, func(s *selector) bool {
		return s.allCommands && s.allKeys && s.allChannels && !s.confined
	})
}

// PasswordHash is the hash of a password.
type PasswordHash [sha256.Size]byte

// HashPassword hashes a password.
func HashPassword(password []byte) PasswordHash { return sha256.Sum256(password) }

// Hex returns the hash in hexadecimal, as it appears in ACL rules.
func (p PasswordHash) Hex() string { return hex.EncodeToString(p[:]) }

// Accepts reports whether the user may log in with this password. The comparison takes constant time.
func (u *User) Accepts(p PasswordHash) bool {
	if !u.on {
		return false
	}
	if u.noPass {
		return true
	}
	digits := []byte(p.Hex())
	right := 0
	for _, known := range u.passwords {
		right |= subtle.ConstantTimeCompare(digits, []byte(known))
	}
	return right == 1
}

// Users are all users at one version of the state. They do not change.
type Users struct {
	Version uint64 // 0: no user was ever set
	byName  *btree.Map[string, *User]
}

// NewUsers returns these users, and adds the default user if it is missing.
func NewUsers(index *Index, version uint64, all []*User) *Users {
	s := &Users{Version: version, byName: &btree.Map[string, *User]{}}
	s.byName.Set(DefaultName, NewDefault(index))
	for _, u := range all {
		s.byName.Set(u.Name, u)
	}
	return s
}

// Next returns a new version with the changed users added or replaced and the users in gone deleted. It shares
// unchanged data with s. It must not be called concurrently.
func (s *Users) Next(version uint64, changed []*User, gone []string) *Users {
	next := &Users{Version: version, byName: s.byName.Copy()}
	for _, name := range gone {
		next.byName.Delete(name)
	}
	for _, u := range changed {
		next.byName.Set(u.Name, u)
	}
	return next
}

// Default returns the default user, which cannot be deleted.
func (s *Users) Default() *User { return s.Find(DefaultName) }

// All returns the users, ordered by name.
func (s *Users) All() []*User { return s.byName.Values() }

// Find returns the user with this name, or nil.
func (s *Users) Find(name string) *User {
	u, _ := s.byName.Get(name)
	return u
}
