package fsm

import (
	"fmt"
	"strconv"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// effectsBytesMax bounds the effects of a unit. Unlike UnitBytes it does not grow with the cache, because every node
// encodes and copies them while the log waits.
const effectsBytesMax = 128 << 20

// replicator collects the effects of units for Redis replicas. Package replication explains the protocol.
type replicator struct {
	replication.Encoder
	active  bool // the current unit is replicated
	style   replication.Style
	changes int // counts the changes of keys
}

// Replication returns the replication state. Only a logged write may change it.
func (tx *Txn) Replication() *replication.State { return tx.replication() }

func (tx *Txn) replication() *replication.State { return &tx.ks.Settings.Replication }

// hasTarget reports whether replicate-for is in effect. It is not while the cluster follows a server, whose commands
// cannot be rejected.
func (tx *Txn) hasTarget() bool {
	return tx.replication().Target != replication.None && !tx.ks.Settings.Following.Active
}

// beginReplicating must be called before the unit's savepoint is taken.
func (tx *Txn) beginReplicating() {
	r := &tx.replicator
	r.active = tx.hasTarget() && tx.draft == nil
	if r.active {
		tx.replication().EnsureLineage(layout.Mix(tx.entry.seed))
		r.Begin(tx.replication(), tx.env.scaled(effectsBytesMax))
	}
}

func (tx *Txn) endReplicating(failed bool) {
	r := &tx.replicator
	tx.entry.bytes += r.Spent()
	if !failed {
		r.Commit(tx.replication(), tx.entry.seed+tx.entry.writes)
	}
	r.active = false
}

// Replicas returns the stream for commands on the current database, or nil if the call is not replicated.
func (tx *Txn) Replicas() *replication.Encoder { return tx.replicasIn(tx.db) }

func (tx *Txn) replicasIn(db int) *replication.Encoder {
	if !tx.replicator.active || db >= Databases || !tx.mode.isReplicated() {
		return nil
	}
	return tx.replicator.In(db)
}

// InStyle runs all or part of a command in the given replication style, and reports whether it made a key change that
// must be replicated.
func (tx *Txn) InStyle(style replication.Style, run func()) (changed bool) {
	r := &tx.replicator
	outer, before := r.style, r.changes
	defer func() { r.style = outer }()
	r.style = style
	if style == replication.ByElements {
		tx.replicateElements(run)
	} else {
		run()
	}
	return r.changes != before
}

// replicateElements runs a command, and then sends the whole value of each key that it stored without reporting its
// elements. That cannot be decided when the key is stored, because the report may come later.
func (tx *Txn) replicateElements(run func()) {
	r := &tx.replicator
	r.ForgetKeys()
	run()
	for _, key := range r.Unreported() {
		tx.replicateKey(key.DB, []byte(key.Name))
	}
}

func (tx *Txn) replicateKey(db int, key []byte) {
	defer tx.cost.waive()()
	defer tx.Use(tx.Use(db))
	if row := tx.findKey(key); row != nil {
		tx.replicateValue(tx.replicasIn(db), key, row)
	}
}

// Lacks reports whether the replicate-for target lacks the features f.
func (tx *Txn) Lacks(f replication.Features) bool {
	return tx.hasTarget() && !tx.replication().Target.Has(f)
}

// CannotHold returns the error for writing data that the replicas do not support.
func (tx *Txn) CannotHold(what string) resp.Reply {
	return resp.NewError(fmt.Sprintf("ERR replicate-for is %v, and that server cannot hold %s",
		tx.Replication().Target, what))
}

// Unsupported describes the part of a row that the replicas do not support, or returns "" if there is none.
func (tx *Txn) Unsupported(row *Row) string {
	needed := replication.RedisModules
	if row.Kind == jsontype.Kind {
		needed = replication.JSON
	}
	switch t := registry.Of(row.Kind); {
	case t.Serialised == rdb.Module && tx.Lacks(needed):
		return "keys of type " + t.Name
	case row.FieldsDue() != 0 && tx.Lacks(replication.FieldExpiry):
		return "hash fields that expire"
	}
	return ""
}

// IncludeExpired makes expired keys and fields visible until end is called, because replicas mirror the stored rows.
func (tx *Txn) IncludeExpired() (end func()) {
	clock := &tx.clock
	before := clock.noExpiry
	clock.noExpiry = true
	return func() { clock.noExpiry = before }
}

// replicateRow is called after each key change while there is a target, before the search indexes are updated. row has
// Kind 0 if the key was deleted.
func (tx *Txn) replicateRow(key []byte, row *Row, before *layout.RowInfo) {
	existed := before.Exists && !before.System
	if row.Kind == datatype.System || row.Kind == 0 && !existed || tx.failed() {
		return
	}
	// A hash that had expiring fields before the target was set must be able to lose them one by one.
	if what := tx.Unsupported(row); what != "" && (row.Kind != Hash || before.FieldsDue == 0) {
		tx.CutOff(tx.CannotHold(what))
	}
	to, style := tx.replicasIn(tx.db), tx.replicator.style
	if to == nil {
		return
	}
	if style == replication.ByCall && existed && tx.wasHidden(key, before) {
		to.Add("UNLINK", key) // the call has not seen the key, so the replica must not see it either
		if row.Kind == 0 {
			return
		}
	}
	tx.replicator.changes++
	if style == replication.ByElements && tx.Version() >= gate.FaithfulEffects {
		to.NoteRow(key, row.Kind != 0)
	}
	switch {
	case style == replication.ByCall:
	case row.Kind == 0:
		to.Add("UNLINK", key)
	case style == replication.ByRows:
		tx.replicateValue(to, key, row)
	case row.Kind != Stream && row.ExpireAt != 0: // the replica's collection may have been empty between two elements
		tx.replicateExpiry(key, row.ExpireAt)
	}
}

// wasHidden reports whether the key's old row already appeared deleted to clients.
func (tx *Txn) wasHidden(key []byte, before *layout.RowInfo) bool {
	defer tx.cost.waive()()
	return tx.visibilityOfKey(key, before.ExpireAt, tx.dropped()) != visible
}

func (tx *Txn) replicateExpiry(key []byte, at int64) {
	if to := tx.replicasIn(tx.db); at == 0 {
		to.Add("PERSIST", key)
	} else {
		to.Add("PEXPIREAT", key, tx.appendExpiry(nil, at))
	}
}

// appendExpiry formats an expiry time as storeRow has stored it.
func (tx *Txn) appendExpiry(dst []byte, at int64) []byte {
	if at < 0 {
		at = 1
	}
	return strconv.AppendInt(dst, tx.ToClock(at), 10)
}

// replicateValue sends a whole value, in the encoding of a full sync. Redis 7.0 would reject the payload of DUMP. The
// limit of the encoder bounds the work, so it adds nothing to the cost of the call.
func (tx *Txn) replicateValue(to *replication.Encoder, key []byte, row *Row) {
	var digits [20]byte
	switch size := int64(len(row.Value)) + row.PageBytes(); {
	case row.Kind == String && row.ExpireAt == 0:
		to.Add("SET", key, row.Value)
	case row.Kind == String:
		to.Add("SET", key, row.Value, []byte("PXAT"), tx.appendExpiry(digits[:0], row.ExpireAt))
	default:
		stored := *row // a copy, so that the rows of all other writes stay on the stack
		// In these types, runs of zeros have no pages.
		if row.Kind == LongString {
			size = tx.LongString(key, &stored).Len()
		} else if row.Kind == bloomtype.Kind && tx.Version() >= gate.FaithfulEffects {
			size = int64(bloomtype.Open(StoreOf(tx), key, &stored).Bytes())
		}
		if to.Spend(size) {
			to.AddMeasured(size, "RESTORE", key, tx.appendExpiry(digits[:0], row.ExpireAt), tx.payloadOf(key, &stored),
				[]byte("REPLACE"), []byte("ABSTTL"))
		}
	}
}

func (tx *Txn) payloadOf(key []byte, row *Row) []byte {
	defer tx.cost.waive()()
	defer tx.IncludeExpired()()
	return rdb.Payload(tx.replication().Target.Format(row.FieldsDue() != 0), func(w *rdb.Writer) {
		registry.Of(row.Kind).Write(StoreOf(tx), w, rdb.Key{Name: key}, row)
	})
}

// Replicas implements datatype.Store.
func (s typeStore) Replicas() *replication.Encoder {
	if s.tx.replicator.style != replication.ByElements {
		return nil
	}
	return s.tx.replicasIn(s.tx.db)
}
