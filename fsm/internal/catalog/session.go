package catalog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
)

// A session deduplicates retries. It records the sequence numbers and replies of a client's executed calls, so that a
// call sent twice only runs once. Sessions are stored as rows in SessionDB, and each use extends their TTL.

// Limits of sessions. They are constants, because all nodes must delete the same sessions.
const (
	// SessionsMax limits the number of sessions. At the limit, a new session evicts those closest to expiry.
	SessionsMax = 1 << 14
	// SessionsDropped is how many sessions are deleted at a time, so that the search for them is rare.
	SessionsDropped = SessionsMax / 64
	// SessionWindow is how far below the highest sequence number calls are remembered.
	SessionWindow = 128
	// SessionReplyMax limits the size of one stored reply, and sessionRepliesMax limits the total per session.
	SessionReplyMax   = 4 << 10
	sessionRepliesMax = 64 << 10
)

var errSession = errors.New("damaged session")

// Session is the session of one client. SessionRow encodes it.
type Session struct {
	TTL     int64  // milliseconds without use until it expires
	Floor   uint64 // calls up to this one are forgotten
	Highest uint64 // highest sequence number that was executed
	done    []Done // ordered by sequence number, all above Floor

	Born uint64 // generation among sessions with the same name; 0 unless opened by the home shard
}

// copyTTL marks a session as a copy of one on the home shard. Copies neither expire nor are evicted, because losing one
// would allow its calls to run again.
const copyTTL = 100 * 365 * 24 * 3600 * 1000

// IsCopy reports whether s was created by CopyOf.
func IsCopy(s *Session) bool { return s.TTL == copyTTL }

// CopyOf returns a copy of the session identified by born. own is this shard's session of the same name, or nil.
func CopyOf(own *Session, born uint64) *Session {
	if own == nil || own.Born != born {
		own = new(Session)
		own.Born = born
	}
	own.TTL = copyTTL
	return own
}

// Done is a call that was executed.
type Done struct {
	Sequence uint64
	Reply    []byte // empty: not kept
}

// Find returns a remembered call, or nil.
func (s *Session) Find(sequence uint64) *Done {
	i, found := s.place(sequence)
	if !found {
		return nil
	}
	return &s.done[i]
}

func (s *Session) place(sequence uint64) (int, bool) {
	return slices.BinarySearchFunc(s.done, sequence, func(d Done, sequence uint64) int {
		return cmp.Compare(d.Sequence, sequence)
	})
}

// Remembered returns the number of remembered calls.
func (s *Session) Remembered() int { return len(s.done) }

// Add records a newly executed call, including its reply unless that is too long. It discards calls that are too far
// behind the highest sequence number, and drops the oldest replies when their total size exceeds the limit.
func (s *Session) Add(sequence uint64, reply []byte) {
	if len(reply) > SessionReplyMax {
		reply = nil
	}
	i, _ := s.place(sequence)
	s.done = slices.Insert(s.done, i, Done{sequence, reply})
	s.Highest = max(s.Highest, sequence)
	s.trim()
}

// trim enforces the limits of a session.
func (s *Session) trim() {
	if s.Highest > SessionWindow {
		s.Forget(s.Highest - SessionWindow)
	}
	size := 0
	for i := len(s.done) - 1; i >= 0; i-- {
		size += len(s.done[i].Reply)
		if size > sessionRepliesMax {
			s.done[i].Reply = nil
		}
	}
}

// Forget forgets the calls up to a sequence number. None of them will be executed any more.
func (s *Session) Forget(sequence uint64) {
	if sequence <= s.Floor {
		return
	}
	s.Floor = sequence
	i, found := s.place(sequence)
	if found {
		i++
	}
	s.done = slices.Delete(s.done, 0, i)
}

// Merge merges in another shard's session of the same name, and reports whether s changed.
func (s *Session) Merge(other *Session) (changed bool) {
	changed = other.Floor > s.Floor || other.Highest > s.Highest
	s.Forget(other.Floor)
	s.Highest = max(s.Highest, other.Highest)
	for _, d := range other.done {
		switch known := s.Find(d.Sequence); {
		case d.Sequence <= s.Floor, known != nil && (len(known.Reply) > 0 || len(d.Reply) == 0):
			continue
		case known != nil:
			known.Reply = d.Reply
		default:
			i, _ := s.place(d.Sequence)
			s.done = slices.Insert(s.done, i, d)
		}
		changed = true
	}
	s.trim()
	return changed
}

// ParseSession decodes a session that comes from another shard. The replies share the memory of b.
func ParseSession(b []byte) (*Session, error) {
	s, err := decodeSession(b)
	if err != nil || len(s.done) > SessionWindow {
		return nil, errSession
	}
	for _, d := range s.done {
		if len(d.Reply) == 0 {
			continue
		}
		if _, err := resp.ParseStored(d.Reply); err != nil {
			return nil, errSession
		}
	}
	return s, nil
}

// WithoutReplies returns a stored session that remembers the same calls, and none of their replies.
func WithoutReplies(stored []byte) ([]byte, error) {
	s, err := decodeSession(stored)
	if err != nil {
		return nil, err
	}
	for i := range s.done {
		s.done[i].Reply = nil
	}
	return s.encode(), nil
}

// encode serializes the session's numeric fields as varints, followed by each call's sequence delta and reply. The
// birth, if any, comes first and is introduced by a 0, which is not a valid TTL.
func (s *Session) encode() []byte {
	var b []byte
	if s.Born != 0 {
		b = binary.AppendUvarint([]byte{0}, s.Born)
	}
	b = binary.AppendUvarint(b, uint64(s.TTL))
	b = binary.AppendUvarint(b, s.Floor)
	b = binary.AppendUvarint(b, s.Highest)
	last := s.Floor
	for i := range s.done {
		d := &s.done[i]
		b = binary.AppendUvarint(b, d.Sequence-last)
		b = append(binary.AppendUvarint(b, uint64(len(d.Reply))), d.Reply...)
		last = d.Sequence
	}
	return b
}

// decodeSession decodes a stored session. The replies share the memory of b.
func decodeSession(b []byte) (*Session, error) {
	damaged := false
	number := func() uint64 {
		n, size := binary.Uvarint(b)
		if size <= 0 {
			damaged = true
			return 0
		}
		b = b[size:]
		return n
	}
	s := &Session{TTL: int64(number())}
	if s.TTL == 0 {
		s.Born = number()
		s.TTL = int64(number())
	}
	s.Floor = number()
	s.Highest = number()
	last := s.Floor
	for len(b) > 0 && !damaged {
		step := number()
		size := number()
		if step == 0 || last+step < last || size > uint64(len(b)) {
			return nil, errSession
		}
		last += step
		s.done = append(s.done, Done{last, b[:size:size]})
		b = b[size:]
	}
	if damaged || s.TTL <= 0 || last > s.Highest && len(s.done) > 0 {
		return nil, errSession
	}
	return s, nil
}

// FindSession returns the named session and its expiry time, or nil.
func FindSession(r Rows, name []byte) (s *Session, expireAt int64) {
	row := table{r, keyspace.SessionDB}.row(name)
	if row == nil {
		return nil, 0
	}
	s, err := decodeSession(row.Value)
	if err != nil {
		r.Fail(fmt.Errorf("session %q: %w", layout.Shorten(name), err))
		return nil, 0
	}
	return s, row.ExpireAt
}

// SessionRow returns the row of a session that is used at now.
func SessionRow(s *Session, now int64) datatype.Row {
	return datatype.Row{Kind: datatype.String, ExpireAt: now + s.TTL, Value: s.encode()}
}

// DropSession deletes a session and reports whether it existed.
func DropSession(r Rows, name []byte) bool { return table{r, keyspace.SessionDB}.delete(name) }

// PutSession stores a session's row without enforcing SessionsMax.
func PutSession(r Rows, name []byte, row datatype.Row) {
	defer r.Use(r.Use(keyspace.SessionDB))
	r.PutShared(name, row)
}
