package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// The first byte of a payload is its format.
const (
	payloadVersion = 1 // only calls
	payloadWatched = 2 // watched keys, calls
	payloadChecked = 3 // version of the users, caller, watched keys, calls
	// payloadTogether comes before one of the others, from cluster version 2 on. The calls are one unit.
	payloadTogether = 4
)

// errPayload is wrapped by all errors of the decoder.
var errPayload = errors.New("damaged log entry payload")

// AppendCalls appends a payload with the calls that are not reads: the format, then for each call its
// database, the number of its arguments, and the arguments with their lengths. Numbers are varints. The
// payload ends with the last call.
func AppendCalls(dst []byte, calls []Call) []byte {
	return appendWrites(append(dst, payloadVersion), calls, nil)
}

// AppendRequest appends a payload with the writes of a request and their conditions. Without conditions it
// is the payload of AppendCalls.
//
// With watched keys, their number comes after the format, then for each of them its database, space and
// version and the key with its length, and then the calls.
//
// If the calls were checked against users, or have a caller whose rights a call may change, the version of the
// users plus one comes before that (0 for Unchecked), and the caller with its length.
func AppendRequest(dst []byte, req *Request) []byte { return appendRequest(dst, req, nil) }

func appendRequest(dst []byte, req *Request, long *[]longArg) []byte {
	switch {
	case req.Users != 0 || req.Caller != "":
		dst = append(dst, payloadChecked)
		dst = binary.AppendUvarint(dst, req.Users+1)
		dst = binary.AppendUvarint(dst, uint64(len(req.Caller)))
		dst = append(dst, req.Caller...)
	case len(req.Watched) > 0:
		dst = append(dst, payloadWatched)
	default:
		return appendWrites(append(dst, payloadVersion), req.Calls, long)
	}
	dst = binary.AppendUvarint(dst, uint64(len(req.Watched)))
	for i := range req.Watched {
		w := &req.Watched[i]
		dst = binary.AppendUvarint(dst, uint64(w.DB))
		dst = binary.AppendUvarint(dst, uint64(w.Space))
		dst = binary.AppendUvarint(dst, w.Version)
		dst = binary.AppendUvarint(dst, uint64(len(w.Key)))
		dst = append(dst, w.Key...)
	}
	return appendWrites(dst, req.Calls, long)
}

// longArgMin is the length from which on an argument is a part of its own in SplitRequest.
const longArgMin = 1 << 20

// longArg is an argument that was left out of a payload, and its place there.
type longArg struct {
	at  int
	arg []byte
}

// SplitRequest is AppendRequest, or AppendTransaction if together is set, without copying long arguments: they are
// in rest, with what comes behind the first of them.
func SplitRequest(dst []byte, req *Request, together bool) (payload []byte, rest [][]byte) {
	if together {
		dst = append(dst, payloadTogether)
	}
	var long []longArg
	payload = appendRequest(dst, req, &long)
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

// appendWrites appends the calls that write. If long is not nil, it gets the long arguments, which are left out.
func appendWrites(dst []byte, calls []Call, long *[]longArg) []byte {
	dst = slices.Grow(dst, writesSize(calls, long != nil)) // growing step by step would leave four times as much garbage
	for i := range calls {
		c := &calls[i]
		if c.Read {
			continue
		}
		dst = binary.AppendUvarint(dst, uint64(c.DB))
		dst = binary.AppendUvarint(dst, uint64(len(c.Args)))
		for _, arg := range c.Args {
			dst = binary.AppendUvarint(dst, uint64(len(arg)))
			if long != nil && len(arg) >= longArgMin {
				*long = append(*long, longArg{len(dst), arg})
			} else {
				dst = append(dst, arg...)
			}
		}
	}
	return dst
}

// writesSize returns at least what appendWrites appends.
func writesSize(calls []Call, withoutLong bool) (size int) {
	const numberMax = 5
	for i := range calls {
		if calls[i].Read {
			continue
		}
		size += numberMax * (2 + len(calls[i].Args))
		for _, arg := range calls[i].Args {
			if !withoutLong || len(arg) < longArgMin {
				size += len(arg)
			}
		}
	}
	return size
}

// lastingArgument returns the argument that takes most of the payload, if it is long, and nil otherwise. The memory of an
// entry never changes, so the state can keep that argument without a copy. A local request gets the same memory: its own
// is that of a connection.
func (b *Batch) lastingArgument(d *decoder) []byte {
	if len(b.Payload) < longArgMin || d.reset(b.Payload) != nil {
		return nil
	}
	for {
		c, ok, err := d.next()
		if !ok || err != nil {
			return nil // execution reports the error
		}
		for _, arg := range c.Args {
			if len(arg) > len(b.Payload)/2 {
				if b.Local != nil {
					b.Local.replaceArgument(arg)
				}
				return arg
			}
		}
	}
}

// replaceArgument puts arg in the place of an equal argument.
func (r *Request) replaceArgument(arg []byte) {
	for i := range r.Calls {
		for j, own := range r.Calls[i].Args {
			if len(own) == len(arg) && bytes.Equal(own, arg) {
				r.Calls[i].Args[j] = arg
				return
			}
		}
	}
}

// AppendTransaction is AppendRequest for calls that are one unit. All nodes must be at cluster version 2.
func AppendTransaction(dst []byte, req *Request) []byte {
	return AppendRequest(append(dst, payloadTogether), req)
}

func isTogether(payload []byte) bool { return len(payload) > 0 && payload[0] == payloadTogether }

// decoder reads a payload. The arguments that it returns share the payload's memory.
type decoder struct {
	rest    []byte
	args    [][]byte // reused for each call
	calls   []Call   // returned by nextBatch
	watched uint64   // watched keys that are left to read
	users   uint64   // see Request
	caller  []byte
}

func (d *decoder) reset(payload []byte) error {
	if isTogether(payload) {
		payload = payload[1:]
	}
	switch {
	case len(payload) == 0 || payload[0] < payloadVersion:
		return fmt.Errorf("%w: no format", errPayload)
	case payload[0] > payloadChecked:
		return fmt.Errorf("payload of format %d: it was written by a newer version, this one reads up to %d",
			payload[0], payloadTogether)
	}
	d.rest, d.watched, d.users, d.caller = payload[1:], 0, 0, nil
	var err error
	switch payload[0] {
	case payloadVersion:
		return nil
	case payloadChecked:
		if err = d.takeCaller(); err != nil {
			return err
		}
	}
	d.watched, err = d.number(uint64(len(d.rest))) // each key takes at least one byte
	return err
}

// takeCaller reads the version of the users and the caller.
func (d *decoder) takeCaller() error {
	users, err := d.number(1<<64 - 1)
	if err != nil {
		return err
	}
	d.users = users - 1 // wraps around to Unchecked for 0
	d.caller, err = d.text()
	return err
}

// text reads a length and as many bytes.
func (d *decoder) text() ([]byte, error) {
	size, err := d.number(uint64(len(d.rest)))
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

// nextWatched reads the next watched key. There must be one.
func (d *decoder) nextWatched() (w Watched, err error) {
	var db, space uint64
	for _, field := range []struct {
		to    *uint64
		limit uint64
	}{{&db, Databases - 1}, {&space, pageBit - 1}, {&w.Version, 1<<64 - 1}} {
		if *field.to, err = d.number(field.limit); err != nil {
			return Watched{}, err
		}
	}
	if w.Key, err = d.text(); err != nil {
		return Watched{}, err
	}
	w.DB, w.Space = int(db), uint32(space)
	d.watched--
	return w, nil
}

// skipWatched skips the remaining watched keys.
func (d *decoder) skipWatched() error {
	for d.watched > 0 {
		if _, err := d.nextWatched(); err != nil {
			return err
		}
	}
	return nil
}

// nextBatch returns up to callBatch calls, or none at the end. They are valid until it is called again.
func (d *decoder) nextBatch() ([]Call, error) {
	if d.calls == nil {
		d.calls = make([]Call, 0, callBatch)
	}
	d.args, d.calls = d.args[:0], d.calls[:0]
	for len(d.calls) < callBatch {
		c, ok, err := d.decodeCall()
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		d.calls = append(d.calls, c)
	}
	return d.calls, nil
}

// next returns the next call, or ok = false at the end. Args is valid until the next call of next.
func (d *decoder) next() (c Call, ok bool, err error) {
	d.args = d.args[:0]
	return d.decodeCall()
}

// decodeCall is next without reusing the arguments of the calls before.
func (d *decoder) decodeCall() (c Call, ok bool, err error) {
	if err := d.skipWatched(); err != nil {
		return Call{}, false, err
	}
	if len(d.rest) == 0 {
		return Call{}, false, nil
	}
	db, err := d.number(Databases - 1)
	if err != nil {
		return Call{}, false, err
	}
	count, err := d.number(uint64(len(d.rest))) // an argument takes at least one byte
	if err != nil {
		return Call{}, false, err
	}
	if count == 0 {
		return Call{}, false, fmt.Errorf("%w: a call without a name", errPayload)
	}
	first := len(d.args)
	for range count {
		arg, err := d.text()
		if err != nil {
			return Call{}, false, err
		}
		d.args = append(d.args, arg)
	}
	return Call{DB: int(db), Args: d.args[first:len(d.args):len(d.args)]}, true, nil
}

// number reads a varint that is not greater than limit.
func (d *decoder) number(limit uint64) (uint64, error) {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > limit {
		return 0, fmt.Errorf("%w: a number is cut short or out of range", errPayload)
	}
	d.rest = d.rest[size:]
	return n, nil
}

// argsKeepMax is the largest argument list that a decoder keeps for reuse.
const argsKeepMax = 1 << 10

// release drops all references to the payload.
func (d *decoder) release() {
	d.rest, d.caller = nil, nil
	if cap(d.args) > argsKeepMax {
		d.args = nil
	}
	clear(d.args[:cap(d.args)])
	clear(d.calls[:cap(d.calls)])
}

// EachCall calls f with each call of a payload until it returns an error. The arguments share the payload's
// memory, and Args is valid until f returns.
func EachCall(payload []byte, f func(c Call) error) error {
	d := decoder{args: make([][]byte, 0, 8)} // enough for most calls
	if err := d.reset(payload); err != nil {
		return err
	}
	for {
		c, ok, err := d.next()
		if err != nil || !ok {
			return err
		}
		if err := f(c); err != nil {
			return err
		}
	}
}

// DecodeCalls returns the calls of a payload, which share its memory. It is for tools that print a log.
func DecodeCalls(payload []byte) (calls []Call, err error) {
	err = EachCall(payload, func(c Call) error {
		c.Args = slices.Clone(c.Args)
		calls = append(calls, c)
		return nil
	})
	return calls, err
}
