//go:build !unix

package stats

import "time"

// CPUTimes is not known here.
func CPUTimes() (user, system time.Duration) { return 0, 0 }
