// Package census gives logged scripts a deterministic view of pub/sub subscribers.
//
// A script can branch on the result of PUBLISH or PUBSUB, so every node that applies it must see the same subscriber
// counts. Subscriptions are not replicated state, however, and nodes learn of them at different times. The proposing
// node therefore embeds a snapshot of the counts, called a census, in the log entry (fsm.Request.Census), and the
// script reads only that snapshot.
//
// The proposer cannot know in advance which channels a script will query, and including all of them in every entry
// would be too expensive. It guesses, and retries when the guess is wrong:
//
//  1. Taker.Take builds the census. It is empty unless the script has queried subscribers before. Otherwise it covers
//     every channel if there are few, or else the channels named by the script's keys and arguments.
//  2. If the script needs a count that is missing, it continues with a placeholder so that one run discovers as many
//     misses as possible. The call is then rolled back on every node.
//  3. The proposer retries with a census that also covers the misses.
//  4. After a few attempts the census is marked final. Placeholder counts then stand, and a missing channel list is an
//     error.
//
// See docs/internals/design/execution.md#scripts.
package census

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/redis/glob"
)

// Kind identifies what a Question asks for. The values are part of the log format.
type Kind byte

// The kinds of questions.
const (
	Subscribers        Kind = iota // the subscribers of a channel
	PatternSubscribers             // the subscriptions to patterns that match a channel
	ShardSubscribers               // the subscribers of a shard channel
	Patterns                       // the number of patterns; the name is empty
	Channels                       // the names of the channels that match a pattern
	ShardChannels                  // the same for shard channels
)

// A Question is a Kind in one byte, followed by the name of a channel or by a pattern.
type Question = string

// Ask encodes kind and name as a Question.
func Ask(kind Kind, name []byte) Question { return string(rune(kind)) + string(name) }

func parse(q Question) (Kind, string) { return Kind(q[0]), q[1:] }

// Hash returns the key of a count. Nodes know the channels of other nodes only by these hashes.
func Hash(kind Kind, name string) uint64 { return xxhash.Sum64String(name) ^ uint64(kind) }

// The flags of a census.
const (
	complete = 1 << iota // it has all channels and patterns with subscribers
	final                // there will be no larger one
)

// countBytes is the size of a hash and its count.
const countBytes = 8 + 4

// Census is a decoded snapshot of subscriber counts. It is encoded as a flags byte followed by the remaining fields,
// each as a text: a varint length and that many bytes. Missing or corrupt texts decode as empty.
type Census struct {
	flags    byte
	counts   []byte // hashes in ascending order, each with its count
	patterns []byte // pairs of texts: a pattern and the varint count of its subscribers
	lists    []byte // pairs of texts: a Question, and the names of channels as texts
}

// Decode returns a Census that aliases data. Empty data means that there are no subscribers.
func Decode(data []byte) Census {
	if len(data) == 0 {
		return Census{flags: complete | final}
	}
	c := Census{flags: data[0]}
	c.counts, data = cutText(data[1:])
	c.patterns, data = cutText(data)
	c.lists, _ = cutText(data)
	return c
}

// Final reports whether this is the last attempt, in which case a miss does not cause a retry.
func (c Census) Final() bool { return c.flags&final != 0 }

// PatternBytes returns the total size of the patterns that a PatternSubscribers question is matched against.
func (c Census) PatternBytes() int64 { return int64(len(c.patterns)) }

// Count returns a count, and whether the census has it.
func (c Census) Count(kind Kind, name []byte) (count int64, known bool) {
	hash := Hash(kind, string(name))
	n := len(c.counts) / countBytes
	hashAt := func(i int) uint64 { return binary.BigEndian.Uint64(c.counts[i*countBytes:]) }
	i := sort.Search(n, func(i int) bool { return hashAt(i) >= hash })
	if i < n && hashAt(i) == hash {
		return int64(binary.BigEndian.Uint32(c.counts[i*countBytes+8:])), true
	}
	if kind == PatternSubscribers {
		for pattern, subscribers := range pairs(c.patterns) {
			if glob.Match(pattern, name, false) {
				more, _ := binary.Uvarint(subscribers)
				count += int64(more)
			}
		}
	}
	return count, c.flags&complete != 0
}

// Names returns a list of channels, and whether the census has it.
func (c Census) Names(kind Kind, pattern []byte) (names []string, known bool) {
	wanted := Ask(kind, pattern)
	for question, list := range pairs(c.lists) {
		if string(question) != wanted {
			continue
		}
		for len(list) > 0 {
			var name []byte
			name, list = cutText(list)
			names = append(names, string(name))
		}
		return names, true
	}
	return nil, false
}

// Table holds subscriber counts.
type Table struct {
	Counts   map[uint64]uint32 // by Hash
	Patterns map[string]uint32
}

func (t Table) encode(flags byte, lists []byte) []byte {
	var counts, patterns []byte
	for _, hash := range slices.Sorted(maps.Keys(t.Counts)) {
		counts = binary.BigEndian.AppendUint64(counts, hash)
		counts = binary.BigEndian.AppendUint32(counts, t.Counts[hash])
	}
	for _, pattern := range slices.Sorted(maps.Keys(t.Patterns)) {
		patterns = appendText(patterns, pattern)
		patterns = appendText(patterns, binary.AppendUvarint(nil, uint64(t.Patterns[pattern])))
	}
	return appendText(appendText(appendText([]byte{flags}, counts), patterns), lists)
}

func appendText[T string | []byte](dst []byte, text T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func cutText(b []byte) (text, rest []byte) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil
	}
	return b[n:][:size], b[n:][size:]
}

func pairs(b []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for rest := b; len(rest) > 0; {
			var key, value []byte
			key, rest = cutText(rest)
			value, rest = cutText(rest)
			if !yield(key, value) {
				return
			}
		}
	}
}
