package redisconf

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// convert converts a file, whose lines are separated by semicolons, beside some that it may name.
func convert(t *testing.T, text string) *Conversion {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"redis.conf": text, "more-1.conf": "port 7001;requirepass secret", "more-2.conf": "port 7002",
		"users.acl": "# a comment;user default off;user app on >secret ~* +get",
	} {
		if err := os.WriteFile(name, []byte(strings.ReplaceAll(text, ";", "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Convert("redis.conf")
	if err != nil {
		t.Fatal(err)
	}
	if findings := fmt.Sprint(c.Findings); strings.Contains(findings+c.Users, "secret") {
		t.Errorf("%s: a secret is in %s%s", text, findings, c.Users)
	}
	return c
}

const hashOfSecret = "#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"

func TestLinesThatAreWritten(t *testing.T) {
	for text, want := range map[string]string{
		"":                           "listen 0.0.0.0:6379;raft-listen 127.0.0.1:16379;sentinel-port 0;data-dir redoubt-data",
		"bind 0.0.0.0;port 60000":    "listen *:60000;raft-listen 127.0.0.1:9465",
		"bind * -::*":                "listen 0.0.0.0:6379",
		"bind 10.0.0.1 127.0.0.1":    "listen 127.0.0.1:6379;listen-also 10.0.0.1",
		"bind 127.0.0.1 -::1":        "listen 127.0.0.1:6379;listen-also -::1",
		"bind * 10.0.0.1 ::1":        "listen *:6379;listen-also ::1",
		`rename-command SHUTDOWN ""`: "user default on nopass ~* &* +@all -shutdown -acl|setuser -raft|remove -raft|replace",
		"bind ::1 10.0.0.1;requirepass 'secret '":                                           `listen 10.0.0.1:6379;listen-also ::1;requirepass "secret "`,
		"port 1;include more-*.conf":                                                        "listen 0.0.0.0:7002;requirepass secret",
		"include more-1.conf;PORT 1":                                                        "listen 0.0.0.0:1",
		"dir /a;dir b;unixsocket s":                                                         "data-dir /a/b/redoubt-data;unixsocket /a/b/s",
		"cluster-enabled yes;lua-time-limit 7":                                              "cluster-face yes;busy-reply-threshold 7",
		"cluster-announce-ip 10.0.0.9":                                                      "advertise 10.0.0.9:6379",
		"port 0;tls-port 7;tls-cert-file c;tls-key-file k;tls-auth-clients NO":              `listen "";tls-listen 0.0.0.0:7;tls-sentinel-port 0;tls-auth-clients no`,
		"client-output-buffer-limit pubsub 1mb 0 0;client-output-buffer-limit normal 0 0 0": "client-output-buffer-limit pubsub 1mb 0 0",

		"aclfile users.acl;requirepass secret": "aclfile ACL;user default off;user app on " +
			hashOfSecret + " ~* +get",
		"requirepass secret;user a on +@all -sync":                    "user a on +@all -sync -raft|add -raft|backup -raft|join -raft|log -raft|replace;user default on " + hashOfSecret + " ~* &* +@all",
		"rename-command KEYS secret;user a (+@all)":                   "user a -keys -acl|setuser (+@all -keys -acl|setuser)",
		"acl-pubsub-default allchannels;user a +get +ts.get -@cuckoo": "user a allchannels +get",
	} {
		c := convert(t, text)
		lines := strings.Split(c.File("ACL")+c.Users, "\n")
		for line := range strings.SplitSeq(want, ";") {
			if !slices.Contains(lines, line) ||
				slices.ContainsFunc(c.Findings, func(f Finding) bool { return f.Verdict == Blocks }) {
				t.Errorf("%s: no %s in %q: %v", text, line, lines, c.Findings)
			}
		}
	}
}

// TestVerdicts checks that of the first line.
func TestVerdicts(t *testing.T) {
	for want, texts := range map[Verdict][]string{
		Same: {"maxmemory 1gb", "timeout 300", "appendfsync always", "log-format json",
			"commandlog-execution-slower-than 5"},
		NotNeeded: {"save 60 1", "masterauth secret", "primaryauth secret", "hz 20", "appendfsync everysec",
			"maxmemory 1gb;maxmemory 2gb", "min-replicas-to-write 99", "min-slaves-to-write 99",
			"repl-backlog-size 1mb",
			"include none-*.conf", "databases 4", "rename-command TS.ADD secret",
			"requirepass secret;user default off"},
		NoEquivalent: {"loadmodule m.so secret", "slaveof a 1", "databases 17", "maxmemory-policy secret",
			"requirepas secret",
			"sentinel auth-pass m secret", "client-output-buffer-limit normal 1mb 0 0", "rename-command KEYS secret",
			"maxmemory-clients 5%"},
		Blocks: {"secret", "requirepass secret # a comment", `requirepass "secret`, "port 0;unixsocket s", "port x",
			"bind ::", `bind ""`,
			"protected-mode secret", "include none.conf", "include redis.conf", "aclfile none.acl",
			"aclfile users.acl;user a on", "user a on secret",
			"user a (+get", "user a db=x", `user a "~a nopass"`, "tls-port 1", "tls-protocols TLSv1.3;tls-port 1",
			"tls-key-file-pass secret;tls-port 1"},
	} {
		for _, text := range texts {
			if got := convert(t, text).Findings[0]; got.Verdict != want {
				t.Errorf("%s: %+v, want verdict %d", text, got, want)
			}
		}
	}
}

// TestRemarks checks what is said about the first line.
func TestRemarks(t *testing.T) {
	for text, want := range map[string]string{
		"user a on nopass ~* bogus +get":  `user "a": rule 4, "bogus",`,
		"user a on >secret %X~a":          `rule 3, "%X~a",`,
		"user a on (+get ~* ~a)":          `rule 2, "(+get ~* ~a)",`,
		"user a on secret":                "rule 2, which is not shown",
		"user a on >my secret":            "rule 3, which is not shown",
		"user a on #secret":               "rule 2, which is not shown",
		"user a on (>secret)":             "rule 2, which is not shown",
		"user a on nopass +@all -flushal": "not known here: -flushal",
		`rename-command PSYNC ""`:         `"redoubt backup" fails`,
	} {
		if got := convert(t, text).Findings[0].Remark; !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
