// Package cache implements the state machine's in-memory caches, none of which affects the result of a write.
//
// Cache (cache.go) holds whole rows, in memory that the garbage collector does not scan (row_table.go). It also tracks
// how recently and how often each key is used, for maxmemory eviction (usage.go), and retains those statistics for keys
// that have left the cache (usage_history.go).
//
// Infos (infos.go), the key index, holds only row metadata. It lets a write or an eviction replace an uncached row
// without reading it from disk.
package cache
