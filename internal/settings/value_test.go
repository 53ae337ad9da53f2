package settings

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
	"redoubt/server"
)

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "010": 10, "+7b": 7, "1k": 1000, "1tb": 1 << 40, "1.5gb": 3 << 29, "2GiB": 2 << 30, "512Mi": 512 << 20,
		"4.35m": 4_350_000, "0.1kb": 102, "9223372036854775807": math.MaxInt64,
	} {
		if got, ok := parseSize(text); !ok || got != want {
			t.Errorf("%s is %d (%v), want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "gb", "1.5", "1.000", "1,5gb", "-0.5gb", "1e3", "1ib", "10%", "8388608tb"} {
		if got, ok := parseSize(text); ok {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func loadLines(t *testing.T, lines string) (*Node, error) {
	name := filepath.Join(t.TempDir(), "redoubt.conf")
	if err := os.WriteFile(name, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(Input{Env: osenv.System, Flags: map[string][]string{"config": {name}}})
}

func TestSizesOfParameters(t *testing.T) {
	for line, want := range map[string]string{
		"maxmemory 1.5gb":                                 "1610612736",
		"client-query-buffer-limit 2Mi":                   "2097152b",
		"client-output-buffer-limit pubsub 1MiB 0.5kb 60": "pubsub 1048576b 512b 60",
	} {
		n, err := loadLines(t, line)
		if err != nil {
			t.Fatal(err)
		}
		name, value, _ := strings.Cut(line, " ")
		if got := n.Server.Parameters[name]; got != want {
			t.Errorf("%s gives %q, want %q", line, got, want)
		}
		if _, err := server.CheckParameter(name, value); err == nil {
			t.Errorf("CONFIG SET accepts %s, unlike that of Redis", line)
		}
	}
	if _, err := loadLines(t, "tcp-keepalive 5m"); err == nil {
		t.Error("a size passes for seconds")
	}
}
