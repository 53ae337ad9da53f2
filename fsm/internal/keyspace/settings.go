package keyspace

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/cluster/startup"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/replication"
)

// Settings are what CONFIG SET changes for the whole cluster. They are part of the state.
type Settings struct {
	Limit   Limit // zero: never set
	Packing datatype.Packing
	Events  EventClass // published for subscribers: see Txn.Notify
	// Instructions limits the instructions of a script in the log.
	Instructions int64
	// Commands is the enabled version of the application's custom commands, which all nodes support.
	Commands int64

	// Each of the following fields has its own row, which older releases ignore.
	Version uint32 // of the cluster; 0 means 1: see Txn.Version
	UnitMB  uint32 // how many megabytes a call or a transaction may change; 0: the default
	Fsync   Fsync
	Chosen  uint32 // a bit for each of the other settings that was ever set: see command.WasSet

	Following Following

	Limits DatabaseLimits
	// Approximates lets searches for vectors use partitions. It is set in a new cluster, but not by an upgrade.
	Approximates bool
	// LastMessage is the index of the last entry in which a call has published a plain message at a cache shard.
	// It is not configurable, but Settings is the replicated state that a server can read without a request.
	LastMessage uint64
	Replication replication.State
	Startup     startup.Stored
}

// Fsync indicates when the nodes sync their logs.
type Fsync uint32

// The values of Fsync.
const (
	FsyncDefault  Fsync = iota // never set; the same as FsyncAlways
	FsyncAlways                // before a write is acknowledged
	FsyncEverySec              // within a second
)

const settingsNumbers = 18

// numbers returns all numbers in the order of the stored row. The last number is stored only if it is not 0,
// because the first release does not know it.
func (s *Settings) numbers() [settingsNumbers]*int64 {
	l, p := &s.Limit, &s.Packing
	return [...]*int64{
		&l.MaxMemory, &l.Samples, &l.LogFactor, &l.DecayTime,
		&p.HashEntries, &p.HashValue, &p.IntsetEntries, &p.SetEntries, &p.SetValue, &p.ZSetEntries, &p.ZSetValue,
		&p.ListSize, &p.StreamBytes, &p.StreamEntries, &p.SparseBytes, (*int64)(&s.Events),
		&s.Instructions, &s.Commands,
	}
}

// Valid reports whether the values are in range.
func (s Settings) Valid() bool {
	if s.Limit != (Limit{}) && !s.Limit.Valid() || s.Packing.ListSize < math.MinInt32 ||
		s.Packing.ListSize > math.MaxInt32 {
		return false
	}
	for _, n := range s.numbers() {
		if *n < 0 && n != &s.Packing.ListSize {
			return false
		}
	}
	return s.Limits.valid()
}

// encode returns the stored row. It is short enough to be inlined, so that State.Hash allocates nothing.
func (s *Settings) encode() []byte { return s.appendTo(make([]byte, 0, 1+8*settingsNumbers)) }

func (s *Settings) appendTo(b []byte) []byte {
	numbers := s.numbers()
	b = append(b, byte(s.Limit.Policy))
	for i, n := range numbers {
		if i < len(numbers)-1 || *n != 0 {
			b = binary.BigEndian.AppendUint64(b, uint64(*n))
		}
	}
	return b
}

func decodeSettings(b []byte) (s Settings, err error) {
	numbers := s.numbers()
	size := 1 + 8*len(numbers)
	if len(b) != size && len(b) != size-8 {
		return s, fmt.Errorf("settings row of %d bytes, want %d or %d", len(b), size-8, size)
	}
	s.Limit.Policy = Policy(b[0])
	for i, n := range numbers[:(len(b)-1)/8] {
		*n = int64(binary.BigEndian.Uint64(b[1+8*i:]))
	}
	if !s.Valid() {
		return s, errors.New("settings row is out of bounds")
	}
	return s, nil
}

// readSettings returns the stored settings, or the defaults if none were ever set.
func readSettings(r pebble.Reader) (Settings, error) {
	b, err := readMeta(r, metaSettings)
	if err != nil || b == nil {
		return Settings{Packing: datatype.DefaultPacking}, err
	}
	return decodeSettings(b)
}

func readReplication(r pebble.Reader) (replication.State, error) {
	b, err := readMeta(r, metaReplication)
	if err != nil || b == nil {
		return replication.State{}, err
	}
	return replication.Decode(b)
}

// replicationSum is 0 in a cluster that has never used replication.
func (s *Settings) replicationSum() uint64 {
	if s.Replication == (replication.State{}) {
		return 0
	}
	return xxhash.Sum64(s.Replication.Encode())
}

// EventClass is a set of event classes, and of the two kinds of channels for them.
type EventClass int64
