package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// ID identifies a stream.
type ID struct {
	// Lineage identifies a history in which no write was lost. It is 0 until State.EnsureLineage assigns one.
	Lineage uint64
	// Generation changes whenever the stream omits a change, so that replicas need a full sync.
	Generation uint64
}

// idFormat starts with a fixed prefix that distinguishes Redoubt's ids from Redis's random ones.
const idFormat = "7ed0b7ed%016x%016x"

// String returns the replication id of the protocol.
func (id ID) String() string { return fmt.Sprintf(idFormat, id.Lineage, id.Generation) }

// ParseID parses a replication id. It returns the zero ID if Redoubt did not generate it.
func ParseID(text string) (id ID) {
	if _, err := fmt.Sscanf(text, idFormat, &id.Lineage, &id.Generation); err != nil {
		return ID{}
	}
	return id
}

// Position is the end of the first Offset bytes of a stream. Offsets keep growing from one ID to the next.
type Position struct {
	ID     ID
	Offset int64
}

// FenceReplicas is the lowest value of min-replicas-to-write that is a write fence.
const FenceReplicas = 99

// State is a part of the replicated state. Its fields are stored in this order.
type State struct {
	Position
	FenceOffset int64 // the offset when the fence was raised; only deletions and heartbeats follow it
	Heartbeat   int64 // the time of day in milliseconds when a replica was last online, or the target was set
	// Lost holds the offsets of the most recent replicas found to be ahead of the cluster. They must still be rejected
	// after new writes have reused those offsets.
	Lost        [4]int64
	MinReplicas int32 // the setting min-replicas-to-write
	Target      Target
	DB          uint8 // the database that the stream has selected, or selectOnce or selectAlways
	// Confirmed is set once an operator has set the target after the cluster was bootstrapped or last lost writes. A
	// configuration file does not count, because it would apply equally to an empty cluster.
	Confirmed bool
}

// Encode returns the stored form.
func (s State) Encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, s) // all fields have a fixed size
	return b
}

// Decode is the inverse of Encode.
func Decode(b []byte) (s State, err error) {
	if n, err := binary.Decode(b, binary.BigEndian, &s); err != nil || n != len(b) || int(s.Target) >= len(targets) {
		return State{}, fmt.Errorf("invalid replication state %x", b)
	}
	return s, nil
}

// IsFenced reports whether the cluster rejects the writes of clients.
func (s State) IsFenced() bool { return s.MinReplicas >= FenceReplicas }

// IsInUse reports whether there is a target or a fence. Both exclude sharding.
func (s State) IsInUse() bool { return s.Target != None || s.IsFenced() }

// SetMinReplicas changes min-replicas-to-write.
func (s *State) SetMinReplicas(n int32) {
	if !s.IsFenced() {
		s.FenceOffset = s.Offset
	}
	s.MinReplicas = n
}

// Values of State.DB that are no database, so that the next command is preceded by SELECT.
const (
	selectOnce = math.MaxUint8 - 1 + iota
	selectAlways
)

// BeginSelecting makes each transaction begin with SELECT, up to the first one after EndSelecting. Change capture tools
// ignore the database that an RDB file names, and need a SELECT after a full sync. The log does not know the position
// of that file, only that it lies between two calls.
func (s *State) BeginSelecting() { s.DB = selectAlways }

// EndSelecting ends the effect of BeginSelecting, if any.
func (s *State) EndSelecting() { s.DB = min(s.DB, selectOnce) }

// WillSelect reports whether the next command is preceded by SELECT, whatever its database.
func (s State) WillSelect() bool { return s.DB >= selectOnce }

// StartDB returns the database in which a replica starts at this position.
func (s State) StartDB() int64 {
	if s.WillSelect() {
		return 0
	}
	return int64(s.DB)
}

// Break begins a new generation. It skips an offset, so that no replica of the old one seems to have reached a fence.
// That also keeps streams from starting at offset 0, which RedisShake never acknowledges.
func (s *State) Break(random uint64) {
	s.ID.Generation = random
	s.Offset++
}

// EndLineage is called when the cluster may lack writes that it has sent to replicas.
func (s *State) EndLineage() {
	s.ID.Lineage = 0
	s.Lost = State{}.Lost
	s.Confirmed = false
}

// EnsureLineage starts a lineage if there is none. EndLineage cannot do so itself, because the initial members of a
// restored cluster share no random seed until their first log entry.
func (s *State) EnsureLineage(random uint64) {
	if s.ID.Lineage == 0 {
		s.ID.Lineage = random | 1
	}
}

const override = ". To overwrite the replica, send it REPLICAOF NO ONE, and then REPLICAOF again"

var (
	errLineage = errors.New("the replica has the data of another cluster, or of this one before it was emptied or " +
		"restored" + override)
	errAhead       = errors.New("the replica has writes that this cluster has lost" + override)
	errUnconfirmed = errors.New("this cluster is new or restored, and the replica does not say whose data it has. " +
		"To overwrite such replicas, send CONFIG SET replicate-for to a node")
)

// Admit returns an error if the cluster must not overwrite a replica that presents this ID and offset. An ID generated
// by Redis shows that an operator deliberately sent REPLICAOF to a master. The ID "?" proves nothing, since a restarted
// replica may forget its position but keep its data.
func (s *State) Admit(id string, offset int64) error {
	switch lineage := ParseID(id).Lineage; {
	case id == "?" && !s.Confirmed:
		return errUnconfirmed
	case lineage == 0:
	case lineage != s.ID.Lineage:
		return errLineage
	case offset > 0 && slices.Contains(s.Lost[:], offset):
		return errAhead
	case offset > s.Offset:
		copy(s.Lost[1:], s.Lost[:])
		s.Lost[0] = offset
		s.Confirmed = false // the replica may restart, and forget its position
		return errAhead
	}
	return nil
}
