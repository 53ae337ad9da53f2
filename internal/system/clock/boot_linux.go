package clock

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// bootClock measures uptime including time spent suspended.
const bootClock = unix.CLOCK_BOOTTIME

// Boot returns an ID that changes on every reboot, or "" if it is unavailable.
func Boot() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}
