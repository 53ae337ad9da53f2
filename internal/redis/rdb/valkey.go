package rdb

import (
	"bufio"
	"bytes"
	"encoding/binary"
)

// Valkey's format diverged from Redis's after version 11. Type numbers from ownFirst to ownLast have different meanings
// in the two, so File offsets Valkey's by valkey.
const (
	ownFirst = 22
	ownLast  = 243
	valkey   = 256

	valkeyHashTimes  = valkey + 22 // each field is followed by its expiry time
	valkeyPathHash   = valkey + 23
	valkeySetTimes   = valkey + 24
	valkeySlotImport = valkey + 243
)

// versionValkey is the version of the payloads of Valkey 9.
const versionValkey = 80

// fieldTimeLast is the latest field expiry time that Redis accepts, in the year 4199. Valkey has no limit.
const fieldTimeLast = 1<<46 - 1

// unsealAny returns the value in a payload of any known version, and whether it uses Valkey's type numbers.
func unsealAny(payload []byte) (value []byte, ofValkey bool, err error) {
	if end := len(payload) - footerSize; end >= 0 && binary.LittleEndian.Uint16(payload[end:]) == versionValkey {
		value, err = unseal(payload, versionValkey)
		return value, true, err
	}
	value, err = unseal(payload, versionMax)
	return value, false, err
}

// fromValkey converts a Valkey value to Redis's encoding. It returns nil if there is no equivalent or the value is
// damaged.
func fromValkey(value []byte) []byte {
	switch {
	case len(value) == 0 || value[0] < ownFirst:
		return value
	case valkey+int(value[0]) != valkeyHashTimes:
		return nil
	}
	f := File{in: bufio.NewReader(bytes.NewReader(value[1:]))}
	return f.hashTimes()
}

// hashTimes reads a Valkey hash and converts it to the Redis encoding with absolute field expiry times.
func (f *File) hashTimes() []byte {
	n := f.length()
	value := appendLength([]byte{typeHashTimesBefore}, n)
	for ; n > 0 && f.err == nil; n-- {
		start := f.raw.Len()
		f.walk("ss")
		end := f.raw.Len()
		f.take(8)
		if f.err != nil {
			return nil
		}
		b := f.raw.Bytes()
		at := min(expiry(int64(binary.LittleEndian.Uint64(b[end:]))), fieldTimeLast)
		value = append(appendLength(value, uint64(at)), b[start:end]...)
	}
	return value
}
