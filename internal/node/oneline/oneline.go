// Package oneline flattens error messages, so that they fit into a log line or an error reply.
package oneline

import "strings"

// Error wraps err in an error whose message has a single line. It returns nil for nil.
func Error(err error) error {
	if err == nil {
		return nil
	}
	return lineError{err}
}

type lineError struct{ error }

// Unwrap lets errors.Is and errors.As find the original error.
func (e lineError) Unwrap() error { return e.error }

func (e lineError) Error() string {
	lines := strings.Split(e.error.Error(), "\n")
	kept := lines[:0]
	for _, line := range lines {
		line = strings.TrimSpace(line)
		if line != "" && line != "<corruption detail carrier>" {
			kept = append(kept, line)
		}
	}
	return strings.ReplaceAll(strings.Join(kept, "; "), ":; ", ": ")
}
