//go:build !linux

package network

import (
	"net"
	"time"
)

// LimitUnacknowledged does nothing on this system: a dead connection is detected when writes no longer
// complete.
func (system) LimitUnacknowledged(net.Conn, time.Duration) {}
