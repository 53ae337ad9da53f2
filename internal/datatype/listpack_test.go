package datatype

import (
	"strings"
	"testing"
)

// TestListpackBytes has sizes that were measured by when Redis 7.2 changes to a quicklist.
func TestListpackBytes(t *testing.T) {
	for value, want := range map[string]uint64{
		"0": 2, "127": 2, "128": 3, "-1": 3, "-4096": 3, "4096": 4, "-32768": 4, "32768": 5, "8388607": 5, "8388608": 6,
		"-2147483648": 6, "2147483648": 10, "9223372036854775807": 10, "-9223372036854775808": 10,
		"9223372036854775808": 21, "-9223372036854775809": 22, "01": 4, "-0": 4, "+1": 4, "-": 3, "": 2, "1a": 4,
		strings.Repeat("x", 63): 65, strings.Repeat("x", 64): 67, strings.Repeat("x", 125): 128,
		strings.Repeat("x", 126): 130, strings.Repeat("x", 4095): 4099, strings.Repeat("x", 4096): 4103,
	} {
		if got := ListpackBytes([]byte(value)); got != want {
			t.Errorf("%.30q has %d bytes, want %d", value, got, want)
		}
	}
}
