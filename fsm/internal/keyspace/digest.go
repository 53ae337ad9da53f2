package keyspace

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// digestTable hashes the rows of one table. It leaves out the space, whose number is not part of the logical state.
func digestTable(h *xxhash.Digest, r pebble.Reader, table byte, space uint32) error {
	it, err := r.NewIter(layout.SpaceOptions(table, space))
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		value, err := layout.WholeRow(r, it.Key(), it.Value())
		if err != nil {
			return errors.Join(err, it.Close())
		}
		key := it.Key()[layout.SpacePrefix:]
		writeNumbers(h, uint64(len(key)), uint64(len(value)))
		h.Write(key)
		h.Write(value)
	}
	return it.Close()
}

func writeNumbers(h *xxhash.Digest, numbers ...uint64) {
	var b [8]byte
	for _, n := range numbers {
		binary.BigEndian.PutUint64(b[:], n)
		h.Write(b[:])
	}
}

// Hash returns a hash of the whole logical state at a given log time. An empty database adds nothing, so that this is
// cheap enough for every entry.
func (ks *State) Hash(time int64) uint64 {
	h := layout.Mix(uint64(time)+layout.Golden) + ks.shardSum() + ks.Settings.Limits.sum()
	if ks.Settings != (Settings{Packing: datatype.DefaultPacking}) {
		h += xxhash.Sum64(ks.Settings.encode())
	}
	if ks.Version != 0 {
		h += layout.Mix(ks.Version ^ layout.Golden)
	}
	if s := &ks.Settings; s.Version >= gate.VersionInState {
		h += layout.Mix((uint64(s.UnitMB)<<32 | uint64(s.Version)) * layout.Golden)
		h += layout.Mix(ks.MetaSum+layout.Golden) + layout.Mix(ks.spacesSum()) + uint64(s.Fsync)*layout.Golden +
			s.Following.sum()
	}
	if chosen := ks.Settings.Chosen; chosen != 0 {
		h += layout.Mix(uint64(chosen)<<32 + layout.Golden)
	}
	if ks.Settings.Approximates {
		h = layout.Mix(h)
	}
	h += ks.Settings.LastMessage*layout.Golden + ks.Settings.replicationSum() + ks.absenceSum()
	h += ks.Settings.Startup.Sum()
	if ks.Timestamp != 0 {
		h += layout.Mix(uint64(ks.Timestamp) * layout.Golden)
	}
	if ks.Ahead != 0 {
		h += layout.Mix(uint64(ks.Ahead) - layout.Golden)
	}
	for i := range ks.DBs {
		if d := &ks.DBs[i]; d.Keys != 0 {
			h += layout.Mix(layout.Mix(layout.Mix(layout.Mix(d.Sum+uint64(i+1)*layout.Golden)+uint64(d.Keys))+
				uint64(d.Expires)) + uint64(d.Bytes) + d.Arrived*layout.Golden)
		}
	}
	return h
}

// spacesSum hashes all space numbers. The numbers are arbitrary, but nodes that disagree on them have diverged, even if
// all databases are empty.
func (ks *State) spacesSum() uint64 {
	h := uint64(ks.nextSpace)
	for i := range ks.DBs[:PopDB] { // that one is never flushed, and older releases lack it
		h = h*layout.Golden + uint64(ks.DBs[i].Space)
	}
	return h
}

// Digest hashes the logical state at the given log time by reading every row from r. Unlike Hash, it does not rely on
// the running checksums.
func (ks *State) Digest(r pebble.Reader, time int64) (uint64, error) {
	h := xxhash.New()
	writeNumbers(h, uint64(time), ks.Version)
	h.Write(ks.Settings.encode())
	if s := &ks.Settings; s.Version >= gate.VersionInState {
		writeNumbers(h, uint64(s.Version), uint64(s.UnitMB))
	}
	if ks.Ahead != 0 {
		writeNumbers(h, uint64(ks.Ahead))
	}
	if ks.Settings.Approximates {
		writeNumbers(h, 1)
	}
	if last := ks.Settings.LastMessage; last != 0 {
		writeNumbers(h, last)
	}
	if ks.Timestamp != 0 {
		writeNumbers(h, uint64(ks.Timestamp))
	}
	if sum := ks.Settings.Following.sum(); sum != 0 {
		writeNumbers(h, sum)
	}
	if sum := ks.Settings.Limits.sum(); sum != 0 {
		writeNumbers(h, sum)
	}
	if sum := ks.Settings.replicationSum(); sum != 0 {
		writeNumbers(h, sum)
	}
	if sum := ks.Settings.Startup.Sum(); sum != 0 {
		writeNumbers(h, sum)
	}
	if sum := ks.shardSum(); sum != 0 {
		writeNumbers(h, sum)
	}
	if sum := ks.absenceSum(); sum != 0 {
		writeNumbers(h, sum)
	}
	for db, d := range ks.everyDB() {
		if db >= Databases && d.Keys == 0 {
			continue
		}
		writeNumbers(h, uint64(db), uint64(d.Keys), uint64(d.Expires), uint64(d.Bytes))
		for _, table := range []byte{layout.TableRow, layout.TablePage, layout.TableExpiry} {
			if err := digestTable(h, r, table, d.Space); err != nil {
				return 0, fmt.Errorf("digest of database %d: %w", db, engine.Classify(err))
			}
		}
	}
	return h.Sum64(), nil
}
