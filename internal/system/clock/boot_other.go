//go:build !linux && !darwin

package clock

import "time"

// sinceBoot is not supported on this platform.
func sinceBoot() time.Duration { return 0 }

// Boot is not supported on this platform, and returns "".
func Boot() string { return "" }
