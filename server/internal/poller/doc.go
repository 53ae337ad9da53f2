// Package poller tells one goroutine which of many sockets have something to read, and reads and writes them together. Go's
// own poller wakes a goroutine for each socket, and that goroutine has to try a read in vain before it may wait again. Linux
// only.
package poller

import "time"

// SleepLate is by how much the kernel prolongs a Sleep: its default timer slack.
const SleepLate = 50 * time.Microsecond
