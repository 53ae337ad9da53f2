//go:build race

package poller

// mayUseAIO is false because only package syscall tells the race detector that a read follows the peer's write.
const mayUseAIO = false
