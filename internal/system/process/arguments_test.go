package process

import "testing"

func TestSecretArguments(t *testing.T) {
	for arg, want := range map[string]bool{
		"--requirepass": true, "--REQUIREPASS pw": true, "--masterauth=pw": true, "--join-password": true,
		"--user": true, "--rename-command": true, "call": true, "redis://ann:pw@host": true,
		"--cluster-secret-file": false, "--password-file=f": false, "/home/user": false, "1=host:7001": false,
	} {
		if secretArgument.MatchString(arg) != want {
			t.Errorf("%q: want %v", arg, want)
		}
	}
}
