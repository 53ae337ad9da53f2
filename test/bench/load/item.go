package load

import (
	"math"
	"math/rand/v2"
	"strconv"
	"time"
)

// Item is what a cache keeps under a key.
type Item struct {
	Key  uint64
	Size int // of the value
	TTL  time.Duration
}

const (
	itemLeast, itemMost = 100, 100_000
	ttlLeast, ttlMost   = time.Second, 3 * time.Hour
	// zipfExponent is about that of popular web pages.
	zipfExponent = 1.01
)

// ItemOf returns the item of a key, which is always the same. One in two values has more than 200 bytes, one in ten
// more than 1 KB, one in a hundred more than 10 KB. One in ten items lives for less than two minutes, half live for
// more than 45, so that a full cache has to evict, too.
func ItemOf(key uint64) Item {
	size := fraction(mix(key))
	ttl := fraction(mix(^key))
	return Item{
		Key:  key,
		Size: int(min(itemLeast/(1-size), itemMost)),
		TTL:  max(ttlLeast, time.Duration(float64(ttlMost)*ttl*ttl)),
	}
}

// fraction turns a random number into one from 0 up to, but not including, 1.
func fraction(random uint64) float64 { return float64(random>>11) / (1 << 53) }

// Zipf returns a function that chooses among the numbers below n by Zipf's law: 0 is the most frequent one, and the
// k-th comes about a k-th as often. Equal seeds give equal sequences.
func Zipf(n, seed uint64) func() uint64 {
	return rand.NewZipf(rand.New(rand.NewPCG(seed, 0)), zipfExponent, 1, n-1).Uint64
}

// AppendSet appends the command that writes the item, with its time to live in whole seconds.
func (it Item) AppendSet(dst []byte) []byte {
	return appendExpiringSet(dst, it.Key, it.Key, it.Size, "EX", int64(math.Ceil(it.TTL.Seconds())))
}

// SetUntil writes one key with a value of size bytes that expires at a given time.
func SetUntil(keys Keys, size int, at time.Time) Request {
	return func(dst []byte, i uint64) []byte {
		return appendExpiringSet(dst, keys(i), i, size, "PXAT", at.UnixMilli())
	}
}

func appendExpiringSet(dst []byte, key, value uint64, size int, option string, time int64) []byte {
	dst = appendKey(append(dst, "*5\r\n$3\r\nSET\r\n"...), key)
	dst = appendBulk(appendValue(dst, value, size), []byte(option))
	var digits [20]byte
	return appendBulk(dst, strconv.AppendInt(digits[:0], time, 10))
}
