package settings

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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
	for password, want := range map[string]bool{"secret": false, "secret\n": true, "secret\r": true, `"a"`: true} {
		n := loadFlag(t, "requirepass", password)
		if notes := strings.Join(n.Notes(&n.Config), "; "); strings.Contains(notes, "newline") != want {
			t.Errorf("%q: %s", password, notes)
		}
	}
}

func TestLeftoversInPathsAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	load := func(name, value string) error {
		_, err := Load(Input{Env: osenv.System, Flags: map[string][]string{name: {value}}})
		return err
	}
	for _, name := range []string{"data-dir", "archive", "aclfile", "unixsocket"} {
		for _, value := range []string{
			`"/data"`, "'data'", "~/data", "data ", "data\r", " data", "data # note",
			"$HOME/data", "a/${POD}/b", "{{ .Dir }}",
		} {
			if load(name, value) == nil {
				t.Errorf("--%s=%q is accepted", name, value)
			}
		}
		for _, value := range []string{"my data", "/no/such/dir/", "../a~1", "s3://bucket/a#1", "."} {
			if err := load(name, value); err != nil {
				t.Error(err)
			}
		}
	}
	if load("data-dir", "") == nil {
		t.Error("an empty --data-dir is accepted")
	}
	if err := os.Mkdir("~", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := load("data-dir", "~/data"); err != nil {
		t.Errorf("a node no longer finds the directory that it has made: %v", err)
	}
}

func TestEmptyVariableKeepsCredential(t *testing.T) {
	for _, name := range []string{"REDOUBT_REQUIREPASS", "REDOUBT_ACLFILE", "REDOUBT_CLUSTER_SECRET_FILE"} {
		t.Setenv(name, "")
	}
	n, err := loadLines(t, "requirepass a\naclfile b\ncluster-secret-file c")
	if err != nil {
		t.Fatal(err)
	}
	got := []string{n.Server.RequirePass, n.Server.ACLFile, n.ClusterSecretFile}
	if !slices.Equal(got, []string{"a", "b", "c"}) || len(n.file.notes) > 0 {
		t.Errorf("the node has %q, with the notes %q", got, n.file.notes)
	}
}

func TestNumbersAreDecimal(t *testing.T) {
	for text, want := range map[string]uint64{"010": 10, "08": 8} {
		if got := loadFlag(t, "id", text).Config.ID; got != want {
			t.Errorf("%s is read as %d", text, got)
		}
	}
}

func TestNodesGenerateOneSecret(t *testing.T) {
	n := loadFlag(t, "auto-secret-file", filepath.Join(t.TempDir(), "secret"))
	load := func() string {
		secrets, err := n.NodeSecrets(nil)
		if err != nil {
			t.Error(err)
		}
		return secrets.Used()[0]
	}
	found := make([]string, 8)
	var starting sync.WaitGroup
	for i := range found {
		starting.Go(func() { found[i] = load() })
	}
	starting.Wait()
	found = slices.Compact(append(found, load()))
	if len(found) != 1 || found[0] == "none" {
		t.Errorf("the nodes have the secrets %q", found)
	}
	const stated = "the secret of the operator"
	t.Setenv(secretVariable, stated)
	if load() != stated {
		t.Error("the generated secret overrides a stated one")
	}
}
