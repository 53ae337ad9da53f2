package fsm

import (
	"bytes"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// This file connects Txn to package catalog, which has the formats of scripts, libraries, users and sessions.

// RanScriptsMax is how many scripts are remembered that were run by EVAL and never loaded. The next one replaces the
// oldest.
const RanScriptsMax = catalog.RanScriptsMax

// Limits of sessions.
const (
	SessionsMax     = catalog.SessionsMax     // a new session beyond this number replaces those that expire first
	SessionWindow   = catalog.SessionWindow   // how far below the highest sequence number calls are remembered
	SessionReplyMax = catalog.SessionReplyMax // the size of the longest reply that is kept
)

type (
	// Session remembers which numbered calls of one client were executed. SaveSession stores changes.
	Session = catalog.Session
	// Done is a call of a session that was executed.
	Done = catalog.Done
	// Users are all ACL users of a state. They are immutable.
	Users = catalog.Users
	// UserRow is an ACL user.
	UserRow = catalog.UserRow
)

// Programs holds the numbers of scripts and libraries.
type Programs = catalog.Programs

// Script returns the text of the script with the given SHA-1. The text must not be changed.
func (tx *Txn) Script(sha []byte) (text []byte, ok bool) { return catalog.Script(tx, sha) }

// AddScript stores a script. A loaded script stays until ClearScripts. Others are replaced: see RanScriptsMax.
func (tx *Txn) AddScript(sha, text []byte, loaded bool) { catalog.AddScript(tx, sha, text, loaded) }

// ClearScripts deletes all scripts.
func (tx *Txn) ClearScripts() { tx.FlushDB(keyspace.ScriptsDB) }

// Library returns the text of a library, which must not be changed, and the names of its functions.
func (tx *Txn) Library(name string) (text []byte, functions []string, ok bool) {
	return catalog.Library(tx, name)
}

// LibraryOf returns the name of the library that defines the function, or "" if there is none.
func (tx *Txn) LibraryOf(function []byte) string { return catalog.LibraryOf(tx, function) }

// Libraries returns the names of all libraries in order.
func (tx *Txn) Libraries() []string { return catalog.Libraries(tx) }

// SetLibrary stores a library and its functions, none of which may exist yet.
func (tx *Txn) SetLibrary(name string, text []byte, functions []string) {
	catalog.SetLibrary(tx, name, text, functions)
	tx.Replicas().Add("FUNCTION", []byte("LOAD"), []byte("REPLACE"), text)
}

// DropLibrary deletes a library and its functions, and reports whether it existed.
func (tx *Txn) DropLibrary(name string) bool {
	existed := catalog.DropLibrary(tx, name)
	if existed {
		tx.Replicas().Add("FUNCTION", []byte("DELETE"), []byte(name))
	}
	return existed
}

// ClearLibraries deletes all libraries.
func (tx *Txn) ClearLibraries() {
	tx.FlushDB(keyspace.LibrariesDB)
	tx.Replicas().Add("FUNCTION", []byte("FLUSH"))
}

// Programs returns the numbers of scripts and libraries.
func (tx *Txn) Programs() Programs {
	return catalog.CountPrograms(tx, tx.ks.DBs[keyspace.ScriptsDB], tx.ks.DBs[keyspace.LibrariesDB])
}

// NewUsers returns a set of users with the given version and rows.
func NewUsers(version uint64, rows ...UserRow) *Users { return catalog.NewUsers(version, rows...) }

// Users returns the users of the applied state. It does not block.
func (m *Machine) Users() *Users { return m.env.users.Load() }

// UserNames returns the names of all users in order.
func (tx *Txn) UserNames() []string {
	return catalog.UserNames(tx.env.users.Load(), tx.events.userChanges)
}

// User returns a user, whose rules must not be changed, or false if the user does not exist.
func (tx *Txn) User(name string) (u UserRow, ok bool) { return catalog.User(tx, name) }

// SetUser stores the rules of a user. fresh creates a new user, even if there was one of the same name.
func (tx *Txn) SetUser(name string, rules []byte, fresh bool) {
	tx.userChanged(catalog.SetUser(tx, tx.Version(), name, rules, fresh))
}

// CopyUser stores a user from another cluster, keeping the ACL version at which it was created there.
func (tx *Txn) CopyUser(u UserRow) { tx.userChanged(catalog.CopyUser(tx, tx.Version(), u)) }

// DropUser deletes a user and reports whether the user existed.
func (tx *Txn) DropUser(name string) bool {
	_, found := tx.User(name)
	if found {
		tx.userChanged(catalog.DropUser(tx, tx.Version(), name))
	}
	return found
}

func (tx *Txn) userChanged(change UserRow, version uint64) {
	tx.ks.Users = version
	tx.events.userChanged(change, tx.request.client)
}

// Session returns the named session and its expiry time, or nil.
func (tx *Txn) Session(name []byte) (s *Session, expireAt int64) {
	return catalog.FindSession(tx, name)
}

// SaveSession stores a session and extends its expiry time. A new session may replace others: see SessionsMax.
func (tx *Txn) SaveSession(name []byte, s *Session) {
	if row := catalog.SessionRow(s, tx.clock.now); catalog.IsCopy(s) {
		catalog.PutSession(tx, name, row)
	} else {
		tx.putSession(name, row)
	}
}

// CopyOfSession returns this shard's copy of the home shard's session with generation born. own is the local session of
// the same name, or nil.
func (tx *Txn) CopyOfSession(own *Session, born uint64) *Session { return catalog.CopyOf(own, born) }

// EachSession calls fn with the name of each session, which is valid until fn returns.
func (tx *Txn) EachSession(fn func(name []byte)) { slotTarget{typeStore{tx}}.EachSession(fn) }

func (tx *Txn) putSession(name []byte, row Row) {
	defer tx.Use(tx.Use(SessionDB))
	if tx.ks.DBs[SessionDB].Keys >= SessionsMax && tx.Lookup(name) == nil {
		var oldest [][]byte
		tx.walkExpiring(SessionDB, layout.MaxExpiry, func(_ int64, key []byte) bool {
			oldest = append(oldest, bytes.Clone(key))
			return len(oldest) < catalog.SessionsDropped
		})
		for _, key := range oldest {
			tx.putRow(key, Row{})
		}
	}
	tx.PutShared(name, row)
}

// DropSession deletes a session and reports whether it existed.
func (tx *Txn) DropSession(name []byte) bool { return catalog.DropSession(tx, name) }

// Sessions returns the number of sessions.
func (tx *Txn) Sessions() int64 { return tx.Count(SessionDB) }
