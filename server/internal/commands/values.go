package commands

import (
	"crypto/rand"
	"encoding/hex"
	"math"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// ParseTimeout parses a timeout in milliseconds, clamping it to fit a time.Duration.
func ParseTimeout(arg []byte) (time.Duration, resp.Reply) {
	ms, bad := command.ParseTimeout(time.Now().UnixMilli(), arg)
	return Milliseconds(ms), bad
}

// Milliseconds converts a time to a Go duration, of at most about 150 years.
func Milliseconds(ms int64) time.Duration {
	return time.Duration(min(ms, math.MaxInt64/int64(2*time.Millisecond))) * time.Millisecond
}

// RandomHex returns n random bytes in hexadecimal.
func RandomHex(n int64) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails, see crypto/rand
	return hex.EncodeToString(b)
}
