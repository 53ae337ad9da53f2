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

// TestOldReadingOfLines: the first release took all that follows a name as it stands. Files written for it find their
// data.
func TestOldReadingOfLines(t *testing.T) {
	t.Chdir(t.TempDir())
	const quoted, spaced = `"data"`, "my data # here"
	for _, dir := range []string{quoted, spaced} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if n, _, err := read(t, "data-dir "+dir); err == nil && n.Config.DataDir == dir {
			t.Errorf("%s is used without data", dir)
		}
		if err := os.WriteFile(filepath.Join(dir, "NODE"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		n, file, err := read(t, "data-dir "+dir+"\nrequirepass a b")
		if err != nil || n.Config.DataDir != dir || n.Server.RequirePass != "a b" || len(file.notes) != 2 {
			t.Errorf("%s: %v, found %q, notes %q", dir, err, n.Config.DataDir, file.notes)
			continue
		}
		_, better, _ := strings.Cut(file.notes[0], "write ")
		if n, file, err = read(t, better); err != nil || n.Config.DataDir != dir || len(file.notes) != 0 {
			t.Errorf("%s: %v, found %q, notes %q", better, err, n.Config.DataDir, file.notes)
		}
	}
}

// TestOldNamesOfFiles: the first release took names with spaces, also of files that the node is to make.
func TestOldNamesOfFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"NODE", "my certificate", "no\u00a0break"} {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n, _, err := read(t, "data-dir .\ntls-cert-file my certificate\ntls-key-file no\u00a0break\naclfile users of mine")
	if n.Server.TLS.Files.Cert != "my certificate" || n.Server.TLS.Files.Key != "no\u00a0break" ||
		n.Server.ACLFile != "users of mine" {
		t.Errorf("%v, found %q, %q, %q", err, n.Server.TLS.Files.Cert, n.Server.TLS.Files.Key, n.Server.ACLFile)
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
