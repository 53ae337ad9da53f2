package shard

import "redoubt/fsm"

var _ = register(new(Copy))

// Settings is the subset of fsm.Settings that all shards share. It excludes maxmemory.
type Settings struct {
	Packing      fsm.Packing
	Events       fsm.EventClass
	Instructions int64
	EverySec     bool // appendfsync
	// These fields are omitted when zero, so that shards at older versions compute the same digest.
	Databases    [fsm.Databases]DatabaseLimit `json:",omitzero"`
	Approximates bool                         `json:",omitzero"`
}

// DatabaseLimit is the limit of a database, which each shard applies to its own part.
type DatabaseLimit = struct {
	MaxMemory int64
	Policy    fsm.Policy
	HasPolicy bool
}

// CommonSettings returns the part of the settings that all shards have in common.
func CommonSettings(s fsm.Settings) Settings {
	c := Settings{
		Packing:      s.Packing,
		Events:       s.Events,
		Instructions: s.Instructions,
		Approximates: s.Approximates,
		EverySec:     s.Fsync == fsm.FsyncEverySec,
	}
	for db := range c.Databases {
		c.Databases[db] = s.Limits.Of(db)
	}
	return c
}

// into overlays the shared settings onto s. It marks them as chosen, so that node configurations do not override them.
func (c Settings) into(s fsm.Settings) fsm.Settings {
	s.Packing = c.Packing
	s.Events = c.Events
	s.Instructions = c.Instructions
	s.Approximates = c.Approximates
	s.Fsync = fsm.FsyncAlways
	s.Chosen = ^uint32(0)
	for db, limit := range c.Databases {
		s.Limits.Set(db, limit)
	}
	if c.EverySec {
		s.Fsync = fsm.FsyncEverySec
	}
	return s
}

// User is a change of an ACL user. The name is not a string, because JSON would replace bytes that are not UTF-8.
type User struct {
	Name  []byte
	Born  uint64
	Rules []byte // nil: the user is deleted
}

// Copy applies the home shard's users and settings to another shard. It is a compare-and-swap: After and Users are read
// before the home shard is queried. Each applied copy is therefore newer than the last, however long a step is delayed,
// and the home shard needs no counter that a restore could roll back.
type Copy struct {
	After    uint64 // Record.Copied
	Users    uint64 // the version of the shard's users, to which Changes apply
	Changes  []User `json:",omitempty"`
	Settings Settings
	Version  uint32 // the cluster version of the home shard, whose rules may name commands of that version
}

// ErrOvertaken means that a concurrent copy won, and this one must be recomputed.
const ErrOvertaken Refusal = "TRYAGAIN another copy of the users came first"

func (s *Copy) apply(r *Record, tx *fsm.Txn) error {
	settings := s.Settings.into(tx.Settings())
	switch {
	case r.Self == Home || !settings.Valid():
		return refusef("this shard cannot take these users and settings")
	case s.After != r.Copied || s.Users != tx.UserVersion():
		return ErrOvertaken
	case s.Version > tx.Version():
		return ErrVersion
	}
	for _, u := range s.Changes {
		if u.Rules == nil {
			tx.DropUser(string(u.Name))
		} else {
			tx.CopyUser(fsm.UserRow{Name: string(u.Name), Born: u.Born, Rules: u.Rules})
		}
	}
	tx.SetSettings(settings)
	r.Copied++
	return nil
}

// Prepared reports whether the shard has copied the home shard's users and settings.
func (r *Record) Prepared() bool { return r.Self == Home || r.Copied > 0 }
