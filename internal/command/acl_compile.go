package command

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
)

// userCompiler compiles the stored ACL rules against the commands of one versionTable, and caches the results.
type userCompiler struct {
	rules *acl.Index // the commands and subcommands that rules can name
	cache sync.Map   // user name -> *compiledUser
}

// addCommand adds a command and its subcommands to those that ACL rules can refer to.
func (c *userCompiler) addCommand(spec *Spec, version uint32) {
	add := func(s *Spec, parent *acl.Command) *acl.Command {
		s.rule = &acl.Command{
			Name:       s.fullName,
			Categories: uint32(s.aclCategories()),
			Free:       s.Flags&NoAuth != 0,
			Channels:   channelsOf[s.Name],
			Databases:  s.ruleDatabases(version),
		}
		if s.KeysOf != nil || slices.ContainsFunc(s.Keys, func(k KeySpec) bool { return k.Flags&NotKey == 0 }) {
			s.rule.Keys = s.ruleKeys
		}
		s.rule.UsesSelected = s.usesSelectedDatabase()
		c.rules.Add(s.rule, parent)
		return s.rule
	}
	parent := add(spec, nil)
	for i := range spec.Sub {
		add(&spec.Sub[i], parent)
	}
}

// update compiles the stored users. If before is non-nil, only users that changed since that result are recompiled.
// first holds the initial users, which apply until any user is set in the cluster. A user that cannot be decoded gets
// no permissions and is reported in the error.
func (c *userCompiler) update(stored *fsm.Users, before *acl.Users, first []*acl.User) (*acl.Users, error) {
	if before != nil && stored.Before != 0 && stored.Before == before.Version {
		changed, gone, err := c.compileUsers(stored.Changes)
		return before.Next(stored.Version, changed, gone), err
	}
	c.cache.Range(func(name, _ any) bool {
		if !stored.Has(name.(string)) {
			c.cache.Delete(name)
		}
		return true
	})
	all, _, errs := c.compileUsers(stored.Rows())
	if stored.Version == 0 {
		all = first
	}
	return acl.NewUsers(c.rules, stored.Version, all), errs
}

// compileUsers compiles users, or changes of users, where the last change for a name wins.
func (c *userCompiler) compileUsers(rows []fsm.UserRow) (all []*acl.User, gone []string, err error) {
	last := make(map[string]int, len(rows))
	for i := range rows {
		last[rows[i].Name] = i
	}
	var errs []error
	for i := range rows {
		row := &rows[i]
		switch {
		case last[row.Name] != i:
			continue
		case row.Rules == nil:
			c.cache.Delete(row.Name)
			gone = append(gone, row.Name)
			continue
		}
		u, err := c.compileUser(row)
		if err != nil {
			u = acl.New(c.rules, row.Name, row.Born)
			errs = append(errs, err)
		}
		all = append(all, u)
	}
	return all, gone, errors.Join(errs...)
}

// compiledUser is a cached user and the stored form that it was compiled from.
type compiledUser struct {
	*acl.User
	rules []byte
}

// compileUser decodes a stored user. It returns the cached User if the stored form has not changed.
func (c *userCompiler) compileUser(row *fsm.UserRow) (*acl.User, error) {
	if found, ok := c.cache.Load(row.Name); ok {
		if k := found.(*compiledUser); k.Born == row.Born && bytes.Equal(k.rules, row.Rules) {
			return k.User, nil
		}
	}
	u, err := acl.Decode(c.rules, row.Name, row.Born, row.Rules)
	if err != nil {
		return nil, fmt.Errorf("user %q: %w", row.Name, err)
	}
	c.cache.Store(row.Name, &compiledUser{u, bytes.Clone(row.Rules)})
	return u, nil
}

// lookup returns the named user as seen by tx, or nil.
func (c *userCompiler) lookup(tx *fsm.Txn, name string) *acl.User {
	row, ok := tx.User(name)
	if !ok {
		if name == acl.DefaultName {
			return acl.NewDefault(c.rules)
		}
		return nil
	}
	u, err := c.compileUser(&row)
	if err != nil {
		tx.Fail(err)
		return acl.New(c.rules, name, 0)
	}
	return u
}

// all returns all users of the state, by name.
func (c *userCompiler) all(tx *fsm.Txn) []*acl.User {
	var all []*acl.User
	for _, name := range tx.UserNames() {
		if u := c.lookup(tx, name); u != nil {
			all = append(all, u)
		}
	}
	return acl.NewUsers(c.rules, 0, all).All()
}
