package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
)

func TestStrayVariables(t *testing.T) {
	got := strayVariables(nil, []string{
		"REDOUBT_MAXMEMROY=secret", "REDOUBT_MAXMEMORY=1gb", "REDOUBT_CLUSTER_SECRET=x", "HOME=/",
		"REDOUBT_PORT=tcp://10.0.0.1:6379", "REDOUBT_PORT_6379_TCP_ADDR=10.0.0.1",
		"REDOUBT_CLIENTS_SERVICE_HOST=10.0.0.1",
	})
	if len(got) != 1 || !strings.Contains(got[0], "REDOUBT_MAXMEMROY has no effect") ||
		strings.Contains(got[0], "secret") {
		t.Errorf("found %q", got)
	}
}

// TestRedisFiles: whoever starts a node on the directory of Redis learns why it is empty.
func TestRedisFiles(t *testing.T) {
	for file, want := range map[string]string{
		"dump.rdb": "redoubt import", "data/dump.rdb": "redoubt import", "data/appendonly.aof": "redoubt import",
	} {
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		if err := os.Mkdir(data, 0o700); err != nil {
			t.Fatal(err)
		}
		if note := redisFiles(data); note != "" {
			t.Errorf("without files: %s", note)
		}
		if err := os.WriteFile(filepath.Join(dir, file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if note := redisFiles(data); !strings.Contains(note, filepath.Join(dir, file)) ||
			!strings.Contains(note, want) {
			t.Errorf("%s: %q, want %q", file, note, want)
		}
		if err := os.WriteFile(filepath.Join(data, "NODE"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if note := redisFiles(data); note != "" {
			t.Errorf("a node that has data: %s", note)
		}
	}
}

func TestMovedNode(t *testing.T) {
	for _, c := range []struct {
		told, listen string
		moved        bool
	}{
		{"10.0.0.1:16379", "10.0.0.1:16379", false}, {"10.0.0.1:16379", "10.0.0.2:16379", true},
		{"10.0.0.1:8001", "0.0.0.0:16379", false},
		{"node1:16379", "10.0.0.2:16379", false}, {"", "10.0.0.2:16379", false}, {"10.0.0.1:16379", "", false},
	} {
		if got := hasMoved(c.told, c.listen); got != c.moved {
			t.Errorf("told %q, listening on %q: %v", c.told, c.listen, got)
		}
	}
}

func TestUnusedSettings(t *testing.T) {
	port := uint16(26380)
	n := Node{Env: osenv.System, TLSSentinelPort: &port}
	n.Server.UnixSocketPerm = "770"
	if got := strings.Join(n.unused(), "\n"); !strings.Contains(got, "--tls-sentinel-port has no") ||
		!strings.Contains(got, "--unixsocketperm has no") {
		t.Errorf("the notes are %q", got)
	}
	n.Server.TLS.Listen, n.Server.UnixSocket = ":6380", "/run/redoubt.sock"
	if len(n.unused()) > 0 {
		t.Errorf("with what they need: %q", n.unused())
	}
}

func TestLowMemory(t *testing.T) {
	for _, c := range []struct {
		available, most int64 // MB
		low             bool
	}{{0, 300, false}, {48, 20, true}, {64, 30, false}, {256, 200, false}, {2000, 980, false}, {2000, 4500, true}} {
		if warning := lowMemory(c.available<<20, c.most<<20); (warning != "") != c.low {
			t.Errorf("%d MB for a node of %d MB: %q", c.available, c.most, warning)
		}
	}
}

func TestImplausibleValues(t *testing.T) {
	for lines, want := range map[string]string{
		"maxmemory 10gb\ndb1-maxmemory 20gb": "--db1-maxmemory is above",
		"maxmemory 10gb\ndb1-maxmemory 10gb": "",
		"db1-maxmemory 20gb\narchive-keep 0": "",
		"db1-maxmemory 2":                    "--db1-maxmemory is only 2 bytes",
		"maxmemory 4096":                     "--maxmemory is only",
		"maxmemory-clients 10":               "--maxmemory-clients is only",
		"archive-keep 1m":                    "m means minutes",
	} {
		n, err := loadLines(t, lines)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(n.implausible(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: the notes are %q, want %q", lines, got, want)
		}
	}
}
