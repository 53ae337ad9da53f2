// Package startup describes the cluster-wide part of a node's configuration, and the replicated record against which
// edits of it are detected. Package internal/node/settings has the protocol.
package startup

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/url"
	"strings"
)

// Values are the entries of one node's configuration, by name. A setting has its value in CONFIG GET's format, and a
// User of the ACL file its stored rules.
type Values map[string]string

const (
	// Password is the entry for the hash of the default user's password, in hexadecimal.
	Password = "requirepass"
	// ACLFile is present if the node has read an ACL file. Only then does a missing user mean anything.
	ACLFile = "aclfile"
	// Server is present once the node's server has added its entries, which may be long after the node was opened.
	Server = "server"

	userPrefix = "user "
)

// User returns the name of a user's entry. It is escaped, because JSON would replace bytes that are not UTF-8.
func User(name string) string { return userPrefix + url.PathEscape(name) }

// UserOf is the reverse of User. It reports false for any other entry.
func UserOf(entry string) (name string, isUser bool) {
	escaped, isUser := strings.CutPrefix(entry, userPrefix)
	name, err := url.PathUnescape(escaped)
	return name, isUser && err == nil
}

// IsSetting reports whether an entry is a cluster-wide setting. The values of all others must not be shown.
func IsSetting(entry string) bool {
	return entry != Password && entry != ACLFile && entry != Server && !strings.HasPrefix(entry, userPrefix)
}

// Has reports whether an entry is present.
func (v Values) Has(entry string) bool {
	_, found := v[entry]
	return found
}

// Digests returns the form in which values are compared and recorded: all but settings are replaced by short digests.
func (v Values) Digests() Values {
	digests := maps.Clone(v)
	for entry, value := range v {
		if !IsSetting(entry) {
			sum := sha256.Sum256([]byte(value))
			digests[entry] = hex.EncodeToString(sum[:12])
		}
	}
	return digests
}

// State is what a configuration says about an entry: its value after an equals sign, or one of the constants.
type State string

const (
	absent  State = ""
	unknown State = "?" // the entry is a user, and the node has no ACL file
)

// State returns what v says about an entry.
func (v Values) State(entry string) State {
	switch {
	case v.Has(entry):
		return State("=" + v[entry])
	case strings.HasPrefix(entry, userPrefix) && !v.Has(ACLFile):
		return unknown
	}
	return absent
}
