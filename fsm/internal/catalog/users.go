package catalog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/tidwall/btree"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// The rows of keyspace.SystemDB:
//
//	'u' | name -> the version of the users at which the user was created, 8 bytes | rules
//	'n'        -> nothing; the version of this row is that of the users. Before gate.UsersApart it has the names
//	              of all users in order, each with a line feed, which the first release reads
//
// The state machine keeps rows with other first bytes in that database, too.

// Users is an immutable set of all users in a state.
type Users struct {
	Version uint64 // grows with every change; 0: no user was ever set
	// Changes lists the updates since version Before, in order, so that consumers need not rescan all users.
	Changes []UserRow
	Before  uint64

	rows *btree.Map[string, UserRow] // by name; the versions share what is equal
}

// NewUsers returns a set of users with the given version and rows.
func NewUsers(version uint64, rows ...UserRow) *Users {
	u := &Users{Version: version, rows: &btree.Map[string, UserRow]{}}
	for _, row := range rows {
		u.rows.Set(row.Name, row)
	}
	return u
}

// Rows returns the users, ordered by name.
func (u *Users) Rows() []UserRow { return u.rows.Values() }

// Changed returns a copy of u with changes applied and Version unset. It copies u lazily, so only one goroutine may
// call it.
func Changed(u *Users, changes []UserRow) *Users {
	next := &Users{Changes: changes, Before: u.Version, rows: u.rows.Copy()}
	for _, change := range changes {
		if change.Rules == nil {
			next.rows.Delete(change.Name)
		} else {
			next.rows.Set(change.Name, change)
		}
	}
	return next
}

// Has reports whether there is a user with this name.
func (u *Users) Has(name string) bool {
	_, found := u.rows.Get(name)
	return found
}

// UserRow is a user. Rows are ordered by name.
type UserRow struct {
	Name  string
	Born  uint64 // distinguishes users who had the same name one after the other
	Rules []byte // nil in a change: the user was deleted
}

func userKey(name string) []byte { return append([]byte{'u'}, name...) }

// User returns a user, whose rules must not be changed, or false if the user does not exist.
func User(r Rows, name string) (u UserRow, ok bool) {
	value := users(r).get(userKey(name))
	if value == nil {
		return u, false
	}
	return userIn(r, name, value)
}

// userIn decodes a user from its row value.
func userIn(r Rows, name string, value []byte) (u UserRow, ok bool) {
	if len(value) < 8 {
		r.Fail(fmt.Errorf("user %q: damaged row of %d bytes", layout.Shorten([]byte(name)), len(value)))
		return u, false
	}
	return UserRow{name, binary.BigEndian.Uint64(value), value[8:]}, true
}

func users(r Rows) table { return table{r, keyspace.SystemDB} }

// UserNames returns the names of the users after changes, in order.
func UserNames(u *Users, changes []UserRow) []string {
	if len(changes) > 0 {
		u = Changed(u, changes)
	}
	return u.rows.Keys()
}

// SetUser stores the rules of a user, and returns the change and the new version of the users. fresh creates a new
// user, even if there was one of the same name.
func SetUser(r Rows, clusterVersion uint32, name string, rules []byte, fresh bool) (u UserRow, version uint64) {
	u, version = UserRow{Name: name, Rules: rules}, bumpUsers(r, clusterVersion, name, true)
	if fresh {
		u.Born = version
	} else if before, ok := User(r, name); ok {
		u.Born = before.Born
	}
	putUser(r, u)
	return u, version
}

// CopyUser is SetUser for a user whose Born is given.
func CopyUser(r Rows, clusterVersion uint32, u UserRow) (_ UserRow, version uint64) {
	version = bumpUsers(r, clusterVersion, u.Name, true)
	putUser(r, u)
	return u, version
}

func putUser(r Rows, u UserRow) {
	users(r).put(userKey(u.Name), append(binary.BigEndian.AppendUint64(nil, u.Born), u.Rules...))
}

// DropUser deletes a user that exists, and returns the change and the new version of the users.
func DropUser(r Rows, clusterVersion uint32, name string) (u UserRow, version uint64) {
	version = bumpUsers(r, clusterVersion, name, false)
	users(r).delete(userKey(name))
	return UserRow{Name: name}, version
}

// bumpUsers advances the user table version after a change to one user, and returns the new version.
func bumpUsers(r Rows, clusterVersion uint32, name string, exists bool) uint64 {
	var list []byte
	if clusterVersion < gate.UsersApart {
		names := lines(users(r).get(countKey))
		if at, found := slices.BinarySearch(names, name); exists && !found {
			names = slices.Insert(names, at, name)
		} else if !exists {
			names = slices.Delete(names, at, at+1)
		}
		list = appendLines(nil, names)
	}
	users(r).put(countKey, list)
	return usersVersion(r)
}

func usersVersion(r Rows) uint64 {
	if row := users(r).row(countKey); row != nil {
		return row.Version
	}
	return 0
}

// LoadUsers returns all users. all iterates over the rows of keyspace.SystemDB.
func LoadUsers(r Rows, all iter.Seq2[[]byte, *datatype.Row]) *Users {
	loaded := NewUsers(usersVersion(r))
	for key, row := range all {
		name, isUser := bytes.CutPrefix(key, userKey(""))
		if !isUser {
			continue
		}
		value := row.Value
		if row.IsInParts() { // the iterator has left the value on disk
			value = users(r).get(key)
		}
		if u, ok := userIn(r, string(name), bytes.Clone(value)); ok {
			loaded.rows.Set(u.Name, u)
		}
	}
	return loaded
}
