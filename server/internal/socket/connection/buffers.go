package connection

import (
	"math/bits"
	"sync"
)

// recycledMax is the size of the largest buffer for requests that is reused. Up to there, the spare capacity,
// which is not charged to the client, stays below SmallBuffer.
const recycledMax = 256 << 10

// requestBuffers has a pool for each size class.
var requestBuffers [8 * bits.UintSize]sync.Pool

// sizeClass rounds a size up by at most an eighth. There are eight classes between two powers of two.
func sizeClass(size int) (class, capacity int) {
	last := max(size, parsedMax) - 1
	shift := bits.Len(uint(last)) - 4
	return 8*shift + last>>shift, (last>>shift + 1) << shift
}

// newRequestBuffer returns an empty buffer for at least size bytes.
func newRequestBuffer(size int) []byte {
	if size > recycledMax {
		return make([]byte, 0, size)
	}
	class, capacity := sizeClass(size)
	if b, ok := requestBuffers[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, capacity)
}

// Recycle returns a buffer from Input.TakeLong to the pool. No references to it may remain. Recycling is optional.
func Recycle(b []byte) {
	if class, capacity := sizeClass(cap(b)); capacity == cap(b) && capacity <= recycledMax {
		requestBuffers[class].Put(&b)
	}
}
