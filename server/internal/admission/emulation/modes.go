// Package emulation determines how the server presents itself to a client: as standalone Redis, Redis Cluster or a
// Sentinel, and with which Redis version and modules.
package emulation

import "sync/atomic"

// Modes holds the settings that select which kind of Redis deployment the server emulates.
type Modes struct {
	SplitKeys atomic.Bool // split-keys: the router divides calls on keys of several slots
	Cluster   atomic.Bool // cluster-face: speak Redis Cluster
	Master    atomic.Bool // master-face: ROLE and INFO call this node a master even if it does not lead
	Sentinel  atomic.Bool // sentinel-face: answer SENTINEL commands on the data ports too
}
