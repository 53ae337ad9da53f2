package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cespare/xxhash/v2"
)

// The layout of the engine's keys. Only this file knows the offsets.
//
//	meta    'm' | name
//	row     'r' | space 4 | slot 2 | hash 6 | user key                -> row.go
//	page    'p' | space 4 | collection 8 | page 8                     -> row.go, package btree
//	expiry  'x' | space 4 | expire-at 8 | slot 2 | hash 6 | user key  -> nothing
//	part    'l' | key of a long row or page | number 4                -> parts.go
//
// Numbers are big-endian. A space is the physical keyspace that a logical database has at the moment: see
// keyspace.go. slot is the hash slot of Redis Cluster, so that a slot is one range. hash is the upper 48
// bits of the key's xxHash64. It spreads the keys of a slot evenly. slot and hash together are the position
// of a key. Positions are SCAN cursors: they need no memory on the server and are the same on every node.
const (
	tableMeta   = 'm'
	tableRow    = 'r'
	tablePage   = 'p'
	tableExpiry = 'x'

	spacePrefix  = 1 + 4
	rowPrefix    = spacePrefix + 8
	expiryPrefix = spacePrefix + 8 + 8

	slotMask    = Slots - 1
	slotBits    = 14
	hashBits    = 48
	hashMask    = 1<<hashBits - 1
	positionEnd = uint64(slotMask+1) << hashBits // greater than every position
)

// The names of the meta table.
var (
	metaFormat   = []byte{tableMeta, 'f'} // formatVersion
	metaApplied  = []byte{tableMeta, 'a'} // index 8 | term 8 | time 8
	metaCaller   = []byte{tableMeta, 'm'} // see Machine.Meta
	metaSpaces   = []byte{tableMeta, 's'} // the next space 4
	metaSettings = []byte{tableMeta, 'c'} // see Settings
	metaVersion  = []byte{tableMeta, 'v'} // the highest version of a row 8
	metaUnitMB   = []byte{tableMeta, 'u'} // see Txn.SetUnitMB: 4
	metaCluster  = []byte{tableMeta, 'n'} // the cluster version 4; missing: 1
	metaAhead    = []byte{tableMeta, 'o'} // see Entry.Ahead 8; missing: 0
	metaFsync    = []byte{tableMeta, 'y'} // see Fsync 4; missing: 0

	metaFollowing = []byte{tableMeta, 'r'} // see Following
)

var errKey = errors.New("damaged key")

// metaDB returns the name of the row of a logical database.
func metaDB(db int) []byte { return []byte{tableMeta, 'd', byte(db)} }

func appendSpace(dst []byte, table byte, space uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, table), space)
}

func appendRowKey(dst []byte, space uint32, position uint64, key []byte) []byte {
	dst = binary.BigEndian.AppendUint64(appendSpace(dst, tableRow, space), position)
	return append(dst, key...)
}

// appendEntryKey appends the key of a row or, if space has pageBit, of a page.
func appendEntryKey(dst []byte, space uint32, hash uint64, key []byte) []byte {
	if space&pageBit != 0 {
		return append(appendSpace(dst, tablePage, space&^pageBit), key...)
	}
	return appendRowKey(dst, space, keyPosition(key, hash), key)
}

// splitEntryKey is the reverse of appendEntryKey. key shares the memory of k.
func splitEntryKey(k []byte) (space uint32, hash uint64, key []byte, err error) {
	if len(k) == spacePrefix+pageKeySize && k[0] == tablePage {
		key = k[spacePrefix:]
		hash = pageHash(binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:]))
		return binary.BigEndian.Uint32(k[1:]) | pageBit, hash, key, nil
	}
	if _, key, err = splitRowKey(k); err != nil {
		return 0, 0, nil, err
	}
	return binary.BigEndian.Uint32(k[1:]), keyHash(key), key, nil
}

// appendCollection appends the prefix of the keys of all pages of a collection.
func appendCollection(dst []byte, space uint32, id uint64) []byte {
	return binary.BigEndian.AppendUint64(appendSpace(dst, tablePage, space), id)
}

func appendExpiryKey(dst []byte, space uint32, at int64, position uint64, key []byte) []byte {
	dst = appendExpiryBound(dst, space, at)
	dst = binary.BigEndian.AppendUint64(dst, position)
	return append(dst, key...)
}

// appendExpiryBound appends a bound that is not greater than any expiry key of the space with this time or a
// later one.
func appendExpiryBound(dst []byte, space uint32, at int64) []byte {
	return binary.BigEndian.AppendUint64(appendSpace(dst, tableExpiry, space), uint64(at))
}

// splitRowKey returns the position and the user key, which shares the memory of k.
func splitRowKey(k []byte) (position uint64, key []byte, err error) {
	if len(k) < rowPrefix || k[0] != tableRow {
		return 0, nil, errKey
	}
	return binary.BigEndian.Uint64(k[spacePrefix:]), k[rowPrefix:], nil
}

// splitExpiryKey returns the time and the user key, which shares the memory of k.
func splitExpiryKey(k []byte) (at int64, key []byte, err error) {
	if len(k) < expiryPrefix || k[0] != tableExpiry {
		return 0, nil, errKey
	}
	return int64(binary.BigEndian.Uint64(k[spacePrefix:])), k[expiryPrefix:], nil
}

// splitExpiryRow is the reverse of appendExpiryKey. The row's key shares the memory of k.
func splitExpiryRow(k []byte) (expiryRow, error) {
	at, key, err := splitExpiryKey(k)
	if err != nil {
		return expiryRow{}, err
	}
	return expiryRow{binary.BigEndian.Uint32(k[1:]), at, binary.BigEndian.Uint64(k[expiryPrefix-8:]), key}, nil
}

// keyHash returns the 64-bit hash of a user key.
func keyHash(key []byte) uint64 { return xxhash.Sum64(key) }

// keyPosition returns the place of a key in the order of its space: slot, then hash.
func keyPosition(key []byte, hash uint64) uint64 {
	return uint64(Slot(key))<<hashBits | hash>>(64-hashBits)
}

// Slots is the number of hash slots of Redis Cluster.
const Slots = 1 << 14

// Slot returns the hash slot of Redis Cluster: the CRC16 of the key, or of the text between the first '{'
// and the next '}' if that is not empty.
func Slot(key []byte) uint16 {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		tag := key[open+1:]
		if end := bytes.IndexByte(tag, '}'); end > 0 {
			key = tag[:end]
		}
	}
	crc := uint16(0)
	for _, c := range key {
		crc = crc<<8 ^ crcTable[byte(crc>>8)^c]
	}
	return crc & slotMask
}

// crcTable is the table of CRC-16/XMODEM, polynomial 0x1021.
var crcTable = func() (table [256]uint16) {
	for i := range table {
		crc := uint16(i) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
		table[i] = crc
	}
	return table
}()
