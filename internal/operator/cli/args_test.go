package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"redoubt/internal/system/osenv"
)

func parse(t *testing.T, line string) (*cli, *kong.Context) {
	t.Helper()
	c := new(cli)
	parser := newParser(c, osenv.System, builtAs(Stamp{}), strings.Fields(line)...)
	ctx, err := parser.Parse(commandFirst(parser.Model, strings.Fields(line)))
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return c, ctx
}

func TestSettingsStandAnywhere(t *testing.T) {
	for line, want := range map[string]string{
		"":                                  "serve map[]",
		"--data-dir status":                 "serve map[data-dir:[status]]",
		"--tls status --json no":            "status map[tls:[yes]]",
		"--tls no status --maxmemory 1":     "status map[maxmemory:[1] tls:[no]]",
		"--sentinel-face --learner=no":      "serve map[learner:[no] sentinel-face:[yes]]",
		"--id=1 archive --id 2 list --id 3": "archive list map[id:[1 2 3]]",
		"--tls backup --out verify":         "backup make map[tls:[yes]]",
		"backup --tls verify 1":             "backup verify map[tls:[yes]]",
		"--tls call SET k --insecure":       "call map[tls:[yes]]",
		"--key k archive find":              "archive find map[]",
	} {
		c, ctx := parse(t, line)
		if got := fmt.Sprint(nameOf(ctx.Selected()), " ", c.given); got != want {
			t.Errorf("%q: got %s, want %s", line, got, want)
		}
	}
}

func TestFileHasFlagsOfCommands(t *testing.T) {
	file := filepath.Join(t.TempDir(), "redoubt.conf")
	if err := os.WriteFile(file, []byte("timeout 7s\njson on\nuser file\nkey tls.pem\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("REDOUBT_CONFIG", file)
	t.Setenv("REDOUBT_USER", "environment")
	t.Setenv("REDOUBT_KEY", "tls.pem")
	c, _ := parse(t, "status")
	if s := c.Status; s.Timeout != 7*time.Second || !s.JSON || s.User != "environment" {
		t.Errorf("status has %+v", s)
	}
	if c, _ := parse(t, "archive find"); c.Archive.Find.Key != nil {
		t.Error("the key for TLS is taken for the key to find")
	}
}
