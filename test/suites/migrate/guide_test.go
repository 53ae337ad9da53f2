//go:build e2e

package migrate_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

var redisShake = flag.String("redis-shake", "", "the program for TestGuideWithRedisShake")

// printed returns the first code block after a heading or a bold step title in the migration and rollback guides.
func printed(t *testing.T, title string) string {
	t.Helper()
	var pages []byte
	for _, path := range []string{"docs/guides/migrate-from-redis.md", "docs/guides/roll-back-to-redis.md"} {
		page, err := os.ReadFile(harness.Path(path))
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page...)
	}
	block := regexp.MustCompile(`(?s)(?:## |\d\. \*\*\[?)` + title + ".*?```\\w+\n(.*?)```").FindSubmatch(pages)
	if block == nil {
		t.Fatalf("the guides have no step %q", title)
	}
	return string(block[1])
}

// trial is an application of asynq that moves between a Redis and three nodes.
type trial struct {
	t        *testing.T
	old, app *nodetest.Process
	cluster  *nodetest.Cluster
	journal  string // has a line for each finished job
	// The application, the operator and the replica each have a balancer, so that one can be switched or stalled alone.
	clients, operator, link *balancer
}

// launchOther starts a program that is not a node.
func launchOther(t *testing.T, program, addr string, args ...string) *nodetest.Process {
	p := nodetest.NewProcess(t, program, 0, addr)
	p.Args = args
	p.Launch()
	return p
}

func startTrial(t *testing.T, program string) *trial {
	nodetest.Tool(t, "redis-cli")
	dir, addr := t.TempDir(), ports.Cluster.Free(t)
	apps := nodetest.BuildFrom(harness.Path("test/suites/clients/apps"), dir, "../apps", "")
	host, port, _ := net.SplitHostPort(addr)
	config := fmt.Sprintf("bind %s\nport %s\ndir %q\nrepl-diskless-sync-delay 0\n", host, port, dir)
	tr := &trial{t: t, journal: filepath.Join(dir, "journal")}
	tr.old = launchOther(t, program, addr, harness.WriteFile(t, dir, "redis.conf", config))
	tr.old.AwaitAnswer()
	tr.cluster = nodetest.NewCluster(t, nodetest.Program(), ports.Cluster, 3)
	tr.cluster.Start()
	tr.cluster.AwaitCaughtUp()
	nodetest.Eventually(t, "the cluster version allows replicas", func() bool {
		return !slices.ContainsFunc(tr.cluster.Nodes, func(p *nodetest.Process) bool {
			return p.RaftField("version") != harness.NewestVersion
		})
	})
	tr.clients = startBalancer(t, addr)
	tr.operator = startBalancer(t, tr.cluster.Addrs()...)
	tr.link = startBalancer(t, tr.cluster.Nodes[0].Addr)
	tr.app = launchOther(t, apps, "", "asynq", "--fenced", "--addrs", tr.clients.addr, "--journal", tr.journal)
	tr.awaitJobs()
	return tr
}

// block returns a block of the guide with real addresses.
func (tr *trial) block(title string) string {
	return strings.NewReplacer(
		"-h OLD", "-u redis://"+tr.old.Addr,
		"-h NEW", "-u redis://"+tr.operator.addr,
		"OLD:6379", tr.old.Addr,
		"NEW:6379", tr.operator.addr,
		"OLD 6379", strings.Replace(tr.old.Addr, ":", " ", 1),
		"NEW 6379", strings.Replace(tr.link.addr, ":", " ", 1),
	).Replace(printed(tr.t, title))
}

// shell runs commands until one of them fails or gets an error reply.
func (tr *trial) shell(commands string) (output string, status int) {
	const tools = `redis-cli() { command redis-cli -e "$@"; }; redoubt() { "$0" "$@"; }; `
	ctx, cancel := context.WithTimeout(tr.t.Context(), nodetest.Patience)
	defer cancel()
	bash := exec.CommandContext(ctx, nodetest.Tool(tr.t, "bash"), "-ec", tools+commands, nodetest.Program())
	bash.WaitDelay = time.Second
	out, _ := bash.CombinedOutput()
	tr.t.Logf("\n%s\n%s", commands, out)
	return string(out), bash.ProcessState.ExitCode()
}

// step runs a step of the guide, which must succeed and print some texts.
func (tr *trial) step(title string, want ...string) {
	tr.t.Helper()
	out, status := tr.shell(tr.block(title))
	if status != 0 {
		tr.t.Fatalf("%s: exit status %d", title, status)
	}
	harness.MustContain(tr.t, out, want...)
}

// repeat runs a step until it exits with one of these statuses.
func (tr *trial) repeat(title string, statuses ...int) {
	tr.t.Helper()
	nodetest.Eventually(tr.t, title, func() bool {
		_, status := tr.shell(tr.block(title))
		return slices.Contains(statuses, status)
	})
}

func (tr *trial) awaitJobs() {
	tr.t.Helper()
	done := func() int {
		lines, _ := os.ReadFile(tr.journal)
		return bytes.Count(lines, []byte("\n"))
	}
	want := done() + 50
	nodetest.Eventually(tr.t, "more jobs are done", func() bool { return done() >= want })
}

func (tr *trial) moveIn() {
	tr.step("Follow the old server")
	tr.repeat("Check the copy", 0, 2) // on a busy machine, the lag may exceed --settle
	tr.step("Fence the old server")
	tr.step("Cut over", noneMissing)
	tr.step("Name the old server")
	tr.clients.switchTo(tr.cluster.Addrs()...)
	tr.awaitJobs()
}

// finishOnRedis lets the application drain its queue, and check that each acknowledged job was done.
func (tr *trial) finishOnRedis() {
	tr.clients.switchTo(tr.old.Addr)
	tr.awaitJobs()
	tr.app.Signal(syscall.SIGTERM)
	if tr.app.AwaitExit(3*nodetest.Patience) != 0 {
		tr.t.Fatal("the application has failed")
	}
	tr.t.Log(tr.app.Output())
}

// TestGuide follows the migration guide under load, and kills each node before it rolls back.
func TestGuide(t *testing.T) {
	t.Parallel()
	programs := nodetest.SourcePrograms(t)
	for i, program := range programs[slices.Index(programs, nodetest.RedisProgram(t, "7.0")):] {
		t.Run(filepath.Base(program), func(t *testing.T) {
			if i > 0 {
				tier.Long(t)
			}
			followGuide(t, startTrial(t, program))
		})
	}
}

func followGuide(t *testing.T, tr *trial) {
	tr.moveIn()
	tr.step("Stop the old server's Sentinels")
	for i, p := range tr.cluster.Nodes {
		next := tr.cluster.Nodes[(i+1)%3]
		tr.link.route(next.Addr) // so that each kill hits the replica's node
		tr.awaitJobs()
		p.Kill()
		nodetest.Eventually(t, "the replica has resumed", func() bool {
			return strings.Contains(next.MustDo("INFO", "replicas").(string), "state=online")
		})
		tr.awaitJobs()
		p.Start()
		p.AwaitCaughtUp()
	}

	tr.link.stalled.Store(true)
	tr.awaitJobs()
	tr.step("Fence the cluster")
	if _, status := tr.shell("sleep() { exit 9; }\n" + tr.block("Wait")); status != 9 {
		t.Fatal("the guide does not wait for a replica that is behind")
	}
	tr.link.stalled.Store(false)
	tr.step("Wait")
	tr.step("Compare")
	tr.step("Promote the old server")
	tr.finishOnRedis()

	harness.MustContain(t, tr.old.MustDo("INFO", "stats").(string), "unexpected_error_replies:0\r")
	log := tr.old.Output()
	full, partial := strings.Count(log, "Full resync from"), strings.Count(log, "Successful partial resync")
	t.Logf("%d full and %d partial syncs", full, partial)
	if full != 1 {
		t.Error("want one full sync")
	}
	tr.old.Kill()
	tr.old.Start()
	tr.old.MustDo("SET", "k", "neither fenced nor a replica after a restart")
	tr.step("End the trial")
}

func TestGuideWithRedisShake(t *testing.T) {
	if *redisShake == "" {
		t.Skip("needs -redis-shake")
	}
	for _, diskless := range []string{"true", "false"} {
		t.Run("diskless="+diskless, func(t *testing.T) {
			tr, dir := startTrial(t, nodetest.RedisProgram(t, "7.0")), t.TempDir()
			tr.moveIn()
			tr.old.MustDo("CONFIG", "SET", "min-replicas-to-write", "0")
			tr.old.MustDo("FLUSHALL")
			config := strings.Replace(tr.block("To a managed Redis"), "true", diskless, 1) +
				fmt.Sprintf("[advanced]\ndir = %q\n", filepath.Join(dir, "data"))
			shake := launchOther(t, *redisShake, "", harness.WriteFile(t, dir, "shake.toml", config))
			nodetest.Eventually(t, "keys arrive", func() bool { return tr.old.MustDo("DBSIZE") != 0 })
			tr.awaitJobs()
			tr.step("Fence the cluster")
			tr.repeat("Compare", 0)
			shake.Kill()
			tr.finishOnRedis()
		})
	}
}
