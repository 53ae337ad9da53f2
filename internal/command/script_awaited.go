package command

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm"
)

// A logged request may list keys for which clients are blocked. A script that is about to take from one of them is
// rolled back, so that those clients can be served first: see blocking.Pipeline. Every node makes that decision, so a
// change to this file, or to the keys of a command, needs a new cluster version.
//
// The list consists of big-endian words: how many elements a trim must keep, and then the sorted hashes of the keys. A
// collision only costs a commit.
const awaitedWordBytes = 8

// AwaitedHash identifies a key for EncodeAwaited.
func AwaitedHash(db int, key []byte) uint64 { return xxhash.Sum64(key) + uint64(db) }

// EncodeAwaited returns the Awaited of a request. It sorts hashes.
func EncodeAwaited(kept int, hashes []uint64) []byte {
	slices.Sort(hashes)
	list := binary.BigEndian.AppendUint64(nil, uint64(kept))
	for _, hash := range hashes {
		list = binary.BigEndian.AppendUint64(list, hash)
	}
	return list
}

// takesAwaited reports whether a call may take elements from a listed key.
func (s *Spec) takesAwaited(tx *fsm.Txn, args [][]byte) bool {
	list := tx.Awaited()
	word := func(i int) uint64 { return binary.BigEndian.Uint64(list[i*awaitedWordBytes:]) }
	hashes := len(list)/awaitedWordBytes - 1
	if hashes <= 0 || !s.Flags.IsWrite() || s.keepsElements(args, int64(word(0))) {
		return false
	}
	keys := s.CallKeys(args)
	return len(keys) == 0 || slices.ContainsFunc(keys, func(key Key) bool { // FLUSHDB and SWAPDB affect all keys
		hash := AwaitedHash(tx.DB(), args[key.Index])
		i := sort.Search(hashes, func(i int) bool { return word(1+i) >= hash })
		return i < hashes && word(1+i) == hash && tx.HasKey(args[key.Index])
	})
}

// keepsElements reports whether a write is one with which producers add jobs, and leaves the n newest in place.
func (s *Spec) keepsElements(args [][]byte, n int64) bool {
	switch s.Name {
	case "LPUSH", "RPUSH", "LPUSHX", "RPUSHX", "LINSERT", "ZADD", "ZINCRBY", "XACK":
		return true
	case "LTRIM":
		return !trimsListBelow(args, n)
	case "XADD", "XTRIM":
		return !trimsStreamBelow(args, n) &&
			!slices.ContainsFunc(args[2:], func(arg []byte) bool { return isOption(arg, "MINID") })
	case "EXPIRE", "PEXPIRE": // a second is enough to serve the blocked clients
		ttl, _ := parseInt(args[2])
		return ttl >= 1000 || ttl >= 1 && s.Name == "EXPIRE"
	}
	return false
}

// trimsListBelow reports whether an LTRIM call may remove from a list of n elements.
func trimsListBelow(args [][]byte, n int64) bool {
	start, _ := parseInt(args[2])
	stop, _ := parseInt(args[3])
	return start != 0 && start >= -n || stop != -1 && stop < n
}

// trimsStreamBelow reports whether an XADD or XTRIM call has a MAXLEN below n.
func trimsStreamBelow(args [][]byte, n int64) bool {
	at := slices.IndexFunc(args[2:], func(arg []byte) bool { return isOption(arg, "MAXLEN") })
	if at < 0 {
		return false
	}
	for _, arg := range args[2+at+1:] { // the length may follow "~" or "="
		if length, ok := parseInt(arg); ok {
			return length < n
		}
	}
	return false
}
