package load

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Request appends the i-th request of a load to dst.
type Request func(dst []byte, i uint64) []byte

// Keys chooses the number of the i-th key.
type Keys func(i uint64) uint64

// streams gives every Random its own sequence.
var streams atomic.Uint64

// Random chooses uniformly among the numbers below n. Each call returns a new sequence, but every run of the
// program has the same ones.
func Random(n uint64) Keys {
	stream := mix(streams.Add(1))
	return func(i uint64) uint64 { return mix(stream+i) % n }
}

// scatter is a prime that is larger than any number of keys here.
const scatter = 2_654_435_761

// Every chooses each number below n once, in scattered order.
func Every(n uint64) Keys {
	return func(i uint64) uint64 { return i * scatter % n }
}

// InTurn takes numbers from each of the list in turn, for a Call with as many numbers of different kinds.
func InTurn(list ...Keys) Keys {
	return func(i uint64) uint64 { return list[i%uint64(len(list))](i) }
}

// Interleave alternates between the requests of the list.
func Interleave(list ...Request) Request {
	return func(dst []byte, i uint64) []byte { return list[i%uint64(len(list))](dst, i) }
}

// Get reads one key.
func Get(keys Keys) Request {
	return func(dst []byte, i uint64) []byte { return appendGet(dst, keys(i)) }
}

func appendGet(dst []byte, key uint64) []byte {
	return appendKey(append(dst, "*2\r\n$3\r\nGET\r\n"...), key)
}

// Set writes one key with a value of size bytes.
func Set(keys Keys, size int) Request {
	return func(dst []byte, i uint64) []byte {
		dst = appendKey(append(dst, "*3\r\n$3\r\nSET\r\n"...), keys(i))
		return appendValue(dst, i, size)
	}
}

// MSet writes n keys with values of size bytes. Request i writes the keys from position i*n.
func MSet(n int, keys Keys, size int) Request {
	head := "*" + strconv.Itoa(2*n+1) + "\r\n$4\r\nMSET\r\n"
	return func(dst []byte, i uint64) []byte {
		dst = append(dst, head...)
		for j := i * uint64(n); j < (i+1)*uint64(n); j++ {
			dst = appendValue(appendKey(dst, keys(j)), j, size)
		}
		return dst
	}
}

// KeyBytes is the length of every key.
const KeyBytes = 16

// appendKey appends a key in the format of redis-benchmark.
func appendKey(dst []byte, n uint64) []byte {
	dst = append(dst, "$16\r\nkey:000000000000\r\n"...)
	putDigits(dst[:len(dst)-2], n)
	return dst
}

// putDigits writes a number over the zeros at the end of dst.
func putDigits(dst []byte, n uint64) {
	for at := len(dst) - 1; n > 0; at-- {
		dst[at] = byte('0' + n%10)
		n /= 10
	}
}

// Call sends any command. A # at the end of a word stands for the next of the numbers, in twelve digits.
func Call(numbers Keys, words ...string) Request {
	template := fmt.Appendf(nil, "*%d\r\n", len(words))
	var ends []int // of the numbers in the template
	for _, word := range words {
		word, numbered := strings.CutSuffix(word, "#")
		if numbered {
			word += "000000000000"
		}
		template = fmt.Appendf(template, "$%d\r\n%s\r\n", len(word), word)
		if numbered {
			ends = append(ends, len(template)-2)
		}
	}
	return func(dst []byte, i uint64) []byte {
		begin := len(dst)
		dst = append(dst, template...)
		for j, end := range ends {
			putDigits(dst[:begin+end], numbers(i*uint64(len(ends))+uint64(j)))
		}
		return dst
	}
}

const (
	// LargestValue is the limit for the size of a value.
	LargestValue = 1 << 20
	// poolBytes is larger than the blocks that storage engines compress, so that a block has no repetition.
	poolBytes = 1 << 20
)

// noise is what all values are slices of. So they are cheap, different and incompressible.
var noise = sync.OnceValue(func() []byte {
	block := make([]byte, poolBytes+LargestValue)
	source := rand.NewChaCha8([32]byte{1})
	_, _ = source.Read(block) // never fails
	return block
})

// appendValue appends the i-th value of a size.
func appendValue(dst []byte, i uint64, size int) []byte {
	at := mix(i) % poolBytes
	return appendBulk(dst, noise()[at:at+uint64(size)])
}

func appendBulk(dst, text []byte) []byte {
	dst = strconv.AppendInt(append(dst, '$'), int64(len(text)), 10)
	dst = append(append(dst, "\r\n"...), text...)
	return append(dst, "\r\n"...)
}

// mix is the finalizer of splitmix64. It turns consecutive numbers into pseudorandom ones.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
