package command

import (
	"slices"
	"strconv"

	"redoubt/fsm"
)

// InheritedPolicy is the value of dbN-maxmemory-policy with which a database follows maxmemory-policy.
const InheritedPolicy = "inherit"

// DatabaseLimitNames returns the names of the two settings that limit a database.
func DatabaseLimitNames(db int) (maxMemory, policy string) {
	prefix := "db" + strconv.Itoa(db) + "-"
	return prefix + "maxmemory", prefix + policyName
}

// databaseNames concatenates the DatabaseLimitNames of all databases.
var databaseNames = func() (names []string) {
	for db := range fsm.Databases {
		maxMemory, policy := DatabaseLimitNames(db)
		names = append(names, maxMemory, policy)
	}
	return names
}()

// IsDatabaseLimit reports whether a name is among the DatabaseLimitNames.
func IsDatabaseLimit(name string) bool { return slices.Contains(databaseNames, name) }

// databaseSetting is dbN-maxmemory or dbN-maxmemory-policy.
type databaseSetting struct {
	db       int
	isPolicy bool
}

func findDatabaseSetting(name string) (d databaseSetting, found bool) {
	i := slices.Index(databaseNames, name)
	return databaseSetting{db: i / 2, isPolicy: i%2 == 1}, i >= 0
}

func (d databaseSetting) value(s *fsm.Settings) string {
	switch limit := s.Limits.Of(d.db); {
	case !d.isPolicy:
		return strconv.FormatInt(limit.MaxMemory, 10)
	case limit.HasPolicy:
		return limit.Policy.String()
	}
	return InheritedPolicy
}

// set returns false if the value is invalid.
func (d databaseSetting) set(s *fsm.Settings, value string) (ok bool) {
	limit := s.Limits.Of(d.db)
	if d.isPolicy {
		limit.Policy, limit.HasPolicy = fsm.ParsePolicy(value)
		ok = limit.HasPolicy || value == InheritedPolicy
	} else {
		limit.MaxMemory, ok = parseInt([]byte(value))
	}
	s.Limits.Set(d.db, limit)
	return ok && s.Valid()
}

// GrownDatabase reports whether a call may add data to a database, and returns the database whose limit applies.
func (s *Spec) GrownDatabase(selected int, args [][]byte) (db int, grows bool) {
	if s == nil || !s.arityFits(len(args)) {
		return 0, false
	}
	switch {
	case s.Wrapped != nil:
		wrapped, inner := s.Unwrap(args)
		return wrapped.GrownDatabase(selected, inner)
	case s.Name == "MOVE":
		db, bad := ParseDB(args[2])
		return db, !bad.IsError() && db != selected
	case s.Name == "COPY":
		return copyDestination(selected, args)
	case s.Flags&DenyOOM == 0, s.Flags&Internal != 0:
		return 0, false
	}
	// Libraries and sessions are stored outside the databases of clients.
	return selected, s.Category != CategoryScripting && s.Name != "SESSION OPEN"
}

func copyDestination(selected int, args [][]byte) (db int, valid bool) {
	for i := len(args) - 2; i >= 3; i-- {
		if isOption(args[i], "DB") {
			db, bad := ParseDB(args[i+1])
			return db, !bad.IsError()
		}
	}
	return selected, true
}
