package transport

import "redoubt/internal/system/network"

// Internal is a TCP with the methods for inquiries, endpoints and rollovers.
// It is for Redoubt's own packages. Unlike the other names of this package, its methods may change in any release.
type Internal struct{ *TCP }

// Internal returns the methods that are not part of the API.
func (t *TCP) Internal() Internal { return Internal{TCP: t} }

// SetNetwork replaces the operating system's network. It must precede any other use of the transport.
func (t Internal) SetNetwork(n network.Network) { t.dialer.Network = n }

// Network returns the network on which the transport dials.
func (t Internal) Network() network.Network { return t.dialer.Network }
