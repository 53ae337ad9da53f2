package shards_test

import (
	"os"
	"strings"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// TestCredentialsChangeInAllShards changes the secret and resets the password at a shard other than the home.
func TestCredentialsChangeInAllShards(t *testing.T) {
	scenario.Run(t, testCredentialsChangeInAllShards)
}

func testCredentialsChangeInAllShards(t *testing.T) {
	secret, next := secretFlag(t, "first"), secretFlag(t, "second")
	c := start(t, 2, 1, secret, "--secret-rollover")
	c.AwaitBalanced()
	home := c.Home().Any()
	other := c.Shard(2).Any()
	key := c.KeyOf(c.Home(), "k")
	succeed := func(args ...string) {
		t.Helper()
		nodetest.Eventually(t, strings.Join(args, " "), func() bool {
			_, err := tryTool(args...)
			return err == nil
		})
	}
	succeed("call", "--addr", other.Addr, secret, "ACL", "SETUSER", "default", "off", "-@all")
	awaitOutput(t, other, `"user": "(cluster secret)"`)
	succeed("reset-password", "--addr", other.Addr, secret, "--requirepass=by-secret")
	home.MustDo("AUTH", "by-secret")

	other.Stop()
	other.Args = append(other.Args, next, "--reset-password", "--requirepass=by-disk")
	other.Launch()
	awaitOutput(t, other, "was reset")
	home.MustDo("AUTH", "by-disk")
	succeed("call", "--addr", other.Addr, next, "SET", key, "routed")
	awaitOutput(t, other, "the same cluster secret at")

	fileOf := func(flag string) string { return strings.TrimPrefix(flag, "--cluster-secret-file=") }
	if err := os.WriteFile(fileOf(secret), []byte(strings.Repeat("second", 8)), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitOutput(t, home, "has forgotten the former one")
	awaitOutput(t, other, "has forgotten the former one")
}
