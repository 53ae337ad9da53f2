package shard

import (
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// Steps that keep the other shards' sessions and function libraries in sync with the home shard. Package keeper issues
// them.
var _ = register(new(Unite), new(Sweep), new(CopyLibraries))

// errNotUnited matches the error returned by releases that do not know these steps.
const errNotUnited Refusal = "ERR unknown step"

// Unite sets Map.HomeCatalog in a cluster that was sharded before gate.HomeCatalog.
type Unite struct{}

func (*Unite) apply(r *Record, tx *fsm.Txn) error {
	if tx.Version() < gate.HomeCatalog {
		return errNotUnited
	}
	return r.changeMap(func(m *Map) error {
		if m.Move != nil {
			return refusef("both sides of a move must treat sessions alike")
		}
		if !m.HomeCatalog && len(m.Shards) > 1 {
			endSessions(tx)
		}
		m.HomeCatalog = true
		return nil
	})
}

// endSessions ends all sessions on a home shard that cannot know which calls the other shards have executed or
// forgotten. Otherwise a new call could get an old call's reply, or an old call could execute twice.
func endSessions(tx *fsm.Txn) { tx.FlushDB(fsm.SessionDB) }

// HasCopies reports whether the sessions and libraries of this shard are copies of the home shard's. r may be nil.
func (r *Record) HasCopies() bool { return r != nil && r.Map.HomeCatalog && r.Self != Home }

// SessionID identifies a session. An ID is never reused once the home shard has dropped it.
type SessionID struct {
	Key  []byte
	Born uint64
}

// Sweep deletes the local copies of ended sessions. It must be preceded by an empty Sweep, logged after the home shard
// reported those sessions as ended: see Moment.
type Sweep struct {
	Ended []SessionID `json:",omitempty"`
}

func (s *Sweep) apply(r *Record, tx *fsm.Txn) error {
	if !r.HasCopies() {
		return errNotUnited
	}
	for _, id := range s.Ended {
		if session, _ := tx.Session(id.Key); session != nil && session.Born == id.Born {
			tx.DropSession(id.Key)
		}
	}
	if len(s.Ended) == 0 {
		r.Sweeps++
	} else {
		r.Swept = r.Sweeps
	}
	return nil
}

// Moment is a position in a shard's history, used to validate ONCE tickets. Shards only forget the calls of ended
// sessions, so if a session was alive on the home shard after some Moment, this shard had all its calls at that point.
// That may no longer hold after a sweep, or for a slot received from a shard that has swept.
type Moment struct {
	Sweeps uint64
	Moves  uint64 // all pieces of moves up to this one have arrived
}

// Moment returns the moment of this record.
func (r *Record) Moment() Moment {
	m := Moment{Sweeps: r.Sweeps, Moves: r.Map.Moves}
	if move := r.Map.Move; move != nil && move.To == r.Self && (r.In.Move != move.Number || r.In.Phase == Opened) {
		m.Moves--
	}
	return m
}

// SweptSince reports whether the copy of a session that existed after a moment may have been deleted.
func (r *Record) SweptSince(m Moment) bool { return r.Swept > m.Sweeps }

// ArrivedSince reports whether the pieces of a slot may have arrived after a moment.
func (r *Record) ArrivedSince(m Moment, slot uint16) bool {
	return r.In.Move > m.Moves+1 || r.In.Move > m.Moves && r.In.Range.Has(slot)
}

// Library is a library of functions.
type Library struct {
	Name      string
	Text      []byte   `json:",omitempty"` // nil: the library is deleted
	Functions []string `json:",omitempty"`
}

// CopyLibraries applies the home shard's function libraries to another shard. After orders concurrent copies, as in
// Copy.
type CopyLibraries struct {
	After   uint64    // Record.CopiedLibraries
	Changes []Library `json:",omitempty"`
}

func (s *CopyLibraries) apply(r *Record, tx *fsm.Txn) error {
	if !r.HasCopies() {
		return errNotUnited
	}
	if s.After != r.CopiedLibraries {
		return ErrOvertaken
	}
	for _, l := range s.Changes {
		tx.DropLibrary(l.Name)
		for _, f := range l.Functions { // the function may have moved here from a library that is updated later
			tx.DropLibrary(tx.LibraryOf([]byte(f)))
		}
		if l.Text != nil {
			tx.SetLibrary(l.Name, l.Text, l.Functions)
		}
	}
	r.CopiedLibraries++
	return nil
}

// importPiece stores a piece of a move.
func (r *Record) importPiece(tx *fsm.Txn, arriving slots.Range, piece []byte) error {
	if r.Map.HomeCatalog {
		return tx.ImportUnited(arriving, piece, r.Self == Home)
	}
	return tx.Import(arriving, piece)
}

// RecordCache avoids decoding the record for every command. It is safe for concurrent use.
type RecordCache struct{ last atomic.Pointer[decodedRecord] }

type decodedRecord struct {
	ownership *fsm.Ownership
	record    *Record
}

// Of returns the record of a state, or nil.
func (c *RecordCache) Of(tx *fsm.Txn) *Record {
	o := tx.Ownership()
	if last := c.last.Load(); last != nil && last.ownership == o {
		return last.record
	}
	r, _ := Decode(o) // the next step reports a damaged record
	c.last.Store(&decodedRecord{o, r})
	return r
}
