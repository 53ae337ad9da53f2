package clock

import "golang.org/x/sys/unix"

// bootClock measures uptime including time spent suspended, unlike Go's monotonic clock.
const bootClock = unix.CLOCK_MONOTONIC

// Boot returns an ID that changes on every reboot, or "" if it is unavailable.
func Boot() string {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return ""
	}
	return id
}
