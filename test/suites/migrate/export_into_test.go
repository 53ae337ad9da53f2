//go:build e2e

package migrate_test

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// fillForMerge writes a small and a large value of every type, and returns their keys.
func fillForMerge(t *testing.T, p *harness.Node) (keys []string) {
	t.Helper()
	calls := nodetest.ModuleCalls("")
	for size, count := range map[string]int{"small": 2, "large": 40} {
		for i := range count {
			id, value := fmt.Sprint(i+1), harness.Incompressible(uint64(i), 64<<10)
			calls = append(calls,
				[]string{"APPEND", size + ":string", value},
				[]string{"RPUSH", size + ":list", value},
				[]string{"SADD", size + ":set", value},
				[]string{"ZADD", size + ":zset", id, value},
				[]string{"HSET", size + ":hash", id, value},
				[]string{"XADD", size + ":stream", id, "f", value})
		}
		calls = append(calls, splitCalls(strings.ReplaceAll("PEXPIREAT @:list 4000000000000; "+
			"PEXPIREAT @:string 4000000000000; HPEXPIREAT @:hash 4000000000000 FIELDS 1 2; "+
			"XGROUP CREATE @:stream g 0; XREADGROUP GROUP g c COUNT 1 STREAMS @:stream >", "@", size))...)
	}
	harness.DoAll(t, harness.Dial(t, p.Addr), calls...)
	for _, key := range p.MustDo("KEYS", "*").([]any) {
		keys = append(keys, key.(string))
	}
	return keys
}

// intercept starts a proxy for a node. It calls before for each command, and hangs up if that returns false.
func intercept(t *testing.T, p *harness.Node, before func(args []string) bool) (addr string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		client, err := ln.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		server, err := net.Dial("tcp", p.Addr)
		if err != nil {
			return
		}
		defer server.Close()
		go func() { _, _ = io.Copy(client, server) }()
		for requests := nodetest.NewConn(client); ; {
			request, err := requests.Receive()
			if err != nil {
				return
			}
			var args []string
			for _, arg := range request.([]any) {
				args = append(args, arg.(string))
			}
			if !before(args) {
				return
			}
			_, _ = server.Write(nodetest.Command(args...)) // the client notices a failure
		}
	}()
	return ln.Addr().String()
}

// TestExportIntoAddsWhatIsMissing also checks that a second run changes nothing.
func TestExportIntoAddsWhatIsMissing(t *testing.T) {
	t.Parallel()
	from, live := harness.StartNode(t), harness.StartNode(t)
	keys := fillForMerge(t, from)
	onNewConn(t, from.Addr, "FT.CREATE idx PREFIX 1 doc: SCHEMA f TEXT; FT.ALIASADD alias idx; "+
		"FT.SYNUPDATE idx g car auto; SELECT 3; RPUSH small:list other")
	from.MustDo("FUNCTION", "LOAD", exportedLibrary)

	out := harness.MustRun(t, "export", "--addr", from.Addr, "--into", live.Addr)
	harness.MustContain(t, out, fmt.Sprint(len(keys)+1, " keys written"), "1 libraries", "1 search indexes written")
	if strings.Contains(out, "both sides") || strings.Contains(out, "left out") {
		t.Error(out)
	}
	mustBeSame(t, live.Addr, from.Addr)
	checkLibrary(t, live.Addr)

	live.MustDo("FUNCTION", "LOAD", "REPLACE", strings.Replace(exportedLibrary, "42", "43", 1))
	out = harness.MustRun(t, "export", "--addr", from.Addr, "--into", live.Addr)
	harness.MustContain(t, "\n"+out, "\n0 keys written", `key "small:list" of database 3 exists on both sides`,
		`library "lib" exists`, `search index "idx" exists`, `search alias "alias" exists`, `synonym group "g"`,
		fmt.Sprint(len(keys)+5, " names exist on both sides"))
	live.MustAnswer("43", "FCALL", "answer", "0")
	live.MustDo("FUNCTION", "LOAD", "REPLACE", exportedLibrary)
	mustBeSame(t, live.Addr, from.Addr)
}

// TestExportIntoKeepsConcurrentWrites creates each key at the last moment before the export would.
func TestExportIntoKeepsConcurrentWrites(t *testing.T) {
	t.Parallel()
	from, live := harness.StartNode(t), harness.StartNode(t)
	keys := fillForMerge(t, from)
	var drafts atomic.Int64
	proxy := intercept(t, live, func(args []string) bool {
		var err error
		switch args[0] {
		case "RESTORE":
			_, err = live.Do("RPUSH", args[1], "new")
		case "RENAMENX":
			drafts.Add(1)
			_, err = live.Do("RPUSH", args[2], "new")
		}
		return err == nil
	})
	out := harness.MustRun(t, "export", "--addr", from.Addr, "--into", proxy)
	for _, key := range keys {
		harness.MustContain(t, out, fmt.Sprintf("key %q of database 0 exists on both sides", key))
		live.MustAnswer("[new]", "LRANGE", key, "0", "-1")
		live.MustAnswer("-1", "TTL", key)
	}
	live.MustAnswer(fmt.Sprint(len(keys)), "DBSIZE")
	if drafts.Load() < 6 {
		t.Errorf("only %d values were built in pieces", drafts.Load())
	}
}

// TestExportIntoLeavesNoPartialValue disturbs an export in the middle of a list, and repeats it.
func TestExportIntoLeavesNoPartialValue(t *testing.T) {
	t.Parallel()
	from, live := harness.StartNode(t), harness.StartNode(t)
	fillForMerge(t, from)
	for want, disturb := range map[string]func() bool{
		"may not have been added": func() bool { return false },
		"its temporary key was deleted": func() bool {
			_, err := live.Do("FLUSHALL")
			return err == nil
		},
	} {
		live.MustDo("FLUSHALL")
		pushes := 0
		proxy := intercept(t, live, func(args []string) bool {
			if args[0] != "RPUSH" {
				return true
			}
			pushes++
			return pushes != 2 || disturb()
		})
		out, err := harness.Run("export", "--addr", from.Addr, "--into", proxy)
		if err == nil {
			t.Errorf("the export succeeds: %s", out)
		}
		harness.MustContain(t, out, `key "large:list" of database 0`, want)
		live.MustAnswer("0", "EXISTS", "large:list")
		harness.MustRun(t, "export", "--addr", from.Addr, "--into", live.Addr)
		for _, draft := range live.MustDo("KEYS", "*.redoubt-export.*").([]any) {
			if live.MustDo("TTL", draft.(string)) == -1 {
				t.Errorf("%s stays for ever", draft)
			}
			live.MustDo("DEL", draft.(string))
		}
		mustBeSame(t, live.Addr, from.Addr)
	}
}

func TestExportIntoRefusals(t *testing.T) {
	t.Parallel()
	from, live := harness.StartNode(t), harness.StartNode(t)
	onNewConn(t, from.Addr, "SELECT 3; SET k v")
	live.MustDo("ACL", "SETUSER", "limited", "on", ">secret", "~*", "+@all", "-select")
	into := []string{"--into", live.Addr}
	limited := []string{"--into-user", "limited", "--into-password", "secret"}
	for want, flags := range map[string][]string{
		"--into needs an address":            {"--into", ""},
		"--into cannot be combined":          slices.Concat(into, []string{"--rdb", "-"}),
		"database 3 may not have been added": slices.Concat(into, limited),
	} {
		out, err := harness.Run(slices.Concat([]string{"export", "--addr", from.Addr}, flags)...)
		if err == nil || !strings.Contains(out, want) || strings.Contains(out, "INCOMPLETE") {
			t.Errorf("%q: %v, %s", flags, err, out)
		}
	}
	live.MustAnswer("0", "DBSIZE")
}
