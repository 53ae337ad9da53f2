package keyspace

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/fault"
)

// formatVersion is the version of the keys and rows in the engine. A machine rejects all others.
const formatVersion = 4

// Initialize writes the format and the first settings into an empty engine. Otherwise it checks the format.
func Initialize(db *pebble.DB, version, unitMB uint32) error {
	it, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	found := it.First()
	if err := it.Close(); err != nil || found {
		return cmp.Or(err, CheckFormat(db))
	}
	err = db.Set(metaFormat, []byte{formatVersion}, pebble.NoSync)
	if err != nil || version < gate.VersionInState {
		return err
	}
	if version >= gate.IndexStructures {
		err = db.Set(metaApproximates, encodeFlag(true), pebble.NoSync)
	}
	return errors.Join(err, db.Set(metaCluster, binary.BigEndian.AppendUint32(nil, version), pebble.NoSync),
		db.Set(metaUnitMB, binary.BigEndian.AppendUint32(nil, unitMB), pebble.NoSync))
}

// CheckFormat returns an error unless the engine has the format that this release reads.
func CheckFormat(r pebble.Reader) error {
	b, err := readMeta(r, metaFormat)
	switch {
	case err != nil:
		return err
	case len(b) != 1:
		return damage.Errorf("no format version: not the state of a replica")
	case b[0] > formatVersion:
		return fmt.Errorf("the state has format %d: it was %w, this one reads %d",
			b[0], fault.ErrNewerData, formatVersion)
	case b[0] < formatVersion:
		return fmt.Errorf("the state has format %d, and this version reads only format %d", b[0], formatVersion)
	}
	return nil
}

// readMeta returns a copy of a row of the meta table, or nil.
func readMeta(r pebble.Reader, name []byte) ([]byte, error) {
	b, closer, err := r.Get(name)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read meta row %q: %w", name, engine.Classify(err))
	}
	b = bytes.Clone(b)
	return b, closer.Close()
}

const appliedSize = 8 + 8 + 8

// WriteApplied adds the position and time of the last entry to a batch, and the caller's meta data unless it is nil.
func WriteApplied(to *pebble.Batch, p Position, time int64, meta []byte) error {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, appliedSize), p.Index)
	b = binary.BigEndian.AppendUint64(b, p.Term)
	if err := to.Set(metaApplied, binary.BigEndian.AppendUint64(b, uint64(time)), nil); err != nil || meta == nil {
		return err
	}
	return to.Set(metaCaller, meta, nil)
}

func decodeApplied(b []byte) (p Position, time int64, err error) {
	if len(b) != appliedSize {
		return p, 0, fmt.Errorf("applied row of %d bytes, want %d", len(b), appliedSize)
	}
	p = Position{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	return p, int64(binary.BigEndian.Uint64(b[16:])), nil
}

// ReadApplied returns what WriteApplied has written last, or zero values.
func ReadApplied(r pebble.Reader) (p Position, time int64, meta []byte, err error) {
	b, err := readMeta(r, metaApplied)
	if b != nil && err == nil {
		p, time, err = decodeApplied(b)
	}
	if err == nil {
		meta, err = readMeta(r, metaCaller)
	}
	return p, time, meta, err
}

// ReadDurable returns the position of the last entry that the engine has flushed.
func ReadDurable(db *pebble.DB) (at Position, err error) {
	it, err := db.NewIter(&pebble.IterOptions{
		LowerBound:                metaApplied,
		UpperBound:                append(slices.Clip(metaApplied), 0),
		OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return at, fmt.Errorf("read durable position: %w", err)
	}
	if it.First() {
		at, _, err = decodeApplied(it.Value())
	}
	return at, errors.Join(err, it.Close())
}

// The keys of the meta table, with the sizes of their values in bytes.
var (
	metaFormat   = []byte{layout.TableMeta, 'f'} // formatVersion
	metaApplied  = []byte{layout.TableMeta, 'a'} // index 8 | term 8 | time 8
	metaCaller   = []byte{layout.TableMeta, 'm'} // opaque data of the caller
	metaSpaces   = []byte{layout.TableMeta, 's'} // the next space 4
	metaSettings = []byte{layout.TableMeta, 'c'} // see Settings
	metaVersion  = []byte{layout.TableMeta, 'v'} // the highest version of a row 8
	metaUnitMB   = []byte{layout.TableMeta, 'u'} // Settings.UnitMB 4
	metaCluster  = []byte{layout.TableMeta, 'n'} // the cluster version 4; missing: 1
	metaAhead    = []byte{layout.TableMeta, 'o'} // State.Ahead 8; missing: 0
	metaFsync    = []byte{layout.TableMeta, 'y'} // Settings.Fsync 4; missing: 0
	metaChosen   = []byte{layout.TableMeta, 'h'} // Settings.Chosen 4; missing: 0

	metaLimits       = []byte{layout.TableMeta, 'l'} // see DatabaseLimits
	metaFollowing    = []byte{layout.TableMeta, 'r'} // see Following
	metaOwnership    = []byte{layout.TableMeta, 'w'} // see Ownership; missing or empty: sharding is off
	metaTimestamp    = []byte{layout.TableMeta, 't'} // State.Timestamp 8; missing: 0
	metaApproximates = []byte{layout.TableMeta, 'x'} // Settings.Approximates 4; missing: 0
	metaLastMessage  = []byte{layout.TableMeta, 'p'} // Settings.LastMessage 8; missing: 0
	metaHidden       = []byte{layout.TableMeta, 'i'} // State.Hidden 24; missing: 0
	metaReplication  = []byte{layout.TableMeta, 'e'} // see replication.State; missing: 0
	metaRemoved      = []byte{layout.TableMeta, 'g'} // State.Removed 8; missing: 0
	metaStartup      = []byte{layout.TableMeta, 'b'} // see startup.Record; missing: none
	metaTraps        = []byte{layout.TableMeta, 'k'} // see Traps; missing or empty: none
)

// metaDB returns the name of the row of a logical database.
func metaDB(db int) []byte { return []byte{layout.TableMeta, 'd', byte(db)} }

// Position is a place in the Raft log.
type Position struct {
	Index, Term uint64
}
