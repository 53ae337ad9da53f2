//go:build !unix

package network

import (
	"errors"
	"net"
)

// Pair exists on Unix only. Elsewhere a node does not serve the clients of others.
func (system) Pair() (a, b net.Conn, err error) { return nil, nil, errors.ErrUnsupported }
