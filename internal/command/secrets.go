package command

import (
	"bytes"
	"regexp"
	"slices"
)

// Redacted replaces an argument that may be a secret.
const Redacted = "(redacted)"

var (
	// secretParameter also matches parameters that only other servers have, since a rejected call is shown too.
	secretParameter = regexp.MustCompile(`(?i)(pass|password|auth|secret|token|masteruser)$`)
	// publicRule matches one word of the ACL rules that are not about a password. An invalid rule may be a password
	// whose ">" was forgotten.
	publicRule = regexp.MustCompile(`(?i)^[("']*([-+~%&].*|db=.*|on|off|nopass|nocommands|reset|clearselectors|` +
		`(all|reset)(keys|channels|commands|dbs|pass)|(skip-)?sanitize-payload)?[)"']*$`)
)

// IsSecretParameter reports whether the value of a CONFIG parameter must not be shown.
func IsSecretParameter(name string) bool { return secretParameter.MatchString(name) }

// WithoutSecrets is Spec.WithoutSecrets for a call of any command. It always returns a copy.
func (t *Table) WithoutSecrets(args [][]byte) [][]byte {
	if spec := t.Find(args); spec != nil {
		args = spec.WithoutSecrets(args)
	}
	return slices.Clone(args)
}

// WithoutSecrets returns the arguments of a call without passwords, their hashes, and proofs of the cluster secret. It
// does not modify args.
func (s *Spec) WithoutSecrets(args [][]byte) [][]byte {
	shown := args
	hide := func(from, count int) {
		if &shown[0] == &args[0] {
			shown = slices.Clone(args)
		}
		for i := from; i < min(from+count, len(args)); i++ {
			shown[i] = []byte(Redacted)
		}
	}
	is := func(i int, word string) bool { return bytes.EqualFold(args[i], []byte(word)) }
	switch s.Name {
	case "SETUSERS", "SETPASSWORD", "LOGIN", startupName:
		return args[:1]
	case "AUTH":
		hide(1, len(args))
	case "RAFT JOIN":
		hide(-s.Arity, len(args))
	case "ACL SETUSER":
		if len(args) > 2 && bytes.IndexAny(args[2], "><#!") == 0 { // a rule, after a forgotten name
			hide(2, 1)
		}
		for i := 3; i < len(args); i++ {
			if slices.ContainsFunc(bytes.Fields(args[i]), func(word []byte) bool { return !publicRule.Match(word) }) {
				hide(i, 1)
			}
		}
	case "HELLO":
		for i := 2; i < len(args); i++ {
			if is(i, "AUTH") {
				hide(i+1, 2)
				i += 2
			}
		}
	case "CONFIG SET", "SENTINEL SET":
		for i := -s.Arity - 2; i < len(args); i += 2 { // the shortest call has one name and one value
			if IsSecretParameter(string(args[i])) {
				hide(i+1, 1)
			}
		}
		if (len(args)+s.Arity)%2 != 0 { // a word is missing, so any other may be a value
			hide(-s.Arity-1, len(args))
		}
	case "MIGRATE":
		for i := 6; i < len(args) && !is(i, "KEYS"); i++ {
			if is(i, "AUTH") {
				hide(i+1, 1)
				i++
			} else if is(i, "AUTH2") {
				hide(i+1, 2)
				i += 2
			}
		}
	}
	return shown
}
