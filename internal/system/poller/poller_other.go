//go:build !linux

package poller

import "errors"

// New returns an error on systems without epoll.
func New() (Poller, error) { return nil, errors.ErrUnsupported }
