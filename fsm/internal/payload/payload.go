// Package payload encodes and decodes a request's writes as a Raft log entry payload.
//
// Integers are varints unless a size is given, and strings are length-prefixed. A payload consists of, in order:
//
//	prefixUnit, optional
//	prefixSlot and the slot in 2 bytes, optional and only after prefixUnit
//	prefixClustered, optional
//	prefixCensus and a string, optional
//	prefixAllowance and an integer, optional
//	prefixAwaited and a string, optional
//	prefixAbsence and two integers, optional
//	the format, 1 byte
//	in formatChecked: the user table version plus one (0 if unchecked), and the caller
//	in formatChecked and formatWatched: the watched key count, then each key's database, space, version and name
//	the calls, until the end of the payload: database, argument count and arguments
//
// From cluster version 6 on, a call's database is increased by keyspace.Databases times its unit.Mark. Reads are not
// logged, so the first write of a transaction carries the mark that begins it. From cluster version 7 on, it is
// also increased by hasPopID if a PopID follows, as a string.
package payload

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/redis/unit"
	"redoubt/internal/system/fault"
)

// The formats of a payload, and the prefixes that may precede the format.
const (
	formatCalls   = 1 // only calls
	formatWatched = 2 // watched keys, calls
	formatChecked = 3 // version of the users, caller, watched keys, calls
	// prefixUnit means that the calls are one unit. It needs cluster version 2.
	prefixUnit = 4
	// prefixClustered means that the client speaks Redis Cluster. It needs cluster version 3.
	prefixClustered = 5
	// prefixSlot precedes the slot that the shard must serve for the unit to be executed. It needs cluster version 3.
	prefixSlot = 6
	// prefixCensus precedes the subscriber counts that scripts see. It needs cluster version 4.
	prefixCensus = 7
	// prefixAllowance precedes the bytes of rows that the calls may change. It needs cluster version 6.
	prefixAllowance = 8
	// prefixAwaited precedes the keys from which scripts must not take elements. It needs cluster version 6.
	prefixAwaited = 9
	// prefixAbsence precedes an Absence. It needs cluster version 7.
	prefixAbsence = 10
)

// errPayload is wrapped by all errors of the decoder.
var errPayload = errors.New("damaged log entry payload")

func appendRequest(dst []byte, req *Content, long *[]longArg) []byte {
	if req.HasSlot {
		dst = binary.BigEndian.AppendUint16(append(dst, prefixSlot), req.Slot)
	}
	if req.Clustered {
		dst = append(dst, prefixClustered)
	}
	if len(req.Census) > 0 {
		dst = AppendText(append(dst, prefixCensus), req.Census)
	}
	if req.Allowance > 0 {
		dst = binary.AppendUvarint(append(dst, prefixAllowance), uint64(req.Allowance))
	}
	if len(req.Awaited) > 0 {
		dst = AppendText(append(dst, prefixAwaited), req.Awaited)
	}
	if a := req.Absence; a.Unseen != 0 {
		dst = binary.AppendUvarint(binary.AppendUvarint(append(dst, prefixAbsence), a.Unseen), a.Traps)
	}
	switch {
	case req.Users != 0 || req.Caller != "":
		dst = append(dst, formatChecked)
		dst = binary.AppendUvarint(dst, req.Users+1)
		dst = binary.AppendUvarint(dst, uint64(len(req.Caller)))
		dst = append(dst, req.Caller...)
	case len(req.Watched) > 0:
		dst = append(dst, formatWatched)
	default:
		return appendWrites(append(dst, formatCalls), req, long)
	}
	dst = binary.AppendUvarint(dst, uint64(len(req.Watched)))
	for i := range req.Watched {
		w := &req.Watched[i]
		dst = binary.AppendUvarint(dst, uint64(w.DB))
		dst = binary.AppendUvarint(dst, uint64(w.Space))
		dst = binary.AppendUvarint(dst, w.Version)
		dst = AppendText(dst, w.Key)
	}
	return appendWrites(dst, req, long)
}

// LongArgMin is the length of the shortest argument that Split does not copy.
const LongArgMin = 1 << 20

// longArg is an argument omitted from a payload, and the offset at which it belongs.
type longArg struct {
	at  int
	arg []byte
}

// Split is Append without copying long arguments. The whole payload is the first result followed by all of rest.
//
// Before cluster version 2, together must not be set. The version may rise before the payload is applied, so an
// Atomic request is then marked in a way that older releases do not notice: see isMarked.
func Split(dst []byte, req *Content, together bool) (payload []byte, rest [][]byte) {
	together = together || req.Atomic && req.Clustered || req.HasSlot // support for these implies support for units
	if together {
		dst = append(dst, prefixUnit)
	}
	var long []longArg
	payload = appendRequest(dst, req, &long)
	if req.Atomic && !together {
		payload = mark(payload, len(dst), long)
	}
	if len(long) == 0 {
		return payload, nil
	}
	for i, l := range long {
		end := len(payload)
		if i+1 < len(long) {
			end = long[i+1].at
		}
		rest = append(rest, l.arg, payload[l.at:end])
	}
	return payload[:long[0].at], rest
}

// appendWrites appends the write calls. If long is not nil, long arguments are collected there instead of copied.
func appendWrites(dst []byte, req *Content, long *[]longArg) []byte {
	calls := req.Calls
	// Preallocate, since growing incrementally would create four times as much garbage.
	dst = slices.Grow(dst, writesSize(calls, long != nil))
	var position unit.Mark // of the next write
	for i := range calls {
		c := &calls[i]
		if c.Unit != unit.Continues && !req.Atomic {
			position = c.Unit
		}
		if c.Read {
			continue
		}
		number := uint64(c.DB) + uint64(position)*keyspace.Databases
		if id := c.Pop; id != nil {
			dst = id.Append(append(binary.AppendUvarint(dst, number+hasPopID), popIDBytes))
		} else {
			dst = binary.AppendUvarint(dst, number)
		}
		position = min(position, unit.Continues)
		dst = binary.AppendUvarint(dst, uint64(len(c.Args)))
		for _, arg := range c.Args {
			dst = binary.AppendUvarint(dst, uint64(len(arg)))
			if long != nil && len(arg) >= LongArgMin {
				*long = append(*long, longArg{len(dst), arg})
			} else {
				dst = append(dst, arg...)
			}
		}
	}
	return dst
}

// writesSize returns an upper bound of the bytes that appendWrites appends.
func writesSize(calls []Call, withoutLong bool) (size int) {
	const numberMax = 5
	for i := range calls {
		if calls[i].Read {
			continue
		}
		size += numberMax * (2 + len(calls[i].Args))
		if calls[i].Pop != nil {
			size += 1 + popIDBytes
		}
		for _, arg := range calls[i].Args {
			if !withoutLong || len(arg) < LongArgMin {
				size += len(arg)
			}
		}
	}
	return size
}

func isTogether(payload []byte) bool { return len(payload) > 0 && payload[0] == prefixUnit }

// isMarked reports whether a payload is a transaction that was proposed before cluster version 2. The mark is a
// redundant zero byte at the end of the varint that follows the format. It does not change the value of the varint.
func isMarked(payload []byte) bool {
	if len(payload) < 3 || payload[0] >= prefixUnit {
		return false
	}
	_, size := binary.Uvarint(payload[1:])
	return size > 1 && payload[size] == 0
}

// mark marks the payload that begins at start, and moves the places of its long arguments: see isMarked.
func mark(b []byte, start int, long []longArg) []byte {
	_, size := binary.Uvarint(b[start+1:])
	if size <= 0 { // there are no writes
		return b
	}
	b[start+size] |= 0x80
	for i := range long {
		long[i].at++
	}
	return slices.Insert(b, start+size+1, 0)
}

// Decoder reads a payload. The arguments that it returns share the payload's memory.
type Decoder struct {
	rest       []byte
	args       [][]byte // reused for each call
	argsUsed   int      // peak len(args) since Release, which also bounds len(calls)
	calls      []Call   // returned by NextBatch
	watched    uint64   // watched keys that are left to read
	users      uint64   // see Content
	caller     []byte
	lastCaller string // avoids an allocation in Header while the caller is unchanged
	census     []byte
	allowance  uint64
	awaited    []byte
	absence    Absence
	clustered  bool
	slot       uint16
	hasSlot    bool
}

// Reset begins reading a payload.
func (d *Decoder) Reset(payload []byte) error {
	if isTogether(payload) {
		payload = payload[1:]
	}
	d.hasSlot = len(payload) > 2 && payload[0] == prefixSlot
	if d.hasSlot {
		d.slot, payload = binary.BigEndian.Uint16(payload[1:]), payload[3:]
	}
	d.clustered = len(payload) > 0 && payload[0] == prefixClustered
	if d.clustered {
		payload = payload[1:]
	}
	payload, err := d.takeText(payload, prefixCensus, &d.census)
	if err == nil {
		payload, err = d.takeAllowance(payload)
	}
	if err == nil {
		payload, err = d.takeText(payload, prefixAwaited, &d.awaited)
	}
	if err == nil {
		payload, err = d.takeAbsence(payload)
	}
	switch {
	case err != nil:
		return err
	case len(payload) == 0 || payload[0] < formatCalls:
		return fmt.Errorf("%w: no format", errPayload)
	case payload[0] > formatChecked:
		return fmt.Errorf("payload of format %d: it was %w, this one reads up to %d",
			payload[0], fault.ErrNewerData, prefixAbsence)
	}
	d.rest = payload[1:]
	d.watched = 0
	d.users = 0
	d.caller = nil
	switch payload[0] {
	case formatCalls:
		return nil
	case formatChecked:
		if err = d.takeCaller(); err != nil {
			return err
		}
	}
	d.watched, err = d.Number(uint64(len(d.rest))) // each key takes at least one byte
	return err
}

// takeText reads a string if the payload begins with its prefix, and returns the rest.
func (d *Decoder) takeText(payload []byte, prefix byte, text *[]byte) (rest []byte, err error) {
	*text = nil
	if len(payload) == 0 || payload[0] != prefix {
		return payload, nil
	}
	d.rest = payload[1:]
	*text, err = d.text()
	return d.rest, err
}

// takeAllowance reads the allowance if the payload begins with one, and returns the rest.
func (d *Decoder) takeAllowance(payload []byte) (rest []byte, err error) {
	d.allowance = 0
	if len(payload) == 0 || payload[0] != prefixAllowance {
		return payload, nil
	}
	d.rest = payload[1:]
	d.allowance, err = d.Number(math.MaxInt64)
	return d.rest, err
}

// takeAbsence reads the Absence if the payload begins with one, and returns the rest.
func (d *Decoder) takeAbsence(payload []byte) (rest []byte, err error) {
	d.absence = Absence{}
	if len(payload) == 0 || payload[0] != prefixAbsence {
		return payload, nil
	}
	d.rest = payload[1:]
	if d.absence.Unseen, err = d.Number(math.MaxUint64); err == nil {
		d.absence.Traps, err = d.Number(math.MaxUint64)
	}
	return d.rest, err
}

// takeCaller reads the version of the users and the caller.
func (d *Decoder) takeCaller() error {
	users, err := d.Number(1<<64 - 1)
	if err != nil {
		return err
	}
	d.users = users - 1 // wraps around to Unchecked for 0
	d.caller, err = d.text()
	return err
}

// text reads a length-prefixed string.
func (d *Decoder) text() ([]byte, error) {
	size, err := d.Number(uint64(len(d.rest)))
	if err != nil {
		return nil, err
	}
	if size > uint64(len(d.rest)) { // the length itself has shortened the rest
		return nil, fmt.Errorf("%w: cut short", errPayload)
	}
	b := d.rest[:size:size]
	d.rest = d.rest[size:]
	return b, nil
}

// NextWatched reads the next watched key. There must be one.
func (d *Decoder) NextWatched() (w Watched, err error) {
	var db, space uint64
	for _, field := range []struct {
		to    *uint64
		limit uint64
	}{{&db, keyspace.Databases - 1}, {&space, layout.PageBit - 1}, {&w.Version, 1<<64 - 1}} {
		if *field.to, err = d.Number(field.limit); err != nil {
			return Watched{}, err
		}
	}
	if w.Key, err = d.text(); err != nil {
		return Watched{}, err
	}
	w.DB = int(db)
	w.Space = uint32(space)
	d.watched--
	return w, nil
}

// NextBatch returns up to BatchCalls calls, or none at the end. They are valid until it is called again.
func (d *Decoder) NextBatch() ([]Call, error) {
	if d.calls == nil {
		d.calls = make([]Call, 0, BatchCalls)
	}
	d.args, d.calls = d.args[:0], d.calls[:0]
	for len(d.calls) < BatchCalls {
		more := d.calls[:len(d.calls)+1]
		if ok, err := d.decodeCall(&more[len(d.calls)]); !ok {
			return d.calls, err
		}
		d.calls = more
	}
	return d.calls, nil
}

// Next returns the next call, or ok = false at the end. Args is valid until Next is called again.
func (d *Decoder) Next() (c Call, ok bool, err error) {
	d.args = d.args[:0]
	ok, err = d.decodeCall(&c)
	return c, ok, err
}

// decodeCall reads the next call into c, and appends its arguments to d.args. It returns false at the end.
func (d *Decoder) decodeCall(c *Call) (ok bool, err error) {
	for d.HasWatched() { // skip the keys that the caller has not read
		if _, err := d.NextWatched(); err != nil {
			return false, err
		}
	}
	if len(d.rest) == 0 {
		return false, nil
	}
	numberMax := uint64(unit.BeginsIn(slots.Home)+1)*keyspace.Databases - 1
	number, err := d.Number(hasPopID + numberMax)
	c.Pop = nil
	if number > numberMax {
		c.Pop, err = d.takePopID(number)
		number -= hasPopID
	}
	if err != nil {
		return false, err
	}
	count, err := d.Number(uint64(len(d.rest))) // an argument takes at least one byte
	if err != nil {
		return false, err
	}
	if count == 0 {
		return false, fmt.Errorf("%w: a call without a name", errPayload)
	}
	first, rest := len(d.args), d.rest
	// Preallocate, since growing incrementally would create four times as much garbage.
	args := slices.Grow(d.args, int(min(count, argsAtOnceMax)))
	d.argsUsed = max(d.argsUsed, first+int(count))
	for range count {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > uint64(len(rest)-n) {
			return false, fmt.Errorf("%w: cut short", errPayload)
		}
		end := n + int(size)
		args = append(args, rest[n:end:end])
		rest = rest[end:]
	}
	d.args, d.rest = args, rest
	c.DB = int(number % keyspace.Databases)
	c.Unit = unit.Mark(number / keyspace.Databases)
	c.Args = slices.Clip(args[first:])
	return true, nil
}

// Number reads a varint that is not greater than limit.
func (d *Decoder) Number(limit uint64) (uint64, error) {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > limit {
		return 0, fmt.Errorf("%w: a number is cut short or out of range", errPayload)
	}
	d.rest = d.rest[size:]
	return n, nil
}

// argsAtOnceMax limits the allocation that a corrupt argument count can cause.
const argsAtOnceMax = 1 << 20

// argsKeepMax is the largest argument list that a decoder keeps for reuse.
const argsKeepMax = 1 << 12

// Release drops all references to the payload.
func (d *Decoder) Release() {
	d.rest = nil
	d.caller = nil
	d.census = nil
	d.awaited = nil
	if cap(d.args) > argsKeepMax {
		d.args = nil
	}
	clear(d.args[:min(d.argsUsed, cap(d.args))])
	clear(d.calls[:min(d.argsUsed, cap(d.calls))])
	d.argsUsed = 0
}

// EachCall calls f with each call of a payload until it returns an error. The arguments share the payload's
// memory, and Args is valid until f returns.
func EachCall(payload []byte, f func(c Call) error) error {
	d := Decoder{args: make([][]byte, 0, 8)} // enough for most calls
	if err := d.Reset(payload); err != nil {
		return err
	}
	for {
		c, ok, err := d.Next()
		if err != nil || !ok {
			return err
		}
		if err := f(c); err != nil {
			return err
		}
	}
}

// Call is one command.
type Call struct {
	DB     int      // 0 to Databases-1
	Args   [][]byte // the name of the command and its arguments
	Read   bool     // changes nothing; runs on the proposing node only and is not logged
	Script bool     // runs a script, which may turn out to change nothing; Apply ignores this
	// Takes marks a call that is often a no-op, such as a removal or a repeated PFADD. The Machine ignores it.
	Takes bool
	Makes bool // builds a value from other keys, so that Machine.Draft can execute it; Apply ignores this
	Slow  bool // a read or a script whose cost may grow with the data: see Machine.FirstCostly
	Aside bool // a read that no client has asked for: its lookups are neither hits nor misses

	Unit   unit.Mark // ignored in an Atomic request
	Custom bool      // a write of the embedding application, which may do anything that a script can
	Pop    *PopID    // if not nil, the log records the reply
}

// Watched records a key's state at the time of WATCH. Every write changes Version, even if the value stays the same,
// and SWAPDB changes Space.
//
// Versions distinguish states between entries but not within one, so a request that calls WATCH must not write.
type Watched struct {
	DB      int
	Key     []byte
	Space   uint32 // of the database, if there was a row
	Version uint64 // see Txn.VersionOf; 0: the key was missing or had expired
}

// Absence is what a node knows about the watched keys that were missing. The zero value only requires that they are
// missing again.
type Absence struct {
	Unseen uint64 // none of them has been created with a lower version than this
	Traps  uint64 // the ID of the traps that the previous attempt has set on them, or 0
}

// Fields reads varints, the first of which is a database number, followed by length-prefixed strings.
func (d *Decoder) Fields(numbers []uint64, texts ...*[]byte) (err error) {
	limit := uint64(keyspace.Databases - 1)
	for i := range numbers {
		if numbers[i], err = d.Number(limit); err != nil {
			return err
		}
		limit = math.MaxInt64
	}
	for _, text := range texts {
		if *text, err = d.text(); err != nil {
			return err
		}
	}
	return nil
}

// AppendText appends a length-prefixed string.
func AppendText(dst, text []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// Content is the part of a request that goes into the log. The fields are documented in fsm.Request.
type Content struct {
	Calls     []Call
	Watched   []Watched
	Users     uint64
	Caller    string
	Clustered bool
	Atomic    bool
	Slot      uint16
	HasSlot   bool
	Census    []byte
	Allowance int64
	Awaited   []byte
	Absence   Absence
}

// Append appends the payload of a request. If together is set, the calls are executed as a whole or not at all.
func Append(dst []byte, req *Content, together bool) []byte {
	if together || req.HasSlot {
		dst = append(dst, prefixUnit)
	}
	return appendRequest(dst, req, nil)
}

// IsUnit reports whether the calls of a payload are executed as a whole or not at all, at a cluster version.
func IsUnit(payload []byte, version uint32) bool {
	return isTogether(payload) || isMarked(payload) && version >= gate.WholeTransactions
}

// Header returns the parts of the Content that Reset has read.
func (d *Decoder) Header() (users uint64, caller string, clustered bool) {
	if d.lastCaller != string(d.caller) {
		d.lastCaller = string(d.caller)
	}
	return d.users, d.lastCaller, d.clustered
}

// Census returns Content.Census.
func (d *Decoder) Census() []byte { return d.census }

// Allowance returns Content.Allowance.
func (d *Decoder) Allowance() int64 { return int64(d.allowance) }

// Awaited returns Content.Awaited.
func (d *Decoder) Awaited() []byte { return d.awaited }

// Absence returns Content.Absence.
func (d *Decoder) Absence() Absence { return d.absence }

// Slot returns Content.Slot and Content.HasSlot.
func (d *Decoder) Slot() (slot uint16, ok bool) { return d.slot, d.hasSlot }

// HasWatched reports whether watched keys are left to read.
func (d *Decoder) HasWatched() bool { return d.watched > 0 }

// NewFieldDecoder returns a Decoder for the Number and Fields of another format that uses the same encoding.
func NewFieldDecoder(b []byte) Decoder { return Decoder{rest: b} }

// More reports whether bytes are left to read.
func (d *Decoder) More() bool { return len(d.rest) > 0 }

// BatchCalls is the maximum number of calls that NextBatch returns.
const BatchCalls = 64

// Miss describes what a call needed but did not find in Content.Census.
type Miss struct {
	Call      *[]byte // its first argument, whose address identifies it in all parts of a request
	Questions []string
}
