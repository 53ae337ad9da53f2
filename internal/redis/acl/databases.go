package acl

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// AnyDatabase is passed as the selected database when a call has none yet. Every selector allows it.
const AnyDatabase = -1

// Database is a database that a call uses. Index is the argument that names it, or 0.
type Database struct {
	Index  int
	Number int
}

// Confined reports whether one of the user's selectors has a rule about databases.
func (u *User) Confined() bool {
	return slices.ContainsFunc(u.selectors, func(s *selector) bool { return s.confined })
}

// NamesDatabases reports whether an argument of ACL SETUSER has a rule about databases.
func NamesDatabases(arg []byte) bool {
	if len(arg) == 0 || arg[0] == '>' || arg[0] == '<' { // a password may have spaces
		return false
	}
	words, _ := splitWords(strings.ToLower(strings.Trim(cString(string(arg)), "()")))
	return slices.ContainsFunc(words, isDatabaseRule)
}

func isDatabaseRule(word string) bool {
	return word == "alldbs" || word == "resetdbs" || strings.HasPrefix(word, "db=")
}

// setDatabases applies a rule about databases, which replaces the one before it.
func (s *selector) setDatabases(word string) (err error) {
	var numbers []int
	if list, ok := strings.CutPrefix(word, "db="); ok {
		numbers, err = parseDatabases(list)
		if err != nil {
			return err
		}
	}
	s.confined = word != "alldbs"
	s.databases = numbers
	return nil
}

// parseDatabases returns the numbers of "3,1" in order. As in Valkey, the databases need not exist.
func parseDatabases(list string) ([]int, error) {
	if strings.HasSuffix(list, ",") {
		return nil, ErrSyntax
	}
	var numbers []int
	for word := range strings.SplitSeq(list, ",") {
		n, err := strconv.ParseInt(strings.TrimLeft(word, " \t\n\v\f\r"), 10, 32)
		switch {
		case errors.Is(err, strconv.ErrSyntax):
			return nil, ErrSyntax
		case err != nil, n < 0:
			return nil, ErrDatabase
		}
		numbers = append(numbers, int(n))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), nil
}

// describeDatabases returns "" if the selector allows no database.
func (s *selector) describeDatabases() string {
	if !s.confined {
		return "alldbs"
	}
	var text []byte
	separator := "db="
	for _, n := range s.databases {
		text = strconv.AppendInt(append(text, separator...), int64(n), 10)
		separator = ","
	}
	return string(text)
}

// checkDatabases checks a call against a confined selector.
func (c *Checker) checkDatabases(s *selector, command *Command, selected int, args [][]byte) Denial {
	c.databases = c.databases[:0]
	if command.Databases != nil {
		c.databases = command.Databases(c.databases, args)
	}
	if command.UsesSelected && selected != AnyDatabase {
		c.databases = append(c.databases, Database{Number: selected})
	}
	for _, db := range c.databases {
		if _, allowed := slices.BinarySearch(s.databases, db.Number); !allowed {
			return Denial{DeniedDatabase, db.Index}
		}
	}
	return Denial{}
}
