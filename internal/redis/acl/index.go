// Package acl parses and evaluates Redis ACL SETUSER rules, which define users, their passwords, and the commands,
// keys, channels and databases they may access. It sees the command table only through an Index, and is independent of
// connections and the log. A User is immutable and may be shared between goroutines.
package acl

import "strings"

// Access is the kind of key access that a call requires.
type Access uint8

// The kinds of access.
const (
	Reads Access = 1 << iota
	Writes
)

// Key is a key among the arguments of a call.
type Key struct {
	Index  int
	Access Access
}

// Channels describes which arguments of a command are channels.
type Channels struct {
	First, All bool // the first argument, or all of them
	Patterns   bool // the arguments are patterns
}

// Command describes a command or subcommand for the purposes of rule matching.
type Command struct {
	Name       string // in lower case, "config|get" for a subcommand
	Categories uint32 // bits in the order of the names given to NewIndex
	Free       bool   // every user may call it
	// Keys appends the keys of a call to dst. It is nil for a command without keys.
	Keys     func(dst []Key, args [][]byte) []Key
	Channels Channels
	// UsesSelected indicates that a call uses the selected database.
	UsesSelected bool
	// Databases appends the other databases of a call to dst. It is nil for most commands.
	Databases func(dst []Database, args [][]byte) []Database

	id     int
	parent *Command
	subs   []*Command
}

// Index finds commands by name and by category.
type Index struct {
	categories []string
	commands   []*Command // by id
	byName     map[string]*Command
	databases  bool
}

// NewIndex returns an empty index. Category names omit the "@". databases enables database rules.
func NewIndex(categories []string, databases bool) *Index {
	return &Index{categories: categories, byName: map[string]*Command{}, databases: databases}
}

// Add adds a command. parent is the container of a subcommand, and nil for a command.
func (b *Index) Add(c *Command, parent *Command) {
	c.id = len(b.commands)
	c.parent = parent
	if parent != nil {
		parent.subs = append(parent.subs, c)
	}
	b.commands = append(b.commands, c)
	b.byName[c.Name] = c
}

// find looks up a command by its name, ignoring case. It returns nil if there is none.
func (b *Index) find(name string) *Command { return b.byName[strings.ToLower(name)] }

// Category returns the bit of a category, or 0 if there is none of this name.
func (b *Index) Category(name string) uint32 {
	for i, known := range b.categories {
		if strings.EqualFold(name, known) {
			return 1 << i
		}
	}
	return 0
}

// In returns the names of the commands in a category, containers before their subcommands.
func (b *Index) In(category uint32) []string {
	var names []string
	for _, c := range b.commands {
		if c.Categories&category != 0 {
			names = append(names, c.Name)
		}
	}
	return names
}
