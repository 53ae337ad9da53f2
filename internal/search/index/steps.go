package index

import (
	"encoding/binary"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// A step costs about 5 ms. The command that begins the work does several steps' worth, so that small databases are done
// at once.
const (
	stepCost   = 50_000
	firstSteps = 8
	// firstKeysMax is roughly how many keys those steps can list. In a larger database, the command leaves the scan to
	// background steps.
	firstKeysMax = 20_000
)

const (
	batchBytes         = 400 // of the keys in one entry of the backlog
	listedBytesPerUnit = 4
)

// firstPortion returns the cost threshold at which a command leaves the remaining work to background steps.
func firstPortion(db Database) int64 { return db.Cost() + db.Scaled(firstSteps*stepCost) }

// Step does a bounded part of building, improving or dropping one index, and reports whether there was any work. Unless
// grow is set, it only drops, and paused says whether other work waits. costMax may shorten the step.
func Step(db Database, grow bool, costMax int64) (worked, paused bool) {
	const costMin = stepCost / 32
	cost := min(db.Scaled(stepCost), max(costMax, costMin))
	until := db.Cost() + cost
	var improve func(until int64) // waits for all builds and drops, which change the results of searches
	for _, d := range catalogOf(db).all {
		if d.dropped {
			if !deleteDocuments(db, d, until) {
				prepareNextScan(db)
			}
			return true, false
		}
		x := Open(db, d)
		if x.isBuilding() && grow {
			x.build(until)
			if !x.isBuilding() {
				prepareNextScan(db)
			}
			return true, false
		}
		paused = paused || x.isBuilding()
		if improve == nil {
			improve = x.nextImprovement()
		}
	}
	if improve == nil || !grow {
		return false, paused || improve != nil
	}
	improve(db.Cost() + cost)
	return true, false
}

// nextImprovement returns the next background optimisation for the index, or nil. The returned function works until the
// call's cost reaches until, then saves the index.
func (x *Index) nextImprovement() func(until int64) {
	switch {
	case x.hasSecondFormat() && !x.isConverted():
		return x.convert
	case x.unpartitioned() != nil:
		return x.partition
	}
	return nil
}

// prepareNextScan prepares for the scan of any waiting build. It is called after an index's last step, because that
// index's pages have filled the buffers in the meantime.
func prepareNextScan(db Database) {
	if slices.ContainsFunc(catalogOf(db).all,
		func(d *Definition) bool { return !d.dropped && Open(db, d).scanning != 0 }) {
		db.PrepareScan()
	}
}

// begin stores a new or altered index. If scan is set, it indexes the existing keys, from the first one on.
func (x *Index) begin(scan bool) {
	if scan {
		x.scanning = 1
		x.cursor = 0
		x.scanned = 0
	}
	if scan && x.db.Keys() <= x.db.Scaled(firstKeysMax) {
		x.build(firstPortion(x.db))
	} else {
		x.save()
		if scan {
			x.db.PrepareScan()
		}
	}
	if x.isBuilding() {
		x.db.ScheduleSteps()
	}
}

func (x *Index) isBuilding() bool { return x.scanning != 0 || x.backlog().Count != 0 }

// build indexes existing keys until the call's cost reaches until. Keys that change during a build are handled by
// Update, and indexing a key twice is harmless.
//
// All keys are listed before any is indexed. A scan forces a write buffer flush that stalls the log, and interleaved
// indexing would keep refilling the buffer with scattered pages.
func (x *Index) build(until int64) {
	if x.scanning != 0 {
		x.scan(until)
	}
	if x.scanning == 0 {
		x.indexBacklog(until)
	}
	x.save()
}

// scan adds the next documents of the keyspace to the backlog.
func (x *Index) scan(until int64) {
	type batch struct {
		number uint64
		keys   []byte
	}
	var batches []batch
	x.cursor = x.db.Scan(x.cursor, func(key []byte, row *datatype.Row) bool {
		x.scanned++
		if x.accepts(row) && x.covers(key) {
			if len(batches) == 0 || len(batches[len(batches)-1].keys)+len(key) > batchBytes {
				batches = append(batches, batch{number: x.scanned})
			}
			last := &batches[len(batches)-1]
			last.keys = appendBytes(last.keys, key)
			x.db.AddCost(1 + int64(len(key))/listedBytesPerUnit)
		}
		return x.db.Cost() < until
	})
	for _, b := range batches { // what this replaces is from before FT.ALTER, and the new scan lists it again
		x.backlog().Put(appendDoc(nil, b.number), b.keys)
	}
	if x.cursor == 0 {
		x.scanning = 0
	}
}

// indexBacklog indexes the first key of the backlog, and more until the call has reached a cost.
func (x *Index) indexBacklog(until int64) {
	for more := true; more && x.backlog().Count != 0; {
		var c btree.Cursor
		x.backlog().SeekRank(&c, 0)
		if !c.Valid() {
			return
		}
		keys := decoder(c.Value())
		for ; more && len(keys) > 0; more = x.db.Cost() < until {
			key := keys.bytes()
			indexes := len(catalogOf(x.db).covering(nil, key))
			x.db.AddCost(int64(indexes))
			x.update(key, x.db.Document(key), limitsFor(indexes))
		}
		if len(keys) > 0 {
			c.Set(keys)
		} else {
			c.Remove()
		}
	}
}

// progress estimates the completed fraction of a build.
func (x *Index) progress() float64 {
	var c btree.Cursor
	x.backlog().SeekRank(&c, 0)
	if x.scanning != 0 || !c.Valid() {
		return 0
	}
	return min(float64(binary.BigEndian.Uint64(c.Key()))/float64(x.scanned+1), 0.99)
}

func (x *Index) covers(key []byte) bool {
	x.db.AddCost(int64(len(x.Prefixes)) / 8)
	return slices.ContainsFunc(x.Prefixes, func(p string) bool {
		return len(p) <= len(key) && string(key[:len(p)]) == p
	})
}

// deleteDocuments deletes a dropped index's documents until the call's cost reaches until, and reports whether any
// remain. If none do, it removes the index.
func deleteDocuments(db Database, d *Definition, until int64) (more bool) {
	for {
		x := Open(db, d)
		var c btree.Cursor
		x.keys().SeekRank(&c, 0)
		if !c.Valid() {
			remove(db, d)
			return false
		}
		key := c.Key()
		c.Remove()
		x.save()
		db.DeleteDocument(key)
		if db.Cost() >= until {
			return true
		}
	}
}
