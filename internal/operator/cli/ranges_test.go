package cli

import (
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
)

// TestSettingsOutOfRange: what a node can't have is refused, and never taken for the default.
func TestSettingsOutOfRange(t *testing.T) {
	for flag, want := range map[string]string{
		"--maxclients=0":                  "--maxclients: argument must be between 1 and 4294967295 inclusive",
		"--maxclients=-1":                 "between 1 and",
		"--maxclients=4294967296":         "between 1 and",
		"--maxmemory-samples=0":           "between 1 and",
		"--maxmemory-samples=-1":          "between 1 and",
		"--proto-max-bulk-len=0":          "between 1048576 and 536870912",
		"--proto-max-bulk-len=1048575":    "between 1048576 and",
		"--proto-max-bulk-len=536870913":  "between 1048576 and",
		"--maxmemory-clients=0":           "more than 0",
		"--cache-bytes=0":                 "more than 0",
		"--snapshot-log-bytes=0":          "more than 0",
		"--election-timeout=0s":           "more than 0",
		"--election-timeout=-1s":          "more than 0",
		"--heartbeat-interval=0s":         "more than 0",
		"--request-timeout=0s":            "more than 0",
		"--max-staleness=-1s":             "must not be negative",
		"--snapshot-log-bytes=1":          "at least 64 KiB",
		"--cache-bytes=1":                 "at least 1 MiB",
		"--election-timeout=100ms":        "at least four heartbeat intervals",
		"--request-timeout=1ms":           "shorter than the election timeout",
		"--proto-max-bulk-len=9999999999": "between 1048576 and",
	} {
		err := run(newParser(&cli{}, osenv.System, builtAs(Stamp{})), []string{"check-config", flag})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", flag, err, want)
		}
	}
	output(t, "check-config", "--maxclients=1", "--maxmemory=0", "--min-free-disk=0", "--max-staleness=0s",
		"--proto-max-bulk-len=1mb", "--maxmemory-clients=1")
}
