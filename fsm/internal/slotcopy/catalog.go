package slotcopy

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// A ONCE call may be retried after its slot has moved, so the target must know every call that the source has executed.
// The last round therefore merges the sessions.

// Role determines how the target merges imported sessions and libraries.
type Role uint8

const (
	// OwnCatalog is a shard's role before gate.HomeCatalog. If either shard lacks a session, it may have forgotten some
	// of that session's calls, so the session does not survive on the target. A target without slots accepts all
	// sessions.
	OwnCatalog Role = iota
	// HomeCatalog decides which sessions and libraries exist. A move only adds calls to its sessions.
	HomeCatalog
	// CopiedCatalog takes all sessions, and loses none. Its libraries come from the home.
	CopiedCatalog
)

// sessions exports the sessions. If they exceed one piece, earlier rounds also send them, so that the last round only
// has to send the sequence numbers of unchanged sessions. Those are still needed because the target may have opened
// such a session in the meantime.
func (e *exporter) sessions() {
	if !e.round.Last && e.now.Keyspace().DBs[keyspace.SessionDB].Bytes <= int64(e.pieceBytes) {
		return
	}
	since := e.since
	if since != nil && !since.sentSessions {
		since = nil
	}
	var names []byte
	e.compareWith(since, databaseRows(keyspace.SessionDB), func(before, now storedRow) bool {
		row := e.whole(now)
		if row.Kind == 0 || row.ExpireAt != 0 && e.now.IsPast(row.ExpireAt) {
			return true
		}
		_, name := e.split(now)
		names = binary.BigEndian.AppendUint64(names, layout.KeyHash(name))
		if e.same(before, now) {
			if !e.round.Last {
				return true
			}
			var err error
			row.Value, err = catalog.WithoutReplies(row.Value)
			e.check(now, err)
		}
		e.add(pieceRecord{
			op:     opSession,
			number: uint64(datatype.ShiftTime(row.ExpireAt, e.round.Shift)),
			key:    name,
			value:  row.Value,
		})
		return true
	})
	e.now.sentSessions = true
	if e.round.Last {
		e.add(pieceRecord{op: opSessionNames, value: names})
	}
}

// programs sends the scripts and libraries that the earlier rounds have not sent.
func (e *exporter) programs() {
	send := func(db int, op pieceOp, wanted func(key []byte) bool) {
		e.compare(databaseRows(db), func(before, now storedRow) bool {
			if !now.exists() || e.same(before, now) {
				return true
			}
			if _, key := e.split(now); wanted(key) {
				e.add(pieceRecord{op: op, key: key, value: e.whole(now).Value})
			}
			return true
		})
	}
	send(keyspace.ScriptsDB, opScript, catalog.IsScript)
	send(keyspace.LibrariesDB, opLibrary, catalog.IsLibrary)
}

// pops sends the records of the routed pops in the slots, so that their routers can recover them from the target.
func (e *exporter) pops() {
	e.compare(databaseRows(keyspace.PopDB), func(before, now storedRow) bool {
		if !now.exists() || e.same(before, now) {
			return true
		}
		stored := e.whole(now).Value
		if p, ok := catalog.ParsePop(stored); ok && e.round.Range.Has(p.Slot) {
			_, name := e.split(now)
			e.add(pieceRecord{op: opPop, key: name, value: stored})
		}
		return e.pulse()
	})
}

func (im *importer) mergePop(name, stored []byte) (valid bool) {
	p, ok := catalog.ParsePop(stored)
	if own := catalog.FindPop(im.target.Catalog(), name); ok && own.Admits(p.Sequence) {
		im.target.PutPop(name, p)
	}
	return ok
}

// mergeCatalog executes a record for sessions, scripts, libraries or pops.
func (im *importer) mergeCatalog(r *pieceRecord) error {
	valid := false
	switch r.op {
	case opSession:
		valid = im.mergeSession(r.key, r.value, int64(r.number))
	case opSessionNames:
		valid = im.role != OwnCatalog || im.keepSessions(r.value)
	case opPop:
		valid = im.mergePop(r.key, r.value)
	case opScript:
		valid = catalog.MergeScript(im.target.Catalog(), r.key, r.value)
	case opLibrary:
		valid = im.role != OwnCatalog || catalog.MergeLibrary(im.target.Catalog(), r.key, r.value)
	}
	if !valid {
		return errPieceMalformed
	}
	return nil
}

func (im *importer) mergeSession(name, encoded []byte, expireAt int64) (valid bool) {
	other, err := catalog.ParseSession(encoded)
	if err != nil || expireAt <= 0 || im.role == OwnCatalog && other.Born != 0 {
		return false
	}
	own, ownExpiry := catalog.FindSession(im.target.Catalog(), name)
	switch {
	case im.role == CopiedCatalog:
		im.mergeCopy(name, own, other)
		return true
	case im.role == HomeCatalog && (own == nil || own.Born != other.Born):
		return true
	case im.role == HomeCatalog:
		expireAt = ownExpiry
	case own == nil && im.served.Empty():
		own = &catalog.Session{TTL: other.TTL}
	}
	if own != nil && (own.Merge(other) || expireAt > ownExpiry) {
		row := catalog.SessionRow(own, im.target.Now())
		row.ExpireAt = max(ownExpiry, expireAt)
		im.target.PutSession(name, row)
	}
	return true
}

// mergeCopy keeps the newer of two sessions with the same name, or merges their calls if they are the same generation.
// own may be nil.
func (im *importer) mergeCopy(name []byte, own, other *catalog.Session) {
	if own != nil && own.Born > other.Born {
		return
	}
	merged := catalog.CopyOf(own, other.Born)
	if merged.Merge(other) {
		catalog.PutSession(im.target.Catalog(), name, catalog.SessionRow(merged, im.target.Now()))
	}
}

// keepSessions deletes every session whose name hash is not in hashes.
func (im *importer) keepSessions(hashes []byte) (valid bool) {
	if len(hashes)%8 != 0 {
		return false
	}
	kept := make(map[uint64]bool, len(hashes)/8)
	for ; len(hashes) > 0; hashes = hashes[8:] {
		kept[binary.BigEndian.Uint64(hashes)] = true
	}
	var others [][]byte
	im.target.EachSession(func(name []byte) {
		if !kept[layout.KeyHash(name)] {
			others = append(others, bytes.Clone(name))
		}
	})
	for _, name := range others {
		catalog.DropSession(im.target.Catalog(), name)
	}
	return true
}
