package redisconf

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// convertArgs converts arguments that are separated by bars.
func convertArgs(t *testing.T, args string) (*Server, error) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("redis.conf", []byte("port 1\nrequirepass file"), 0o600); err != nil {
		t.Fatal(err)
	}
	return ConvertArgs(strings.Split(args, "|"), strings.NewReader("requirepass input"))
}

func TestArgsThatAreAccepted(t *testing.T) {
	for args, want := range map[string]string{
		"redis.conf":                           "requirepass file",
		"redis.conf|--port|2":                  "listen 0.0.0.0:2",
		"redis.conf|-":                         "requirepass input",
		"-|--requirepass|a":                    "requirepass a",
		".|--requirepass|a":                    "requirepass a",
		"--requirepass|--a":                    "requirepass --a",
		"--requirepass|a \"b\"\nport 1":        `requirepass "a \"b\"\x0aport 1"`,
		"--save|--requirepass|a":               "requirepass a",
		"--save||--save|60 1|--save":           "sentinel-port 0",
		`--save|""|--dbfilename||--maxmemory|`: "sentinel-port 0",
		"--protected-mode|yes":                 "protected-mode yes",
		"--loglevel warning|--requirepass a":   "requirepass a",
		"--bind|0.0.0.0 ::":                    "listen 0.0.0.0:6379",
		"--port|0|--unixsocket|/s":             `listen ""`,
		"--replicaof|a|1|--replicaof|no|one":   "sentinel-port 0",
		"--loadmodule|/m/rejson.so|--hz|5":     "sentinel-port 0",
		"--loadmodule|/m/redisearch.so|A|1":    "sentinel-port 0",
		"--loadmodule|/m/libvalkey_bloom.so":   "sentinel-port 0",
		"--appendfsync|no|--maxmemory|1G":      "maxmemory 1G",
	} {
		s, err := convertArgs(t, args)
		if err != nil {
			t.Errorf("%s: %v", args, err)
		} else if !slices.Contains(strings.Split(s.Settings(), "\n"), want) {
			t.Errorf("%s: no %s in %s", args, want, s.Settings())
		}
	}
}

func TestArgsThatAreRefused(t *testing.T) {
	for _, args := range []string{
		"--replicaof|a|1", "--slaveof a 1", "--replica-of|a", "redis.conf|--sentinel", "--sentinel|monitor|m|a|1|2",
		"--cluster-enabled|YES", "--loadmodule|redistimeseries.so", "--loadmodule", "--requirepas|secret",
		"--requirepass", "--requirepass|--appendonly|yes", "--logfile|--requirepass|secret",
		"--save 60 1 --requirepass secret", "--save|60|1|requirepass|secret", "--appendonyl|yes", "--appendonly|true",
		"--dir|missing", "--dbfilename|../a", "--appenddirname|..", "--maxmemory-policy|lru", "missing.conf",
		"redis.conf|secret", "--|secret", "--raft-listen|0.0.0.0:1", "--port|0",
	} {
		if _, err := convertArgs(t, args); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// TestRequirePassBesideDefaultUser: CONFIG REWRITE adds rules that have the hash of the password.
func TestRequirePassBesideDefaultUser(t *testing.T) {
	for rules, isReplaced := range map[string]bool{
		"on sanitize-payload " + hashOfSecret + " ~* &* +@all": false,
		"on >secret >other":   false,
		"on >other":           true,
		"on >secret nopass":   true,
		"off " + hashOfSecret: true,
	} {
		s, err := convertArgs(t, "--requirepass|secret|--user default "+rules)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Findings[0]; (got.Verdict == NoEquivalent) != isReplaced {
			t.Errorf("%s: %+v", rules, got)
		}
	}
}
