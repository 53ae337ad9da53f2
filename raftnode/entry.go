package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"redoubt/internal/cluster/history"
	"redoubt/internal/system/fault"
)

// errEntry marks a log entry that is damaged.
var errEntry = errors.New("malformed log entry")

// newerEntry returns the error for an entry of a kind that this version does not know.
func newerEntry(kind string) error { return fmt.Errorf("%s: it was %w", kind, fault.ErrNewerData) }

// The first byte of an entry's data is its kind. A kind whose layout changes gets a new number.
const (
	entryBatch   = 1 // proposals: a header, then each proposal with its identity
	entryMember  = 2 // a Member, as JSON: the address and incarnation that a node announces
	entryVersion = 4 // a versionEntry, as JSON
	// entryAhead is an entryBatch whose log time differs from the time of day. Its header holds both, in that order.
	entryAhead       = 5
	entryAttendance  = 6 // an attendanceEntry, as JSON
	entryReadmission = 7 // a healing.Readmission, as JSON

	entryHistory = history.EntryKind // a history.Event, as JSON
)

// The largest sizes of the header of an entry with proposals, and of the header of each proposal.
const (
	batchHeadMax    = 32 // kind, times and seed take 29 bytes at most
	proposalHeadMax = 8 + 2*binary.MaxVarintLen64
)

// Entry is one committed log entry, as the StateMachine gets it. Entries that concern only the group, such as
// the empty one of a new leader, have no proposals, but count as applied.
type Entry struct {
	Index, Term uint64
	// Time is the log time, in ms since the epoch, or 0 if the entry has none. It may go back a little when the leader
	// changes. A StateMachine that needs monotonic time takes the maximum so far, which is the same on every node.
	// Ahead is Time minus the time of day.
	Time, Ahead int64
	// Seed is a random number that the leader chose. From cluster version 4 on, its last three decimal digits are the
	// microseconds that Time lacks.
	Seed      uint64
	Proposals []Committed
	// Meta is the group's metadata from this entry on, for StateMachine.State. nil means no change.
	Meta []byte

	AcceptsLoss bool // the operator gives up acknowledged writes with this entry
}

// Committed is one proposal in a committed entry.
type Committed struct {
	Payload []byte
	Local   *Proposal // the waiting proposal on the node that made it; nil on all others
}

// entryHead starts the data of an entry with proposals.
func entryHead(dst []byte, timeMS, aheadMS int64, seed uint64) []byte {
	if aheadMS == 0 {
		dst = binary.AppendUvarint(append(dst, entryBatch), uint64(timeMS))
	} else {
		dst = binary.AppendUvarint(append(dst, entryAhead), uint64(timeMS))
		dst = binary.AppendUvarint(dst, uint64(max(timeMS-aheadMS, 0)))
	}
	return binary.BigEndian.AppendUint64(dst, seed)
}

// isBatch reports whether an entry's data holds proposals. data must not be empty.
func isBatch(data []byte) bool { return data[0] == entryBatch || data[0] == entryAhead }

// appendProposal adds one proposal to the data of an entry. rest belongs to the payload.
func appendProposal(dst []byte, origin, seq uint64, payload []byte, rest ...[]byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, origin)
	dst = binary.AppendUvarint(dst, seq)
	return appendBytes(dst, payload, rest...)
}

// decodeBatch decodes an entry with proposals and calls each for every one. The payloads alias data.
func decodeBatch(data []byte, each func(origin, seq uint64, payload []byte)) (e Entry, err error) {
	if len(data) == 0 || !isBatch(data) {
		return Entry{}, errEntry
	}
	r := reader{b: data}
	kind := r.byte()
	e.Time = int64(r.uvarint())
	timeOfDay := e.Time
	if kind == entryAhead {
		timeOfDay = int64(r.uvarint())
	}
	e.Ahead, e.Seed = e.Time-timeOfDay, r.uint64()
	for len(r.b) > 0 && !r.bad {
		origin, seq := r.uint64(), r.uvarint()
		payload := r.bytes()
		if !r.bad {
			each(origin, seq, payload)
		}
	}
	if r.bad || e.Time < 0 || timeOfDay < 0 {
		return Entry{}, errEntry
	}
	return e, nil
}

func decodeMember(data []byte) (Member, error) {
	var m Member
	if err := json.Unmarshal(data[1:], &m); err != nil {
		return m, fmt.Errorf("%w: member: %w", errEntry, err)
	}
	return m, nil
}

// reader decodes values from the front of b. After a failure bad is set and all further values are zero, so
// that callers check once at the end.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) byte() byte {
	if len(r.b) < 1 {
		r.bad = true
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) uint64() uint64 {
	if len(r.b) < 8 {
		r.bad = true
		return 0
	}
	v := binary.BigEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad = true
		return 0
	}
	r.b = r.b[n:]
	return v
}

// bytes reads a length and that many bytes, which alias b.
func (r *reader) bytes() []byte {
	n := r.uvarint()
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}
