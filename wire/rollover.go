package wire

import "slices"

// During a rollover, Secrets also retains the previous primary secrets. Having no secret is represented by noSecret, so
// adding or removing a secret is also a rollover. The methods in this file accept a nil receiver, which represents a
// node with only noSecret.

// WithRollover makes s retain replaced secrets until Forget is called. used is the result of Used in a previous
// process. It returns s's Secrets, allocating them if they are nil and a former secret must be retained.
func (s *Secrets) WithRollover(used []string) *Secrets {
	if s == nil {
		if !slices.ContainsFunc(used, func(secret string) bool { return secret != noSecret }) {
			return nil
		}
		s = fixedSecrets(secrets{none: true})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rollsOver = true
	s.current.Store(s.load().after(used))
	return s
}

func fixedSecrets(content secrets) *Secrets {
	s := &Secrets{source: newSource(nil, "")}
	s.current.Store(&content)
	return s
}

func (s *Secrets) load() *secrets {
	if s == nil {
		return &secrets{none: true}
	}
	return s.current.Load()
}

func (s secrets) first() string {
	if len(s.keys) == 0 {
		return noSecret
	}
	return s.keys[0]
}

// after returns a copy of s that retains the given secrets as former ones, except for its own first secret.
func (s secrets) after(used []string) *secrets {
	s.former = slices.DeleteFunc(slices.Clone(used), func(secret string) bool { return secret == s.first() })
	return &s
}

// Used returns the first secret, followed by the former ones.
func (s *Secrets) Used() []string {
	now := s.load()
	return append([]string{now.first()}, now.former...)
}

// Offers returns the secrets with which a node tries to connect, in order. An element is nil for an attempt without a
// proof.
func (s *Secrets) Offers() []*Secrets {
	used := s.Used()
	offers := make([]*Secrets, len(used))
	for i, secret := range used {
		if secret != noSecret {
			offers[i] = fixedSecrets(secrets{keys: []string{secret}, none: s.Optional()})
		}
	}
	return offers
}

// HasSecret reports whether there is any secret that another node could prove.
func (s *Secrets) HasSecret() bool { return len(s.load().provable()) > 0 }

// IsFirst reports whether keys derive from the first secret. keys is nil if no proof was given.
func (s *Secrets) IsFirst(keys *Keys) bool {
	if keys == nil {
		return s.load().first() == noSecret
	}
	return s.load().first() == keys.secret
}

// Accepts reports whether the proof behind keys would still be accepted. keys is nil if no proof was given.
func (s *Secrets) Accepts(keys *Keys) bool {
	if keys == nil {
		return s.Optional()
	}
	return slices.Contains(s.load().provable(), keys.secret)
}

// provable returns the secrets whose proofs are accepted.
func (s secrets) provable() []string {
	return slices.DeleteFunc(slices.Concat(s.keys, s.former), func(secret string) bool { return secret == noSecret })
}

// Forget drops the former secrets and reports whether it did. It does nothing if used no longer matches Used.
func (s *Secrets) Forget(used []string) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(used, s.Used()) {
		return false
	}
	s.current.Store(s.load().after(nil))
	return true
}
