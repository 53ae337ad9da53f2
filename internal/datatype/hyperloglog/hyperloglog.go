// Package hyperloglog implements the HyperLogLog cardinality estimator using Redis's sparse and dense string encodings.
package hyperloglog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strings"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// A HyperLogLog is a string in Redis's format: a header and 16384 registers. A register has the length of the
// longest run of zeros in the hashes of its elements, plus one.
//
//	"HYLL" | encoding 1 | zeros 3 | cached count 8, little-endian; its highest bit is set if the count is stale
//
// A dense register has 6 bits. Sparse registers are encoded as runs:
//
//	00nnnnnn            n+1 registers with value 0
//	01nnnnnn nnnnnnnn   n+1 registers with value 0
//	1vvvvvnn            n+1 registers with value v+1
const (
	magic          = "HYLL"
	headerSize     = 16
	encodingAt     = 4  // index of the encoding
	staleAt        = 15 // index of the byte with staleBit
	staleBit       = 0x80
	denseEncoding  = 0
	sparseEncoding = 1
	indexBits      = 14 // bits of the hash that choose the register
	runMax         = 64 - indexBits + 1
	denseSize      = headerSize + Registers*6/8

	sparseValueMax = 32
	sparseRunMax   = 4  // registers in a run of a value above 0
	sparseZerosMax = 64 // registers in a run of zeros of one byte
)

// Registers is the number of registers.
const Registers = 1 << indexBits

var errCorrupt = errors.New("runs that are not 16384 registers")

// New returns an empty HyperLogLog.
func New() []byte {
	b := append(make([]byte, 0, headerSize+2), magic...)
	b = append(b, sparseEncoding)
	b = append(b, make([]byte, headerSize-len(b))...)
	return appendZeros(b, Registers)
}

// IsValid checks the header and the size, as Redis does before it reads the registers.
func IsValid(b []byte) bool {
	return len(b) >= headerSize && string(b[:len(magic)]) == magic && b[encodingAt] <= sparseEncoding &&
		(b[encodingAt] == sparseEncoding || len(b) == denseSize)
}

// IsDense reports whether a valid HyperLogLog has dense registers.
func IsDense(b []byte) bool { return b[encodingAt] == denseEncoding }

// MarkStale makes Count ignore the cached count. It must follow a change of registers.
func MarkStale(b []byte) { b[staleAt] |= staleBit }

// Hash returns an element's register, and one more than the length of the zero run in its hash.
func Hash(element []byte) (register int, run uint8) {
	hash := datatype.Murmur64(element, 0xadc83b19)
	return int(hash % Registers), uint8(bits.TrailingZeros64(hash>>indexBits|1<<(runMax-1)) + 1)
}

// Register reads a dense register.
func Register(dense []byte, i int) uint8 {
	at, shift := headerSize+i*6/8, i*6%8
	v := uint16(dense[at])
	if at+1 < len(dense) {
		v |= uint16(dense[at+1]) << 8
	}
	return uint8(v>>shift) & 63
}

func setRegister(dense []byte, i int, run uint8) {
	at, shift := headerSize+i*6/8, i*6%8
	v, mask := uint16(run)<<shift, uint16(63)<<shift
	dense[at] = dense[at]&^byte(mask) | byte(v)
	if shift > 2 {
		dense[at+1] = dense[at+1]&^byte(mask>>8) | byte(v>>8)
	}
}

// sparseRun is one run of sparse registers.
type sparseRun struct {
	value  uint8 // 0: zeros
	length int   // registers
	size   int   // bytes
}

// runAt decodes a run. If the string ends in the middle of it, the second byte counts as 0.
func runAt(b []byte) sparseRun {
	switch c := b[0]; {
	case c&0x80 != 0:
		return sparseRun{value: c>>2&0x1f + 1, length: int(c&3) + 1, size: 1}
	case c&0x40 == 0:
		return sparseRun{length: int(c) + 1, size: 1}
	case len(b) == 1:
		return sparseRun{length: int(c&0x3f)<<8 + 1, size: 1}
	default:
		return sparseRun{length: int(c&0x3f)<<8 + int(b[1]) + 1, size: 2}
	}
}

func appendZeros(dst []byte, length int) []byte {
	switch {
	case length == 0:
		return dst
	case length > sparseZerosMax:
		return append(dst, 0x40|byte((length-1)>>8), byte(length-1))
	}
	return append(dst, byte(length-1))
}

func appendValues(dst []byte, value uint8, length int) []byte {
	if length == 0 {
		return dst
	}
	return append(dst, 0x80|(value-1)<<2|byte(length-1))
}

// Add raises a register to a value. It modifies b, and returns the result and whether the register has
// changed. It converts a sparse HyperLogLog that would be longer than sparseMax bytes to a dense one.
func Add(b []byte, register int, run uint8, sparseMax int64) (out []byte, changed bool, err error) {
	if b[encodingAt] == sparseEncoding {
		if run <= sparseValueMax {
			var done bool
			if out, changed, done, err = addSparse(b, register, run, sparseMax); done || err != nil {
				return out, changed, err
			}
		}
		if b, err = ToDense(b); err != nil {
			return nil, false, err
		}
	}
	if Register(b, register) >= run {
		return b, false, nil
	}
	setRegister(b, register, run)
	return b, true, nil
}

// addSparse is Add for sparse registers. done is false if they have to be converted to dense ones first.
func addSparse(b []byte, register int, run uint8, sparseMax int64) (out []byte, changed, done bool, err error) {
	at := headerSize
	before := -1
	first := 0
	var old sparseRun
	for {
		if at >= len(b) {
			return nil, false, false, errCorrupt
		}
		old = runAt(b[at:])
		if register < first+old.length {
			break
		}
		before, first = at, first+old.length
		at += old.size
	}
	if old.value >= run {
		return b, false, true, nil
	}
	var space [5]byte
	left := register - first
	right := first + old.length - 1 - register
	part := space[:0]
	if old.value == 0 {
		part = appendZeros(appendValues(appendZeros(part, left), run, 1), right)
	} else {
		part = appendValues(part, old.value, left)
		part = appendValues(appendValues(part, run, 1), old.value, right)
	}
	if grows := len(part) - old.size; grows > 0 && int64(len(b)+grows) > sparseMax {
		return b, false, false, nil
	}
	if len(part) == old.size {
		copy(b[at:], part)
	} else {
		b = append(b[:at], append(part, b[at+old.size:]...)...)
	}
	if before < 0 {
		before = headerSize
	}
	return mergeRuns(b, before), true, true, nil
}

// mergeRuns joins adjacent runs of the same value. Like Redis it examines only five runs after a change.
func mergeRuns(b []byte, at int) []byte {
	const looks = 5
	for range looks {
		if at >= len(b) {
			break
		}
		run := runAt(b[at:])
		if next := at + 1; run.value > 0 && next < len(b) {
			other := runAt(b[next:])
			if other.value == run.value && run.length+other.length <= sparseRunMax {
				appendValues(b[:at], run.value, run.length+other.length)
				b = append(b[:next], b[next+1:]...)
				continue
			}
		}
		at += run.size
	}
	return b
}

// ToDense converts a HyperLogLog to dense registers and keeps the cached count. It returns a dense one as
// it is.
func ToDense(b []byte) ([]byte, error) {
	if b[encodingAt] == denseEncoding {
		return b, nil
	}
	dense := make([]byte, denseSize)
	copy(dense, b[:headerSize])
	dense[encodingAt] = denseEncoding
	return dense, eachSparse(b, func(register int, run uint8) { setRegister(dense, register, run) })
}

// eachSparse calls fn for the sparse registers that are not 0. Like Redis it ignores values after the last register.
func eachSparse(b []byte, fn func(register int, run uint8)) error {
	at := 0
	for runs := b[headerSize:]; len(runs) > 0; {
		run := runAt(runs)
		if run.value > 0 && at+run.length > Registers {
			break
		}
		for i := 0; run.value > 0 && i < run.length; i++ {
			fn(at+i, run.value)
		}
		at += run.length
		runs = runs[run.size:]
	}
	if at != Registers {
		return errCorrupt
	}
	return nil
}

// sparseLength returns the number of registers in sparse runs.
func sparseLength(b []byte) (registers int) {
	for runs := b[headerSize:]; len(runs) > 0; {
		run := runAt(runs)
		registers += run.length
		runs = runs[run.size:]
	}
	return registers
}

// Estimate estimates the number of elements from the number of registers with each value (O. Ertl, New cardinality
// estimation algorithms for HyperLogLog sketches, 2017). It computes in the same order as Redis. The conversions to
// float64 keep the compiler from fusing two operations, which would round differently on some CPUs.
func Estimate(histogram *[64]int, version uint32) uint64 {
	const m = float64(Registers)
	z := m * tau(float64((m-float64(histogram[runMax]))/m))
	for run := runMax - 1; run >= 1; run-- {
		z = (z + float64(histogram[run])) * 0.5
	}
	z += float64(m * sigma(float64(histogram[0])/m))
	const alpha = 0.721347520444481703680 // 0.5/ln(2)
	estimate := math.Round(alpha * m * m / z)
	if estimate >= 1<<64 && version >= gate.SaturatedCount {
		// An overflowing conversion is architecture-dependent in Go. Return what Redis does on amd64.
		return 1 << 63
	}
	return uint64(estimate)
}

func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	for y, z := 1.0, x; ; y += y {
		x *= x
		before := z
		z += float64(x * y)
		if z == before {
			return z
		}
	}
}

func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	for y, z := 1.0, 1-x; ; {
		x = math.Sqrt(x)
		before := z
		y *= 0.5
		z -= float64(float64((1-x)*(1-x)) * y)
		if z == before {
			return z / 3
		}
	}
}

// Count returns the cached count or, if that is stale, a new estimate.
func Count(b []byte, version uint32) (uint64, error) {
	if b[staleAt]&staleBit == 0 {
		return binary.LittleEndian.Uint64(b[8:]), nil
	}
	if IsDense(b) {
		var u Union
		err := u.Merge(b)
		return u.Count(version), err
	}
	if sparseLength(b) != Registers {
		return 0, errCorrupt
	}
	histogram := [64]int{Registers}
	err := eachSparse(b, func(_ int, run uint8) {
		histogram[0]--
		histogram[run]++
	})
	return Estimate(&histogram, version), err
}

// Text returns sparse runs as PFDEBUG DECODE prints them.
func Text(b []byte) string {
	var out []string
	for runs := b[headerSize:]; len(runs) > 0; {
		run := runAt(runs)
		switch {
		case run.value > 0:
			out = append(out, fmt.Sprintf("v:%d,%d", run.value, run.length))
		case runs[0]&0x40 == 0:
			out = append(out, fmt.Sprintf("z:%d", run.length))
		default:
			out = append(out, fmt.Sprintf("Z:%d", run.length))
		}
		runs = runs[run.size:]
	}
	return strings.Join(out, " ")
}
