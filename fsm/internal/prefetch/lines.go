//go:build amd64 || arm64

package prefetch

// lines prefetches the cache line at start, and the following ones that begin before end.
func lines(start, end uintptr)
