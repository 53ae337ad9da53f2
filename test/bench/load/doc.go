// Package load generates Redis protocol requests, at full speed or at a fixed rate, and measures their latency.
//
// The generator shares a machine with the servers under test, so it must use little CPU. It appends requests to a
// single buffer, and parses replies only far enough to find their boundaries, nils and errors.
package load
