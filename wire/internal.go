package wire

// Internal is Secrets with the methods for rollovers.
// It is for Redoubt's own packages. Unlike the other names of this package, its methods may change in any release.
type Internal struct{ *Secrets }

// Internal returns the methods that are not part of the API.
func (s *Secrets) Internal() Internal { return Internal{Secrets: s} }
