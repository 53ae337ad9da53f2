package fsm

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/failpoint"
	"redoubt/internal/resp"
)

// publishBytes limits the changes that are published at once, and so the memory that many entries take when
// they are applied together. A single entry may exceed it.
const publishBytes = 8 << 20

// callBatch is for how many calls, or rows of a write buffer, memory is preloaded at once: see
// infoCache.preload.
const callBatch = 64

// Apply runs committed entries in order. It makes their changes visible in one or several pieces, each together
// with the position, time and Meta of its last entry. After an error the state is unreliable and Apply fails
// forever: the replica must stop.
func (m *Machine) Apply(entries []Entry) error {
	if err := m.enter(); err != nil {
		return err
	}
	defer m.leave()
	m.applying.Lock()
	defer m.applying.Unlock()
	defer m.writer.decoder.release()
	defer m.writer.release()
	if err := m.Err(); err != nil {
		return err
	}
	tx, from := m.writer, m.applied
	tx.wantsMessages = m.observer != nil && m.observer.Wants().Messages
	defer tx.readAhead(entries)()
	defer m.shrinkBlocks(entries)()
	for i := range entries {
		e := &entries[i]
		if e.Index <= from.Index {
			return m.fail(fmt.Errorf("entry %d after entry %d", e.Index, from.Index))
		}
		if e.Term > from.Term {
			tx.ks.beginTerm()
		}
		from = e.Position
		if err := tx.applyEntry(e); err != nil {
			return m.fail(fmt.Errorf("apply entry %d: %w", e.Index, err))
		}
		m.hashes.note(e.Index, tx.ks.hash(tx.now))
		if i < len(entries)-1 && tx.changes.bytes < publishBytes {
			continue
		}
		if err := failpoint.PublishAfter.After(m.publish(from)); err != nil {
			return m.fail(fmt.Errorf("apply entry %d: %w", e.Index, err))
		}
	}
	return nil
}

// shrinkBlocks takes the memory that large entries need out of the block cache until done is called. On a node with little
// memory there is no room for both.
func (m *Machine) shrinkBlocks(entries []Entry) (done func()) {
	const copies = 4 // of a large value, until it is in the engine
	size := int64(0)
	for i := range entries {
		for _, b := range entries[i].Batches {
			size += int64(len(b.Payload))
		}
	}
	if size < m.blockCacheBytes/8 {
		return func() {}
	}
	return m.blocks.Reserve(int(min(copies*size, m.blockCacheBytes/4*3)))
}

// applyEntry runs one entry. On the node that proposed a batch, the client's whole request runs instead of
// the payload, which has the same writes.
func (tx *Txn) applyEntry(e *Entry) error {
	tx.index, tx.seed, tx.writes, tx.collections, tx.padding = e.Index, e.Seed, 0, 0, 0
	tx.entryCost, tx.entryBytes = 0, 0
	if tx.now = max(tx.now, e.Time); e.Time != 0 {
		tx.ks.ahead = e.Ahead
	}
	tx.logTime = tx.now
	if e.Meta != nil {
		tx.meta, tx.ks.metaSum = e.Meta, xxhash.Sum64(e.Meta)
	}
	if e.Succeeds {
		tx.ks.version = max(tx.ks.version, e.Index) + forgottenVersions
		tx.forgetFollowing()
	}
	for i := range e.Batches {
		if i%callBatch == 0 {
			tx.preloadShort(e.Batches[i:min(i+callBatch, len(e.Batches))])
		}
		b := &e.Batches[i]
		tx.lasting = b.lastingArgument(&tx.decoder)
		var err error
		if b.Local != nil {
			b.Local.run(func() { err = tx.runRequest(b.Local, isTogether(b.Payload)) })
		} else {
			err = tx.runPayload(b.Payload)
		}
		if err == nil {
			err = tx.err // a transaction that has panicked returns no error
		}
		if err != nil {
			return err
		}
	}
	tx.lasting = nil // the state may have dropped it when the next entry comes
	tx.updatePageSums()
	return nil
}

// runRequest runs a request on the node that has proposed it. With together it is one unit.
func (tx *Txn) runRequest(req *Request, together bool) error {
	req.Replies, req.Refusal, req.Held = req.Replies[:0], resp.Reply{}, false
	if req.Postponed = tx.entryIsFull(); req.Postponed {
		return nil
	}
	tx.requestContext, tx.changes.client, tx.heldByReads = contextOf(req), req.Client, 0
	defer func() {
		req.Denied = tx.denied
		tx.requestContext, tx.changes.client = requestContext{}, 0
	}()
	if req.Outdated = !tx.usersAreCurrent(req.Users); req.Outdated {
		return nil
	}
	if req.Stale = !tx.unchanged(req.Watched); req.Stale || tx.err != nil {
		return tx.err
	}
	if together {
		tx.beginUnit(true)
		defer func() {
			if req.Refusal.IsError() {
				req.Discard()
			}
			if tx.metHeldKey() {
				req.Postponed, req.Held, req.Refusal = true, true, resp.Reply{}
			}
		}()
		defer tx.endUnit(&req.Refusal)
	}
	for i := range req.Calls {
		if i%callBatch == 0 {
			tx.preload(req.Calls[i:min(i+callBatch, len(req.Calls))])
		}
		c := &req.Calls[i]
		if !c.Read && !together && tx.entryIsFull() {
			tx.postponeRest(req, false)
			return nil
		}
		tx.call = i
		if err := tx.begin(c); err != nil {
			return err
		}
		reply := tx.execute(c.Args)
		if !c.Read && tx.metHeldKey() && tx.err == nil {
			tx.postponeRest(req, true)
			return nil
		}
		req.Replies = append(req.Replies, reply)
		if tx.err != nil {
			return tx.err
		}
	}
	return nil
}

// postponeRest leaves the calls without a reply for another proposal.
func (tx *Txn) postponeRest(req *Request, held bool) {
	req.Postponed, req.Held = true, held
	if req.Users != Unchecked {
		req.Users = tx.ks.users // changed by the calls before, at most
	}
}

func (tx *Txn) runPayload(payload []byte) error {
	if err := tx.decoder.reset(payload); err != nil {
		return err
	}
	if tx.entryIsFull() || !tx.usersAreCurrent(tx.decoder.users) {
		return nil
	}
	tx.requestContext = requestContext{caller: string(tx.decoder.caller), checked: tx.decoder.users}
	if ok, err := tx.watchedUnchanged(); err != nil || !ok {
		return err
	}
	if isTogether(payload) {
		refusal := resp.Reply{}
		tx.beginUnit(true)
		defer tx.endUnit(&refusal)
	}
	for {
		calls, err := tx.decoder.nextBatch()
		if err != nil || len(calls) == 0 {
			return err
		}
		tx.preload(calls)
		for i := range calls {
			if !tx.unit.together && tx.entryIsFull() {
				return nil
			}
			if err := tx.begin(&calls[i]); err != nil {
				return err
			}
			reply := tx.execute(calls[i].Args)
			reply.Drop()
			if tx.err != nil || tx.metHeldKey() {
				return tx.err
			}
		}
	}
}

// publish makes all changes visible at once, and leaves it to the write buffer to bring them into the
// engine.
func (m *Machine) publish(at Position) error {
	if err := failpoint.PublishBefore.Err(); err != nil {
		return err
	}
	if err := m.makeRoom(); err != nil {
		return err
	}
	tx := m.writer
	m.publishChanges(tx, at)
	m.rotateFull()
	m.notifyObserver(tx)
	tx.reportLookups()
	return nil
}

func (m *Machine) publishChanges(tx *Txn, at Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cache.coverage.CompareAndSwap(coversFilled, coversAll) {
		m.infos.clear() // no longer maintained while the cache is complete
	}
	m.publishRows(tx, at)
	m.publishUsers(tx)
	tx.collectChanged()
	if len(tx.changes.dropped) > 0 && tx.ks.keys() == 0 {
		m.cache.clear() // FLUSHALL frees the memory; rows of other dropped spaces are evicted over time
		m.infos.clear()
	}
	m.lowerExpiryBounds(tx)
	m.noteReleased(tx.ks)
	m.ks, m.applied, m.time = *tx.ks, at, tx.now
	m.updateMemory()
	if tx.meta != nil {
		m.meta, tx.meta = tx.meta, nil
	}
	tx.changes.reset()
}

// publishRows moves the changed rows into the cache and the active write buffer.
func (m *Machine) publishRows(tx *Txn, at Position) {
	buf, full := m.active.Load(), m.full.Load()
	for i := range tx.changes.list.count {
		c := tx.changes.list.at(i)
		if !c.dirty {
			continue
		}
		e := buf.claim(c, full)
		e.sum = c.sum
		if e.infoKnown = e.space&pageBit == 0 && !m.cache.complete(); e.infoKnown {
			m.infos.note(e.space, e.key, c.info())
		}
		if c.row.Kind != 0 {
			m.cache.put(e, c.row, m.rememberInfo)
		} else {
			m.cache.remove(e)
			e.row = Row{}
		}
	}
	buf.dropped = append(buf.dropped, tx.changes.dropped...)
	buf.at, buf.time, buf.ks = at, tx.now, *tx.ks
	if tx.meta != nil {
		buf.meta = tx.meta
	}
}

// rememberInfo keeps the rowInfo of an entry that leaves the cache, unless that was done when the row was
// written. It was not while the cache was complete, because nobody needed it.
func (m *Machine) rememberInfo(e *entry) {
	if !e.infoKnown && e.space&pageBit == 0 {
		m.infos.note(e.space, e.key, e.info())
	}
}
