package wire

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
)

const (
	// secretMin is the minimum secret length in bytes. An attacker who observes a proof can brute-force a short or
	// guessable secret offline.
	secretMin = 16
	// secretsMax is the maximum number of secrets in a file.
	secretsMax = 8
	// noSecret is the line that admits nodes without a proof.
	noSecret = "none"
)

// remark matches a line with a comment, or the boundary of a PEM block. Others can guess such a line, so it must not be
// a secret. Skipping it would silently change which secret comes first. The bytes before it are those of UTF-16 and of
// byte-order marks.
var remark = regexp.MustCompile(`^[\x00\x{feff}\x{fffd}]{0,3}(#|//\s|;\s|-----)|\s#`)

// Secrets holds the secrets of a cluster. This node proves that it knows the first one, and accepts a proof of any of
// them. The methods may be called concurrently.
type Secrets struct {
	current atomic.Pointer[secrets]
	source  source

	mu        sync.Mutex // serializes changes of current
	rollsOver bool
}

type secrets struct {
	keys   []string
	none   bool
	former []string // see rollover.go
}

// LoadSecrets reads a file with one secret per line. The line none admits nodes without a secret, and may be the only
// one. Comments are refused. Reload reads the file again.
func LoadSecrets(file string, log *zap.Logger) (*Secrets, error) {
	s := &Secrets{source: newSource(log, file)}
	_, err := s.source.load(s.take)
	return s, secretError(err)
}

// ParseSecrets parses the content of such a file.
func ParseSecrets(text string) (*Secrets, error) {
	s := &Secrets{source: newSource(nil, "")}
	return s, secretError(s.take([][]byte{[]byte(text)}))
}

func secretError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cluster secret: %w", err)
}

// Reload is part of Reloader. Only one goroutine may call it.
func (s *Secrets) Reload() { s.source.reload("cluster secret", s.take) }

// take parses the file's contents. Errors never quote them, to avoid leaking a secret.
func (s *Secrets) take(texts [][]byte) error {
	var now secrets
	for line := range bytes.Lines(texts[0]) {
		line = bytes.TrimSpace(line)
		switch {
		case len(line) == 0:
		case string(line) == noSecret:
			now.none = true
		case remark.Match(line):
			return errors.New("a line has a comment or a PEM boundary, which would count as a secret: remove it")
		case len(line) < secretMin:
			return fmt.Errorf("a line has fewer than %d bytes: use random text, "+
				"for example from openssl rand -hex 32", secretMin)
		default:
			now.keys = append(now.keys, string(line))
		}
	}
	switch {
	case len(now.keys) == 0 && !now.none:
		return errors.New("there is none: a secret is a line of random text, " +
			"for example from openssl rand -hex 32")
	case len(now.keys) > secretsMax:
		return fmt.Errorf("there are more than %d lines", secretsMax)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var used []string
	if s.rollsOver {
		used = s.Used()
	}
	s.current.Store(now.after(used))
	return nil
}

// Optional reports whether nodes without a proof are admitted.
func (s *Secrets) Optional() bool {
	now := s.load()
	return now.none || slices.Contains(now.former, noSecret)
}

// Keys returns the keys with which this node proves its secret in an exchange.
func (s *Secrets) Keys(exchange Exchange) *Keys { return derive(s.load().first(), exchange) }

// Check returns the keys for the secret that matches the opener's proof, or nil if none does.
func (s *Secrets) Check(exchange Exchange, proof []byte) *Keys {
	for _, secret := range s.load().provable() {
		if k := derive(secret, exchange); k.Proves(Opener, proof) {
			return k
		}
	}
	return nil
}
