package command

import (
	"bytes"
	"cmp"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/redis/resp"
)

var hashExpireCommands = []Spec{
	fieldsSpec("HEXPIRE", -6, Write|Fast, KeyRW|KeyUpdate, "7.4.0", nil,
		"Lets fields of a hash expire in so many seconds.",
		variant(expireFields, timeArgument{"hexpire", expireIn, 1000})).
		withSyntax("key seconds [condition: NX | XX | GT | LT] FIELDS (numfields field...)"),
	fieldsSpec("HPEXPIRE", -6, Write|Fast, KeyRW|KeyUpdate, "7.4.0", nil,
		"Lets fields of a hash expire in so many milliseconds.",
		variant(expireFields, timeArgument{"hpexpire", expireIn, 1})).
		withSyntax("key milliseconds [condition: NX | XX | GT | LT] FIELDS (numfields field...)"),
	fieldsSpec("HEXPIREAT", -6, Write|Fast, KeyRW|KeyUpdate, "7.4.0", nil,
		"Lets fields of a hash expire at a Unix time in seconds.",
		variant(expireFields, timeArgument{"hexpireat", expireAtTime, 1000})).
		withSyntax("key unix-time-seconds [condition: NX | XX | GT | LT] FIELDS (numfields field...)"),
	fieldsSpec("HPEXPIREAT", -6, Write|Fast, KeyRW|KeyUpdate, "7.4.0", nil,
		"Lets fields of a hash expire at a Unix time in milliseconds.",
		variant(expireFields, timeArgument{"hpexpireat", expireAtTime, 1})).
		withSyntax("key unix-time-milliseconds [condition: NX | XX | GT | LT] FIELDS (numfields field...)"),
	fieldsSpec("HPERSIST", -5, Write|Fast, KeyRW|KeyUpdate, "7.4.0", nil,
		"Removes the expiry of fields of a hash.", cmdHPersist).withSyntax("key FIELDS (numfields field...)"),
	fieldsSpec("HTTL", -5, ReadOnly|Fast, KeyRO|KeyAccess, "7.4.0", tipsTime,
		"Returns the seconds until fields of a hash expire, -1 without expiry, -2 without field.", cmdHTTL).
		withSyntax("key FIELDS (numfields field...)"),
	fieldsSpec("HPTTL", -5, ReadOnly|Fast, KeyRO|KeyAccess, "7.4.0", tipsTime,
		"HTTL in milliseconds.", cmdHPTTL).withSyntax("key FIELDS (numfields field...)"),
	fieldsSpec("HEXPIRETIME", -5, ReadOnly|Fast, KeyRO|KeyAccess, "7.4.0", nil,
		"Returns the Unix times in seconds when fields of a hash expire; -1 and -2 as in HTTL.", cmdHExpireTime).
		withSyntax("key FIELDS (numfields field...)"),
	fieldsSpec("HPEXPIRETIME", -5, ReadOnly|Fast, KeyRO|KeyAccess, "7.4.0", nil,
		"HEXPIRETIME in milliseconds.", cmdHPExpireTime).withSyntax("key FIELDS (numfields field...)"),
	fieldsSpec("HGETEX", -5, Write|Fast, KeyRW|KeyAccess|KeyUpdate, "8.0.0", nil,
		"Returns the values of fields of a hash, and changes when they expire.", onKey(lookupHash, cmdHGetEx)).
		withSyntax("key [expiration: EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT " +
			"unix-time-milliseconds | PERSIST] FIELDS (numfields field...)"),
	hSetExSpec(),
	fieldsSpec("HGETDEL", -5, Write|Fast, KeyRW|KeyAccess|KeyDelete, "8.0.0", nil,
		"Deletes fields of a hash and returns their values.", cmdHGetDel).withSyntax("key FIELDS (numfields field...)"),
}

func hSetExSpec() Spec {
	s := fieldsSpec("HSETEX", -6, Write|DenyOOM|Fast, KeyRW|KeyUpdate, "8.0.0", nil,
		"Sets fields of a hash, perhaps only if all or none exist, and when they expire.", cmdHSetEx)
	s.Syntax = "key [key-condition: NX | XX] [condition: FNX | FXX] [expiration: EX seconds | PX milliseconds | EXAT " +
		"unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS (numfields (data: field value)...)"
	s.VersionOf = versionOfHSetEx
	s.gatesOptions = true
	s.Differs = "Supports Valkey's NX and XX, which test whether the key exists."
	return s
}

// versionOfHSetEx has to parse the call, because a field or a value may also be "NX". Errors are left to cmdHSetEx.
func versionOfHSetEx(args [][]byte) uint32 {
	version := uint32(gate.FieldExpiry)
	_, _ = syntaxOfHSETEX.parse(args[2:], func(rest [][]byte) (int, resp.Reply) {
		if isOption(rest[0], "NX") || isOption(rest[0], "XX") {
			version = gate.ValkeyCommands
		}
		return 1, resp.Reply{}
	})
	return version
}

// fieldsSpec builds the Spec of a hash field expiry command.
func fieldsSpec(name string, arity int, flags Flags, key KeyFlags, since string, tips []string, summary string,
	run func(tx *fsm.Txn, args [][]byte) resp.Reply) Spec {
	return Spec{
		Name:       name,
		Arity:      arity,
		Flags:      flags,
		Keys:       oneKey(key),
		Category:   CategoryHash,
		Since:      since,
		Version:    gate.FieldExpiry,
		Origin:     LaterRedis,
		Complexity: "O(N log M), N fields, M of the hash",
		Tips:       tips,
		Summary:    summary,
		Run:        run,
	}
}

// The replies for a single field.
const (
	fieldMissing  = -2
	fieldForever  = -1 // it has no expiry time
	fieldKept     = 0  // the condition does not hold
	fieldChanged  = 1
	fieldsDeleted = 2 // the time has passed
)

var (
	errFieldTime      = resp.NewError("ERR invalid expire time, must be >= 0")
	errFieldCondition = resp.NewError("ERR Multiple condition flags specified")
)

// fieldTimeMax is the latest wall-clock time at which a field can expire, in milliseconds, as in Redis.
const fieldTimeMax = 1<<46 - 1

// fieldTime converts a field expiry option to log time. name is the command name to use in errors.
func (e expiry) fieldTime(tx *fsm.Txn, name string) (int64, resp.Reply) {
	at, ok := parseInt(e.amount)
	base := int64(0)
	if e.mode == expireIn {
		base = tx.ToClock(tx.Now())
	}
	switch {
	case !ok:
		return 0, errNotInteger
	case at < 0:
		return 0, errFieldTime
	case at > fieldTimeMax/e.unit || at*e.unit > fieldTimeMax-base:
		return 0, invalidExpire(name)
	case e.mode == expireIn:
		return at*e.unit + tx.Now(), resp.Reply{}
	}
	return tx.FromClock(at * e.unit), resp.Reply{}
}

// fieldUpdate changes when fields of a hash expire, and counts what has happened to them.
type fieldUpdate struct {
	tx               *fsm.Txn
	key              []byte
	h                *fsm.HashValue
	changed, deleted int
}

// expire sets an existing field's expiry time, or deletes the field if that time has passed.
func (u *fieldUpdate) expire(field []byte, at int64) (result int64) {
	if at <= u.tx.ExpiredUntil() {
		u.h.Delete(field)
		u.deleted++
		return fieldsDeleted
	}
	u.h.SetExpiry(field, at)
	u.changed++
	return fieldChanged
}

// persist removes the expiry of a field.
func (u *fieldUpdate) persist(field []byte) (result int64) {
	at, found := u.h.Expiry(field)
	switch {
	case !found:
		return fieldMissing
	case at == 0:
		return fieldForever
	}
	u.h.SetExpiry(field, 0)
	u.changed++
	return fieldChanged
}

// getAndChange calls change for each field in turn, and returns the value that each had just before. deletes is set if
// change deletes the field.
func (u *fieldUpdate) getAndChange(fields [][]byte, deletes bool, change func(field []byte, found bool)) resp.Reply {
	if u.tx.Version() < gate.BoundedCalls {
		values := u.tx.NewList()
		for _, field := range fields {
			value, found := u.h.Get(field)
			values.Add(bulkOrNil(value, found))
			change(field, found)
		}
		return values.Reply(resp.Array)
	}
	var gone map[int]bool
	if deletes {
		gone = repetitions(fields)
	}
	values := fieldValues(u.tx, u.key, u.h, fields, gone)
	for _, field := range fields {
		change(field, hashtype.Has(u.h, field))
	}
	return values
}

// repetitions returns the indexes of the names that are equal to an earlier one.
func repetitions(names [][]byte) map[int]bool {
	order := make([]int, len(names))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(bytes.Compare(names[a], names[b]), a-b) })
	again := map[int]bool{}
	for i := 1; i < len(order); i++ {
		if bytes.Equal(names[order[i-1]], names[order[i]]) {
			again[order[i]] = true
		}
	}
	return again
}

// save stores the hash and notifies subscribers. event is for fields that were not deleted.
func (u *fieldUpdate) save(event string) {
	u.h.Save()
	u.notify(event)
}

func (u *fieldUpdate) notify(event string) {
	if u.changed > 0 {
		u.tx.Notify(fsm.EventHash, event, u.key)
	}
	if u.deleted > 0 {
		notifyRemoval(u.tx, fsm.EventHash, "hdel", u.key, u.h.Len())
	}
}

func expireFields(tx *fsm.Txn, args [][]byte, t timeArgument) resp.Reply {
	h, bad := lookupHash(tx, args[1])
	if bad.IsError() {
		return bad
	}
	at, bad := expiry{t.mode, t.unit, args[2]}.fieldTime(tx, t.command)
	if bad.IsError() {
		return bad
	}
	var when expireConditions
	fields, bad := syntaxOfHEXPIRE.parse(args[3:], func(args [][]byte) (words int, bad resp.Reply) {
		one, bad := parseExpireConditions(args[:1])
		switch {
		case bad.IsError():
			return 0, resp.Reply{}
		case when != (expireConditions{}):
			return 0, errFieldCondition
		}
		when = one
		return 1, bad
	})
	if bad.IsError() {
		return bad
	}
	u := fieldUpdate{tx: tx, key: args[1], h: h}
	results := make([]resp.Reply, 0, len(fields))
	for _, field := range fields {
		result := int64(fieldMissing)
		if old, found := h.Expiry(field); found {
			result = fieldKept
			if when.allow(old, at) {
				result = u.expire(field, at)
			}
		}
		results = append(results, resp.NewInt(result))
	}
	u.save("hexpire")
	return resp.NewArray(results)
}

func cmdHPersist(tx *fsm.Txn, args [][]byte) resp.Reply {
	h, fields, bad := lookupFields(tx, args)
	if bad.IsError() {
		return bad
	}
	u := fieldUpdate{tx: tx, key: args[1], h: h}
	results := resp.ArrayFrom(fields, func(field []byte) resp.Reply { return resp.NewInt(u.persist(field)) })
	u.save("hpersist")
	return results
}

func cmdHTTL(tx *fsm.Txn, args [][]byte) resp.Reply { return fieldTimes(tx, args, 1000, untilExpiry) }

func cmdHPTTL(tx *fsm.Txn, args [][]byte) resp.Reply { return fieldTimes(tx, args, 1, untilExpiry) }

func cmdHExpireTime(tx *fsm.Txn, args [][]byte) resp.Reply {
	return fieldTimes(tx, args, 1000, (*fsm.Txn).ToClock)
}

func cmdHPExpireTime(tx *fsm.Txn, args [][]byte) resp.Reply {
	return fieldTimes(tx, args, 1, (*fsm.Txn).ToClock)
}

// fieldTimes converts the expiry of each field with show, and rounds the results up to unit, which is in milliseconds.
func fieldTimes(tx *fsm.Txn, args [][]byte, unit int64, show func(tx *fsm.Txn, at int64) int64) resp.Reply {
	h, fields, bad := lookupFields(tx, args)
	if bad.IsError() {
		return bad
	}
	times := make([]resp.Reply, 0, len(fields))
	for _, field := range fields {
		at, found := h.Expiry(field)
		switch {
		case !found:
			at = fieldMissing
		case at == 0:
			at = fieldForever
		default:
			at = (show(tx, at) + unit - 1) / unit
		}
		times = append(times, resp.NewInt(at))
	}
	return resp.NewArray(times)
}

func cmdHGetEx(tx *fsm.Txn, args [][]byte, h *fsm.HashValue) resp.Reply {
	o := fieldOptions{keep: "PERSIST", contradiction: errHGetExOptions}
	fields, bad := syntaxOfHGETEX.parse(args[2:], func(args [][]byte) (int, resp.Reply) {
		return o.take(tx, args, "hgetex")
	})
	if bad.IsError() {
		return bad
	}
	u := fieldUpdate{tx: tx, key: args[1], h: h}
	event := "hexpire"
	values := u.getAndChange(fields, o.timed && o.at <= tx.ExpiredUntil(), func(field []byte, found bool) {
		switch {
		case o.kept:
			u.persist(field)
			event = "hpersist"
		case found && o.timed:
			u.expire(field, o.at)
		}
	})
	u.save(event)
	return values
}

func cmdHSetEx(tx *fsm.Txn, args [][]byte) resp.Reply {
	o := fieldOptions{keep: "KEEPTTL", contradiction: errHSetExOptions, conditions: true}
	fields, bad := syntaxOfHSETEX.parse(args[2:], func(args [][]byte) (int, resp.Reply) {
		return o.take(tx, args, "hsetex")
	})
	if bad.IsError() {
		return bad
	}
	h, bad := lookupHash(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if o.nx && h.Len() > 0 || o.xx && h.Len() == 0 {
		return resp.NewInt(0)
	}
	for i := 0; i < len(fields) && (o.fnx || o.fxx); i += 2 {
		if _, found := h.Get(fields[i]); found == o.fnx {
			return resp.NewInt(0)
		}
	}
	isNew := h.Len() == 0
	h.Expect(len(fields) / 2)
	u := fieldUpdate{tx: tx, key: args[1], h: h}
	for ; len(fields) > 0; fields = fields[2:] {
		if !o.timed && !o.kept {
			h.Set(fields[0], fields[1])
			continue
		}
		h.Update(fields[0], fields[1])
		if o.timed {
			u.expire(fields[0], o.at)
		}
	}
	if isNew && h.Len() == 0 { // subscribers see the key being created, although it is never stored
		tx.Notify(fsm.EventNew, "new", args[1])
	}
	h.Save()
	tx.Notify(fsm.EventHash, "hset", args[1])
	u.notify("hexpire")
	return resp.NewInt(1)
}

func cmdHGetDel(tx *fsm.Txn, args [][]byte) resp.Reply {
	h, fields, bad := lookupFields(tx, args)
	if bad.IsError() {
		return bad
	}
	u := fieldUpdate{tx: tx, key: args[1], h: h}
	values := u.getAndChange(fields, true, func(field []byte, _ bool) {
		if h.Delete(field) {
			u.deleted++
		}
	})
	u.save("")
	return values
}
