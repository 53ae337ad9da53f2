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
		{"--listen=", "--listen is empty"},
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
