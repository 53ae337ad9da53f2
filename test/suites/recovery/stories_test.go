//go:build e2e

package recovery_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

const (
	rehearsalPage = "docs/guides/rehearse-recovery.md"
	recoveryPage  = "docs/guides/recover-a-cluster.md"
	copyPage      = "docs/guides/make-a-copy.md"
)

// storyNodes is the highest number of a node in the stories.
const storyNodes = 7

// story executes the commands of the manual in one shell, in an empty directory. PATH has this build as redoubt. The
// ports 700N and 800N become free ones, and the tests fill in placeholders such as INDEX and TOKEN.
type story struct {
	t            *testing.T
	dir          string
	client, raft string // replace 700 and 800
	shell        io.Writer
	exited       chan struct{}
	blocks       int // that were executed
}

// newStory starts the shell, and defines the functions that all stories use.
func newStory(t *testing.T) *story {
	for _, program := range []string{"bash", "redis-cli"} {
		nodetest.Tool(t, program)
	}
	s := &story{t: t, dir: t.TempDir(), client: freePortPrefix(t), raft: freePortPrefix(t), exited: make(chan struct{})}
	s.install("redoubt", nodetest.Program())
	out, err := os.Create(filepath.Join(s.dir, "shell.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	shell := exec.Command("bash", "-e", "-o", "pipefail")
	shell.Dir = s.dir
	shell.Stdout = out
	shell.Stderr = out
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// The default Sentinel ports would lie outside the range of this package.
	shell.Env = append(os.Environ(), "PATH="+s.dir+":"+os.Getenv("PATH"), "REDOUBT_SENTINEL_PORT=0")
	if s.shell, err = shell.StdinPipe(); err == nil {
		err = shell.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = shell.Wait()
		close(s.exited)
	}()
	t.Cleanup(func() { s.end(shell.Process.Pid) })
	s.run(s.tell(rehearsalPage, "Set up", 2)[0])
	return s
}

// end kills the process group of the shell, which includes the nodes.
func (s *story) end(group int) {
	_ = syscall.Kill(-group, syscall.SIGKILL)
	<-s.exited
	for n := 1; n <= storyNodes; n++ { // a node that is still exiting could disturb the removal of its directory
		nodetest.Eventually(s.t, "the nodes have exited", func() bool {
			_, err := s.node(n).Do("PING")
			return err != nil
		})
	}
	if logs, _ := filepath.Glob(filepath.Join(s.dir, "*.log")); s.t.Failed() {
		for _, name := range logs {
			s.t.Logf("%s:\n%s", filepath.Base(name), nodetest.Tail(s.read(filepath.Base(name)), 4000))
		}
	}
}

// freePortPrefix returns the leading digits of free ports that end in 1 to storyNodes.
func freePortPrefix(t *testing.T) string {
	for found := map[string]int{}; ; {
		port := strings.TrimPrefix(ports.Cluster.Free(t), "127.0.0.1:")
		prefix, last := port[:len(port)-1], int(port[len(port)-1]-'0')
		if last >= 1 && last <= storyNodes {
			found[prefix]++
			if found[prefix] == storyNodes {
				return prefix
			}
		}
	}
}

func (s *story) install(name, program string) {
	if err := os.Symlink(program, filepath.Join(s.dir, name)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *story) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.dir, name))
	return string(text)
}

// tell returns the blocks of commands in a section of a page. Its test must know of them all.
func (s *story) tell(page, title string, want int) []string {
	s.t.Helper()
	_, text, _ := strings.Cut(readManual(s.t, page), "\n## "+title+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	blocks := codeBlock.FindAllString(text, -1)
	if len(blocks) != want {
		s.t.Fatalf("%q in %s has %d blocks of commands, and its test executes %d", title, page, len(blocks), want)
	}
	return blocks
}

// run executes commands and returns their output. The shell exits at the first command that fails.
func (s *story) run(commands string) string {
	s.t.Helper()
	s.blocks++
	before, done := len(s.read("shell.log")), fmt.Sprintf("end of block %d\n", s.blocks)
	commands = regexp.MustCompile(`\b[78]00(\d\b|\$)`).ReplaceAllStringFunc(commands, func(port string) string {
		return map[byte]string{'7': s.client, '8': s.raft}[port[0]] + port[3:]
	})
	if _, err := fmt.Fprintf(s.shell, "{\n%s\n} </dev/null\necho %s", commands, done); err != nil {
		s.t.Fatal(err)
	}
	nodetest.Eventually(s.t, "the shell has executed\n"+commands, func() bool {
		if harness.Ended(s.exited) {
			s.t.Fatalf("a command has failed:\n%s", commands)
		}
		return strings.Contains(s.read("shell.log")[before:], done)
	})
	return s.read("shell.log")[before:]
}

// plan repeats a command until its output has a row that matches, and returns that row's token. Nodes that have just
// started may not answer at first.
func (s *story) plan(command, row string) (token string) {
	s.t.Helper()
	pattern := regexp.MustCompile(row + `(?s:.*?)--recovery (r1-\w+)`)
	nodetest.Eventually(s.t, "the plan has the row "+row, func() bool {
		out := s.run(strings.TrimSpace(command) + " || true")
		found := pattern.FindStringSubmatch(out)
		if found == nil || strings.Contains(out, "Not seen") {
			return false
		}
		token = found[len(found)-1]
		return true
	})
	return token
}

// node returns a client of a node that the shell runs.
func (s *story) node(n int) *harness.Node {
	return &harness.Node{Process: &nodetest.Process{T: s.t, ID: n, Addr: "127.0.0.1:" + s.client + strconv.Itoa(n)}}
}

func (s *story) nodes() harness.Nodes { return harness.Nodes{s.node(1), s.node(2), s.node(3)} }

// expect checks the value of a key on all three nodes.
func (s *story) expect(key string, want any) {
	s.t.Helper()
	for _, p := range s.nodes() {
		if got := p.MustDo("GET", key); got != want {
			s.t.Errorf("node %d has %v in %s, not %v", p.ID, got, key, want)
		}
	}
}

// AwaitVoters waits until the nodes that have joined were promoted.
func (s *story) awaitVoters() {
	s.t.Helper()
	for _, p := range s.nodes() {
		nodetest.Eventually(s.t, "the cluster has three voters", func() bool {
			return strings.Count(p.MustDo("INFO", "raft").(string), "voter=1") == 3
		})
	}
}

// newArchivedStory starts the cluster of the rehearsals.
func newArchivedStory(t *testing.T) *story {
	s := newStory(t)
	s.run(s.tell(rehearsalPage, "Set up", 2)[1])
	s.awaitVoters()
	s.node(1).AwaitArchive()
	return s
}

// inRehearsal adapts the commands of copyPage to the cluster of newArchivedStory.
var inRehearsal = strings.NewReplacer("s3://bucket/production", "my-archive", "10.0.0.1:6379", "127.0.0.1:7001")

// startCopy starts node 4 on a restored directory, and waits until it serves.
func (s *story) startCopy() {
	s.run(s.tell(copyPage, "From a backup or the archive", 2)[1] + "pid[4]=$!; ready 4")
}

func TestStoryOfCopies(t *testing.T) {
	t.Parallel()
	s := newArchivedStory(t)
	s.run("redoubt backup --addr 127.0.0.1:7002 --out nightly.backup")
	s.node(1).MustDo("SET", "visits", "8")
	s.run("sleep 1; at=$(date -u +%FT%TZ)")
	s.node(1).MustDo("SET", "visits", "9")
	s.node(1).AwaitArchive()
	restores := strings.Split(s.tell(copyPage, "From a backup or the archive", 2)[0], "\n")
	for i, want := range []string{"7", "8"} {
		s.run(strings.Replace(inRehearsal.Replace(restores[i]), "TIME", "$at", 1))
		s.startCopy()
		if got := s.node(4).MustDo("GETDEL", "visits"); got != want {
			t.Errorf("%s: the copy has %v, not %s", restores[i], got, want)
		}
		s.run("stop 4; rm -r copy")
	}
	s.expect("visits", "9")
}

func TestStoryOfFlush(t *testing.T) {
	t.Parallel()
	s := newArchivedStory(t)
	blocks := s.tell(copyPage, "Undo a flush", 3)
	find := inRehearsal.Replace(blocks[0])
	restore := inRehearsal.Replace(blocks[1])
	copyBack := inRehearsal.Replace(blocks[2])
	s.node(1).MustDo("flushall")
	s.node(2).MustDo("MSET", "later", "1", "cart:2", "plums")
	s.node(1).AwaitArchive()
	found := regexp.MustCompile(`(?m)^(\d+) .* FLUSHALL$`).FindStringSubmatch(s.run(find))
	if found == nil {
		t.Fatal("the flush was not found")
	}
	s.run(strings.Replace(restore, "INDEX", found[1], 1))
	s.startCopy()
	harness.MustContain(t, s.run(copyBack), `key "cart:2" of database 0 exists on both sides`)
	for key, want := range map[string]any{"cart:1": "apples", "cart:2": "plums", "visits": "7", "later": "1"} {
		s.expect(key, want)
	}
}

func TestStoryOfRewind(t *testing.T) {
	t.Parallel()
	s := newArchivedStory(t)
	blocks := s.tell(rehearsalPage, "Rewind a flush", 3)
	flush := blocks[0]
	plan := blocks[1]
	restart := blocks[2]
	s.run(flush)
	s.expect("cart:1", nil)
	token := s.plan(plan, "Keep timeline")
	s.node(2).MustDo("SET", "later", "1")
	s.run(strings.Replace(restart, "TOKEN", token, 1))
	for key, want := range map[string]any{"cart:1": "apples", "visits": "7", "later": nil} {
		s.expect(key, want)
	}
	s.node(1).AwaitArchive()
}

func TestStoryOfLostDisk(t *testing.T) {
	t.Parallel()
	s := newArchivedStory(t)
	lost := s.node(2).RaftField("incarnation")
	s.run(s.tell(rehearsalPage, "Lose one disk", 1)[0])
	s.awaitVoters()
	s.expect("cart:1", "apples")
	if s.node(2).RaftField("incarnation") == lost {
		t.Error("node 2 still has its directory")
	}
}

func TestStoryOfLostDisks(t *testing.T) {
	t.Parallel()
	s := newArchivedStory(t)
	blocks := s.tell(rehearsalPage, "Lose all disks", 4)
	lose := blocks[0]
	plan := blocks[1]
	restart := blocks[2]
	list := blocks[3]
	lost := s.node(1).RaftField("cluster")
	s.run(lose)
	s.run(strings.Replace(restart, "TOKEN", s.plan(plan, "Keep timeline"), 1))
	s.expect("cart:1", "apples")
	s.awaitVoters()
	s.node(1).AwaitArchive()
	restored := s.node(1).RaftField("cluster")
	if out := s.run(list); restored == lost || !strings.Contains(out, "timeline "+lost) ||
		!strings.Contains(out, "timeline "+restored) {
		t.Errorf("the archive lacks the line %s or %s: %s", lost, restored, out)
	}
}

func TestLongStoryOfBadUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := firstrelease.Last.Program(t)
	s := newStory(t)
	s.install("redoubt-old", old)
	blocks := s.tell(rehearsalPage, "Roll back an upgrade", 4)
	found := blocks[0]
	upgrade := blocks[1]
	goBack := blocks[2]
	complete := blocks[3]
	s.run(found)
	s.awaitVoters()
	if out := s.run(upgrade); !strings.Contains(out, "raft_version_held_by:1,2,3") {
		t.Errorf("after the upgrade: %s", out)
	}
	s.node(1).MustDo("SET", "key", "new")
	s.run(goBack)
	s.expect("key", "new")
	for _, p := range s.nodes() {
		if known := p.RaftField("version_max"); known != harness.ReleasedVersion {
			t.Errorf("node %d runs a build of version %s", p.ID, known)
		}
	}
	s.run(upgrade)
	s.run(complete)
	s.nodes().AwaitCap(t, harness.NewestVersion, "")
	s.expect("key", "new")
}
