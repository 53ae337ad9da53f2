// Package poller tells one goroutine which of many sockets are readable. Go's own poller instead wakes one goroutine
// per socket, and that goroutine must attempt a read that fails before it can wait again. The package works on Linux
// only.
package poller
