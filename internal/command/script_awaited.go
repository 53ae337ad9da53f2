package command

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

// A logged request may list keys for which clients are blocked. A script that is about to take from one of them is
// rolled back, so that those clients can be served first: see blocking.Pipeline. Every node makes that decision, so a
// change to this file, or to the trims in Spec.MayRemoveNew, needs a new cluster version.
//
// The list consists of big-endian words: the number of calls in the request, and then the sorted hashes of the keys. A
// collision only costs a commit.
const awaitedWordBytes = 8

// AwaitedHash identifies a key for EncodeAwaited.
func AwaitedHash(db int, key []byte) uint64 { return xxhash.Sum64(key) + uint64(db) }

// EncodeAwaited returns the Internal.Awaited of a request with the given number of calls. It sorts hashes.
func EncodeAwaited(calls int, hashes []uint64) []byte {
	slices.Sort(hashes)
	list := binary.BigEndian.AppendUint64(nil, uint64(calls))
	for _, hash := range hashes {
		list = binary.BigEndian.AppendUint64(list, hash)
	}
	return list
}

// takesAwaited reports whether a call may take elements from a key in the list.
func (s *Spec) takesAwaited(list []byte, db int, args [][]byte) bool {
	word := func(i int) uint64 { return binary.BigEndian.Uint64(list[i*awaitedWordBytes:]) }
	hashes := len(list)/awaitedWordBytes - 1
	if hashes <= 0 || !s.Flags.IsWrite() || s.keepsElements(args, int(word(0))) {
		return false
	}
	keys := s.CallKeys(args)
	return len(keys) == 0 || slices.ContainsFunc(keys, func(key Key) bool { // FLUSHDB and SWAPDB affect all keys
		hash := AwaitedHash(db, args[key.Index])
		i := sort.Search(hashes, func(i int) bool { return word(1+i) >= hash })
		return i < hashes && word(1+i) == hash
	})
}

// keepsElements reports whether a write is one with which producers add jobs, and leaves the n newest in place.
func (s *Spec) keepsElements(args [][]byte, n int) bool {
	switch s.Name {
	case "LPUSH", "RPUSH", "LPUSHX", "RPUSHX", "LINSERT", "ZADD", "ZINCRBY", "XACK":
		return true
	case "XADD", "XTRIM", "LTRIM":
		return !s.MayRemoveNew(args, n)
	case "EXPIRE", "PEXPIRE":
		ttl, _ := parseInt(args[2])
		return ttl > 0
	}
	return false
}
