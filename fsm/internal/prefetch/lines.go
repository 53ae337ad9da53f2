//go:build amd64 || arm64

package prefetch

// lines prefetches the cache line at start, and the following ones that begin before end. It is in
// lines_amd64.s and lines_arm64.s.
func lines(start, end uintptr)
