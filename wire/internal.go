package wire

// Internal is Secrets with the methods for rollovers.
// It is for Redoubt's own packages. Unlike the other names of this package, its methods may change in any release.
type Internal struct{ *Secrets }

// Internal returns the methods that are not part of the API.
func (s *Secrets) Internal() Internal { return Internal{Secrets: s} }

// Internal returns the methods that are not part of the API.
func (c *Certs) Internal() interface {
	UseForPeers()
	IsTrusted() bool
} {
	return certsInternal{c}
}

// certsInternal implements Certs.Internal.
type certsInternal struct{ *Certs }

// UseForPeers declares that the other side normally has the same CAs. From then on, Reload does not replace a
// certificate that they trust with one that they reject. One that is untrusted from the start only causes a warning,
// because each node's file may list just the CAs of the others.
func (c certsInternal) UseForPeers() {
	declared := c.isPeer.Swap(true)
	if m := c.current.Load(); !declared && m.untrusted != nil {
		c.warnUntrusted(m)
	}
}

// IsTrusted reports whether the CAs accepted the certificate when it was loaded.
func (c certsInternal) IsTrusted() bool { return c.current.Load().untrusted == nil }
