package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// Settings are what CONFIG SET changes for the whole cluster. They are part of the state.
type Settings struct {
	Limit   Limit // zero: never set
	Packing Packing
	Events  EventClass // published for subscribers: see Txn.Notify
	// Instructions limits the instructions of a script in the log.
	Instructions int64
	// Commands is the version of a program's own commands that all nodes know, and that may be used.
	Commands int64

	// Each of these has a row of its own, which older releases ignore.
	Version uint32 // of the cluster; 0 means 1: see Txn.Version
	UnitMB  uint32 // see unit.go
	Fsync   Fsync

	Following Following
}

// Fsync says when the nodes sync their logs.
type Fsync uint32

// The values of Fsync.
const (
	FsyncDefault  Fsync = iota // never set, as FsyncAlways
	FsyncAlways                // before a write is acknowledged
	FsyncEverySec              // within a second
)

// Packing has the sizes up to which Redis keeps values in their compact encoding. OBJECT ENCODING and the
// order of elements depend on it. After a change of these settings, a value keeps its encoding until it is
// written.
type Packing struct {
	HashEntries, HashValue int64 // fields of a hash; bytes of a field or value
	IntsetEntries          int64 // members of a set of integers
	SetEntries, SetValue   int64 // members of a set; bytes of a member
	ZSetEntries, ZSetValue int64
	ListSize               int64 // elements of a list or, if negative, a size class
	StreamBytes            int64 // of a stream block; 0: no limit
	StreamEntries          int64 // of a stream block; 0: no limit
	SparseBytes            int64 // of a HyperLogLog
}

// DefaultPacking has Redis's defaults.
var DefaultPacking = Packing{HashEntries: 512, HashValue: 64, IntsetEntries: 512, SetEntries: 128, SetValue: 64,
	ZSetEntries: 128, ZSetValue: 64, ListSize: -2, StreamBytes: 4096, StreamEntries: 100, SparseBytes: 3000}

// numbers returns all numbers in the order of the stored row. The last one was added later and is stored
// only if it is not 0.
func (s *Settings) numbers() [18]*int64 {
	l, p := &s.Limit, &s.Packing
	return [...]*int64{&l.MaxMemory, &l.Samples, &l.LogFactor, &l.DecayTime,
		&p.HashEntries, &p.HashValue, &p.IntsetEntries, &p.SetEntries, &p.SetValue, &p.ZSetEntries, &p.ZSetValue,
		&p.ListSize, &p.StreamBytes, &p.StreamEntries, &p.SparseBytes, (*int64)(&s.Events), &s.Instructions, &s.Commands}
}

// Valid reports whether the values are in range.
func (s Settings) Valid() bool {
	if s.Limit != (Limit{}) && !s.Limit.Valid() || s.Packing.ListSize < math.MinInt32 || s.Packing.ListSize > math.MaxInt32 {
		return false
	}
	for _, n := range s.numbers() {
		if *n < 0 && n != &s.Packing.ListSize {
			return false
		}
	}
	return true
}

func (s Settings) encode() []byte {
	numbers := s.numbers()
	b := append(make([]byte, 0, 1+8*len(numbers)), byte(s.Limit.Policy))
	for i, n := range numbers {
		if i < len(numbers)-1 || *n != 0 {
			b = binary.BigEndian.AppendUint64(b, uint64(*n))
		}
	}
	return b
}

func decodeSettings(b []byte) (s Settings, err error) {
	numbers := s.numbers()
	most := 1 + 8*len(numbers)
	if len(b) != most && len(b) != most-8 {
		return s, fmt.Errorf("settings row of %d bytes, want %d or %d", len(b), most-8, most)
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
		return Settings{Packing: DefaultPacking}, err
	}
	return decodeSettings(b)
}

// Settings returns the settings of the cluster.
func (m *Machine) Settings() Settings { return *m.memory.settings.Load() }

// Settings returns the settings of the cluster.
func (tx *Txn) Settings() Settings { return tx.ks.settings }

// Packing returns the Packing of the settings. It must not be changed.
func (tx *Txn) Packing() *Packing { return &tx.ks.settings.Packing }

// SetSettings changes the settings of the cluster.
func (tx *Txn) SetSettings(s Settings) {
	switch {
	case !tx.write:
		tx.Fail(errWriteInRead)
	case !s.Valid():
		tx.Fail(fmt.Errorf("settings %+v are out of bounds", s))
	}
	if tx.err == nil {
		tx.ks.settings = s
	}
}
