package wire

import (
	"fmt"
	"hash/crc32"
	"testing"
)

// BenchmarkMAC compares the MAC of a record with a checksum.
func BenchmarkMAC(b *testing.B) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for _, size := range []int{64, 1 << 10, 64 << 10, 1 << 20} {
		body := make([]byte, size)
		b.Run(fmt.Sprintf("gmac/%d", size), func(b *testing.B) {
			m := derive("secret", nil).MAC(Opener)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				m.Tag(body)
			}
		})
		b.Run(fmt.Sprintf("crc32c/%d", size), func(b *testing.B) {
			b.SetBytes(int64(size))
			for b.Loop() {
				crc32.Checksum(body, castagnoli)
			}
		})
	}
}
