// Package cache keeps rows in memory.
//
// A Cache has whole rows, and records how recently and how often their keys are used, for eviction under maxmemory.
// Infos has only what a write or an eviction needs to know of the row that it replaces.
// Neither affects the result of a command.
package cache
