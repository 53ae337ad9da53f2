// Package rdb implements the Redis serialisation format used by DUMP, RESTORE and RDB files. It reads every format
// version since Redis 2.4. It writes the Redis 7.2 format by default, and later formats for features that require them.
//
// Payloads are untrusted. Decoding never panics, and uses memory proportional to the payload size.
//
//	rdb.go      payload framing and checksums
//	value.go    validating and decoding a value; also stream.go and module.go
//	packed.go   listpack, ziplist, zipmap and intset encodings
//	file.go     reading a file key by key
//	pieces.go   reading a file in bounded pieces
//	encode*.go  writing payloads and files
package rdb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
)

// Kind is the type of a value.
type Kind uint8

// The kinds.
const (
	String Kind = iota + 1
	List
	Set
	ZSet
	Hash
	Stream
	Module // a type that is not one of Redis's own
)

// Errors of invalid payloads.
var (
	// ErrFooter means that a later version has written the payload, or that it is damaged.
	ErrFooter = errors.New("payload version or checksum are wrong")
	// ErrFormat means that the payload has no valid value.
	ErrFormat = errors.New("bad data format")
	// ErrEmpty is an ErrFormat for an empty collection. Redis skips such values when loading a file.
	ErrEmpty = fmt.Errorf("%w: no elements", ErrFormat)
)

// The first byte of a value is its type, of which Redis has several for each data type.
const (
	typeString         = 0
	typeList           = 1
	typeSet            = 2
	typeZSet           = 3 // scores as text
	typeHash           = 4
	typeZSet2          = 5 // scores as 8 bytes
	typeHashZipmap     = 9
	typeListZiplist    = 10
	typeSetIntset      = 11
	typeZSetZiplist    = 12
	typeHashZiplist    = 13
	typeListQuicklist  = 14 // nodes that are ziplists
	typeStream         = 15
	typeHashListpack   = 16
	typeZSetListpack   = 17
	typeListQuicklist2 = 18 // nodes that are listpacks or single elements
	typeStream2        = 19 // with the first id, the last deleted one, and counters
	typeSetListpack    = 20
	typeStream3        = 21 // with the times at which consumers were active

	// Hashes whose fields expire, of release candidates and of Redis 7.4.
	typeHashTimesBefore       = 22
	typeHashTimesPackedBefore = 23
	typeHashTimes             = 24 // with the first time, from which the others count
	typeHashTimesPacked       = 25

	typeStream4 = 26 // with what producers have added, of Redis 8.6
	typeStream5 = 27 // with pending entries that consumers have given back, of Redis 8.8
)

// A payload ends with the version of the format in 2 bytes and a CRC-64 of everything before in 8 bytes, both
// little-endian.
const (
	version          = 11
	versionTimes     = 12 // of Redis 7.4
	versionProducers = 13 // of Redis 8.6
	versionMax       = 14 // the versions up to this one only add new type numbers
	footerSize       = 2 + 8
)

// crcTables has, at index i, the CRC of each byte followed by i zeros. The polynomial is Jones's, reflected.
var crcTables = func() (t [8]crc64.Table) {
	t[0] = *crc64.MakeTable(0x95ac9329ac4bc9b5)
	for i := 1; i < len(t); i++ {
		for b, crc := range &t[i-1] {
			t[i][b] = t[0][byte(crc)] ^ crc>>8
		}
	}
	return t
}()

// updateCRC continues the CRC of Redis, which begins with 0. With this polynomial, crc64.Update would take short input
// byte by byte, and build crcTables anew for each long one.
func updateCRC(crc uint64, b []byte) uint64 {
	t := &crcTables
	for ; len(b) >= 8; b = b[8:] {
		crc ^= binary.LittleEndian.Uint64(b)
		crc = (t[7][byte(crc)] ^ t[6][byte(crc>>8)]) ^ (t[5][byte(crc>>16)] ^ t[4][byte(crc>>24)]) ^
			((t[3][byte(crc>>32)] ^ t[2][byte(crc>>40)]) ^ (t[1][byte(crc>>48)] ^ t[0][crc>>56]))
	}
	for _, c := range b {
		crc = t[0][byte(crc)^c] ^ crc>>8
	}
	return crc
}

func checksum(b []byte) uint64 { return updateCRC(0, b) }

// Seal appends version and checksum to a serialised value, which makes it a payload. It may write to the
// memory after value.
func Seal(value []byte) []byte {
	written := uint16(version)
	if len(value) > 0 && value[0] >= typeHashTimesBefore && value[0] <= typeHashTimesPacked {
		written = versionTimes
	} else if len(value) > 0 && value[0] == typeStream4 {
		written = versionProducers
	} else if len(value) > 0 && value[0] == typeStream5 {
		written = versionMax
	}
	value = binary.LittleEndian.AppendUint16(value, written)
	return binary.LittleEndian.AppendUint64(value, checksum(value))
}

// PlainString incrementally builds the payload for an uncompressed string. The zero value is ready to write the header.
type PlainString struct{ crc uint64 }

// Head returns the payload header for a string of the given size.
func (p *PlainString) Head(size int64) []byte {
	head := appendLength([]byte{typeString}, uint64(size))
	p.crc = checksum(head)
	return head
}

// Add notes a part of the string.
func (p *PlainString) Add(part []byte) { p.crc = updateCRC(p.crc, part) }

// Tail returns the payload footer.
func (p *PlainString) Tail() []byte {
	tail := binary.LittleEndian.AppendUint16(nil, version)
	p.Add(tail)
	return binary.LittleEndian.AppendUint64(tail, p.crc)
}

// TailSize is the length of what Tail returns.
const TailSize = footerSize

// IsCompressible reports whether AppendString would compress a string.
func IsCompressible(value []byte) bool { return len(value) > worthwhile && compress(value) != nil }

// IsLater reports whether a payload's format is newer than Redis 7.2's.
func IsLater(payload []byte) bool {
	end := len(payload) - footerSize
	return end >= 0 && binary.LittleEndian.Uint16(payload[end:]) > version
}

// unseal returns the value in a payload of this version or an earlier one.
func unseal(payload []byte, newest uint16) ([]byte, error) {
	end := len(payload) - footerSize
	if end < 0 || binary.LittleEndian.Uint16(payload[end:]) > newest ||
		binary.LittleEndian.Uint64(payload[end+2:]) != checksum(payload[:end+2]) {
		return nil, ErrFooter
	}
	return payload[:end:end], nil
}
