package settings

import (
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
)

func loadFlag(t *testing.T, name, value string) *Node {
	t.Helper()
	n, err := Load(Input{Env: osenv.System, Flags: map[string][]string{name: {value}}})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestAdvertisedIPv6AddressGetsBrackets(t *testing.T) {
	for given, want := range map[string]string{
		"::1:6379": "[::1]:6379", "[::1]:6379": "[::1]:6379", "10.0.0.1:6379": "10.0.0.1:6379", "::1": "::1",
	} {
		if got := loadFlag(t, "advertise", given).Server.Advertise; got != want {
			t.Errorf("%s becomes %s, want %s", given, got, want)
		}
	}
}

func TestNewlineInPasswordIsNoted(t *testing.T) {
	for password, want := range map[string]bool{"secret": false, "secret\n": true} {
		n := loadFlag(t, "requirepass", password)
		if notes := strings.Join(n.Notes(&n.Config), "; "); strings.Contains(notes, "newline") != want {
			t.Errorf("%q: %s", password, notes)
		}
	}
}
