package cli

import (
	"os"
	"strings"
	"testing"

	"redoubt/internal/operator/advice"
	"redoubt/internal/system/osenv"
)

func TestCheckFailsLikeAStart(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("commented", []byte("# keep this private\n0123456789abcdef\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const peers = "--peer-tls=require --peer-tls-cert-file=empty --peer-tls-key-file=empty"
	for _, c := range []struct{ flags, want string }{
		{"--http-tls --tls-cert-file=missing --tls-key-file=empty", "missing: no such file"},
		{"--http-tls --tls-cert-file=empty --tls-key-file=empty", "certificate empty"},
		{"--http-tls --tls-cert-file=empty --tls-key-file=empty/key", "not a directory"},
		{peers, "--peer-tls-ca-cert-file"},
		{peers + " --peer-tls-ca-cert-file=missing", "missing: no such file"},
		{"--cluster-secret-file=missing", "missing: no such file"},
		{"--join=127.0.0.1:1 --join-password-file=missing", "--join-password-file: open missing"},
		{"--join=127.0.0.1:1 --tls --cacert=empty", "--cacert"},
		{"--shard-of=nowhere", "--shard-of"},
		{"--http-listen=8080", "--http-listen"},
		{"--http-listen=http://127.0.0.1:8080", "--http-listen"},
		{"--plain-listen=127.0.0.1", "--plain-listen"},
		{"--listen-also=127.0.0.2:6379", "--listen-also"},
		{"--cluster-secret-file=commented", "comment"},
		{"--join=127.0.0.1:1 --join-password-file=commented", "--join-password-file: the first line"},
		{"--listen=", "--listen is empty"},
		{"--unixsocketperm=999", "--unixsocketperm"},
		{"--unixsocket=socket --unixsocketperm=999", "--unixsocketperm"},
	} {
		err := run(newParser(&cli{}, osenv.System, builtAs(Stamp{})), strings.Fields("check-config "+c.flags))
		if err == nil {
			t.Errorf("%s is accepted", c.flags)
		} else if got := advice.Explain(err); !strings.Contains(got, c.want) || strings.Contains(got, "--data-dir") {
			t.Errorf("%s: %s, want %q", c.flags, got, c.want)
		}
	}
}

func TestRaftPortNeedsSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{"users": "", "none": "none", "secret": "0123456789abcdef"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const (
		founder     = "--id=1 --cluster=1=192.0.2.1:1,2=192.0.2.2:1"
		unprotected = founder + " --protected-mode=no"
	)
	for flags, isRefused := range map[string]bool{
		founder:                                        true,
		unprotected + " --requirepass=a":               true,
		unprotected + " --aclfile=users":               true,
		"--id=1 --cluster=1=a.example:1,2=b.example:1": true,
		"--listen=0.0.0.0:1 --join=192.0.2.1:1":        true,
		"--raft-listen=:1 --shard-of=192.0.2.1:1":      true,
		unprotected: false,
		founder + " --cluster-secret-file=secret":      false,
		founder + " --cluster-secret-file=none":        false,
		founder + " --raft-listen=[::1]:1":             false,
		"--id=1 --cluster=1=localhost:1,2=localhost:2": false,
		"--listen=0.0.0.0:1 --requirepass=a":           false,
	} {
		err := run(newParser(&cli{}, osenv.System, builtAs(Stamp{})), strings.Fields("check-config "+flags))
		if isRefused != (err != nil) || isRefused && !strings.Contains(err.Error(), "the Raft port") {
			t.Errorf("%s: %v", flags, err)
		}
	}
}

func TestNumbersOfToolsAreDecimal(t *testing.T) {
	var c cli
	_, err := newParser(&c, osenv.System, builtAs(Stamp{})).Parse([]string{"restore", "--from=a", "--before=010"})
	if err != nil || *c.Restore.Before != 10 {
		t.Errorf("010 is not read as 10: %v", err)
	}
}
