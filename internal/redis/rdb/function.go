package rdb

import (
	"bytes"
	"errors"
	"fmt"
)

// Opcodes of function libraries, in files and in payloads of FUNCTION DUMP.
const (
	opcodeFunction    = 245
	opcodeFunctionOld = 246 // of a release candidate of Redis 7.0
)

// Errors of Functions, with Redis's texts.
var (
	errFunctionOld  = errors.New("Pre-GA function format not supported")
	errNoFunction   = errors.New("given type is not a function")
	errFunctionText = errors.New("Failed loading library payload")
)

// AppendFunction appends the source of a library.
func AppendFunction(dst, text []byte) []byte { return appendString(append(dst, opcodeFunction), text) }

// Functions returns the sources of the libraries in a payload. The error is ErrFooter, or has Redis's text.
func Functions(payload []byte) (texts [][]byte, err error) {
	b, err := unseal(payload, version)
	if err != nil {
		return nil, err
	}
	r := &reader{b: b}
	for len(r.b) > 0 {
		switch r.byte() {
		case opcodeFunction:
		case opcodeFunctionOld:
			return nil, errFunctionOld
		default:
			return nil, errNoFunction
		}
		text := r.string()
		if r.bad {
			return nil, errFunctionText
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// LaterFunctions is like Functions, but also accepts payloads from Redis 7.4 and later and from Valkey 9, which differ
// only in their version number.
func LaterFunctions(payload []byte) (texts [][]byte, err error) {
	b, _, err := unsealAny(payload)
	if err != nil {
		return nil, err
	}
	return Functions(Seal(b))
}

// library reads the source of a library in a file. Release candidates stored name and engine beside the source, not in
// its first line.
func (r *reader) library(opcode int) []byte {
	if opcode != opcodeFunctionOld {
		return bytes.Clone(r.string())
	}
	name, engine := r.string(), r.string()
	for n := r.length(); n > 0 && !r.bad; n-- {
		r.string() // a description
	}
	return fmt.Appendf(nil, "#!%s name=%s\n%s", bytes.ToLower(engine), name, r.string())
}
