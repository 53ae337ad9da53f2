//go:build !linux

package delay

import "time"

// Until sleeps until a time.
func Until(due time.Time) { time.Sleep(time.Until(due)) }
