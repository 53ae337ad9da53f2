// Package protection defines the status that nodes exchange during a secret rotation or a switch to TLS.
package protection

// Review is a peer's rollover status. A rollover completes once every other node reports that it has switched.
type Review struct {
	SameSecret bool // both nodes have the same first secret
	KeepsTLS   bool // both nodes use TLS, and the other one has TLSAuto or TLSRequire
	// Streams identifies the peer's streams that were opened with a secret other than its first.
	Streams [][]byte `json:",omitempty"`
}
