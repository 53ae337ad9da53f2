//go:build !linux

package connection

// hungUp is not implemented on this platform, where a disconnect is only noticed when replying.
func hungUp(uintptr) bool { return false }

const knowsInput = false

// hasInput is not implemented on this platform, so the caller must attempt the read.
func hasInput(uintptr) bool { return true }

// cork is not implemented on this platform, where the end of the stream follows the last reply.
func cork(uintptr) {}
