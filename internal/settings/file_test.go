package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt"
	"redoubt/internal/system/osenv"
)

// read reads a settings file with this text.
func read(t *testing.T, text string) (*Node, file, error) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "redoubt.conf")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := Load(Input{
		Env:       osenv.System,
		Flags:     map[string][]string{"config": {name}},
		ToolFlags: []ToolFlag{{Name: "user", Kind: Text}},
	})
	if err != nil {
		return new(Node), file{}, err
	}
	return n, n.file, nil
}

// TestSettingsFile has lines as in redis.conf.
func TestSettingsFile(t *testing.T) {
	n, file, err := read(t, `
		MaxClients	100
		requirepass "a b"
		maxmemory 100MB
		maxmemory-policy ALLKEYS-LRU
		cluster-face on
		protected-mode = off
		log-level=debug
		cluster 1=a:1, 2=b:2
		save ""
		timeout 300
		client-output-buffer-limit pubsub 16mb 8mb 60
		client-output-buffer-limit slave 0 0 0
		data-dir '`+t.TempDir()+`/my data'`)
	if err != nil {
		t.Fatal(err)
	}
	if n.Server.MaxClients != 100 || n.Server.RequirePass != "a b" || n.Server.Parameters["maxmemory"] != "104857600" ||
		n.Server.Parameters["maxmemory-policy"] != "allkeys-lru" || !n.Server.ClusterFace ||
		!n.Server.Unprotected || n.LogLevel != "debug" || n.cluster != "1=a:1,2=b:2" ||
		filepath.Base(n.Config.DataDir) != "my data" {
		t.Errorf("read as %+v", n)
	}
	if file.parameters["timeout"] != "300" ||
		file.parameters["client-output-buffer-limit"] != "pubsub 16mb 8mb 60 slave 0 0 0" {
		t.Errorf("for CONFIG: %q", file.parameters)
	}
	if len(file.notes) != 0 {
		t.Errorf("notes %q", file.notes)
	}
}

// TestLogLevelOfRedis: loglevel is another name of log-level, and the environment wins over both.
func TestLogLevelOfRedis(t *testing.T) {
	if n, _, err := read(t, "loglevel WARNING"); err != nil || n.LogLevel != "warn" {
		t.Errorf("read as %q: %v", n.LogLevel, err)
	}
	if _, _, err := read(t, "loglevel notice\nlog-level info"); err == nil {
		t.Error("both names are accepted together")
	}
	t.Setenv("REDOUBT_LOG_LEVEL", "debug")
	if n, _, err := read(t, "loglevel warning"); err != nil || n.LogLevel != "debug" {
		t.Errorf("read as %q in spite of the environment: %v", n.LogLevel, err)
	}
}

// TestFaultsOfSettingsFile: all faults are reported together, with their lines and without what may be secret.
func TestFaultsOfSettingsFile(t *testing.T) {
	_, _, err := read(t, `maxclients secret
requirepass secret # secret
maxmemory 5 secrets
secret
requirepas secret
timeout secret
user default on >secret
log-level secret
maxclients 5
appendonly no
hz 1000000000000
maxclients=0
data-dir `+t.TempDir()+"\n")
	if err == nil {
		t.Fatal("no fault was found")
	}
	for _, want := range []string{
		"12 lines", "line 1: maxclients: expected a whole number",
		"line 2: requirepass: a value with spaces needs quotes, and a comment",
		"line 3: maxmemory: ", "line 4: unknown setting", "line 5: unknown setting requirepas", "line 6: timeout: ",
		"line 7: user: ",
		"line 8: log-level: expected one of debug, info", "line 9: maxclients is already in line 1",
		"line 10: appendonly: ", "line 11: hz: ",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("no %q", want)
		}
	}
	if strings.Contains(err.Error(), "secret") || t.Failed() {
		t.Errorf("the report is\n%v", err)
	}
}

// TestLiteralNamesAreRefused: a line that names a file only if it is taken literally must not lead to another file, or
// to none. The error says how to write it.
func TestLiteralNamesAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{`"data"`, `'data'`, "my data # here"} {
		if err := os.Mkdir(name, 0o700); err != nil {
			t.Fatal(err)
		}
		if _, _, err := read(t, "aclfile "+name); err == nil {
			t.Errorf("aclfile %s is accepted", name)
		}
		_, _, err := read(t, "data-dir "+name)
		if err == nil {
			t.Fatalf("data-dir %s is accepted", name)
		}
		_, better, _ := strings.Cut(err.Error(), "write ")
		if n, _, err := read(t, better); err != nil || n.Config.DataDir != name {
			t.Errorf("%s: %v, found %q", better, err, n.Config.DataDir)
		}
	}
}

// TestListenAfterRestart: a node that --raft-advertise names listens at the same place when it has data.
func TestListenAfterRestart(t *testing.T) {
	dir := t.TempDir()
	for _, when := range []string{"at first", "with data"} {
		n, _, err := read(t,
			"data-dir "+dir+
				"\nlisten 0.0.0.0:6379\nraft-advertise a.example:7000\ncluster 1=a.example:7000,2=b.example:7000")
		if err != nil {
			t.Fatal(err)
		}
		if cfg, err := n.NodeConfig(); err != nil || cfg.RaftListen != "0.0.0.0:16379" {
			t.Errorf("%s it listens on %q: %v", when, cfg.RaftListen, err)
		}
		node, err := redoubt.Open(redoubt.Config{DataDir: dir, RaftListen: "127.0.0.1:0"})
		if err == nil {
			err = node.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
