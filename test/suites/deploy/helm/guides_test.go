//go:build linux

package helm_test

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	recoveryPage = "../../../../docs/guides/recover-a-cluster.md"
	copyPage     = "../../../../docs/guides/make-a-copy.md"
)

var printedCommand = regexp.MustCompile(`(?m)^    .*`)

// printed returns the commands in a section of a page. Its test must know of them all.
func (s *site) printed(page, title string, want int) []string {
	s.t.Helper()
	_, text, _ := strings.Cut(readFile(s.t, page), "\n## "+title+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	commands := printedCommand.FindAllString(text, -1)
	if len(commands) != want {
		s.t.Fatalf("%q in %s has %d commands, and its test executes %d", title, page, len(commands), want)
	}
	return commands
}

var (
	printedExec    = regexp.MustCompile(`^\s*kubectl exec (-i )?(\S+) -- (.*?)( < \S+)?$`)
	printedUpgrade = regexp.MustCompile(
		`^\s*helm upgrade redoubt deploy/helm/redoubt --reuse-values( --wait)?(?: --timeout \w+)? --set (\w+)=(\S+)$`)
)

// parseExec returns the pod and the arguments of a printed kubectl exec, and whether it passes a file to the pod.
func (s *site) parseExec(command string) (pod string, args []string, hasInput bool) {
	s.t.Helper()
	match := printedExec.FindStringSubmatch(command)
	if match == nil {
		s.t.Fatalf("the stand-in cannot execute %q", command)
	}
	return match[2], strings.Fields(match[3]), match[1] != "" && match[4] != ""
}

// kubectl runs a printed command. input is the content of the file that it may redirect.
func (s *site) kubectl(command, input string) {
	s.t.Helper()
	if strings.TrimSpace(command) == "kubectl rollout status statefulset redoubt" {
		s.must(s.AwaitRollout())
		return
	}
	pod, args, hasInput := s.parseExec(command)
	var stdin io.Reader
	if hasInput {
		stdin = strings.NewReader(input)
	}
	if out, err := s.Exec(pod, stdin, args...); err != nil {
		s.t.Fatalf("%s: %v: %s", command, err, out)
	}
}

// recoverAsPrinted follows the guide for a release with the given values, and picks the row that matches.
func (s *site) recoverAsPrinted(values, row string, planFlags ...string) {
	s.t.Helper()
	commands := s.printed(recoveryPage, "With Helm", 3)
	pod, plan, _ := s.parseExec(commands[0])
	token := s.chooseWith(pod, row, slices.Concat(plan, planFlags))

	upgrade := printedUpgrade.FindStringSubmatch(strings.Replace(commands[1], "TOKEN", token, 1))
	if upgrade == nil || strings.TrimSpace(commands[2]) != "helm test redoubt --logs" {
		s.t.Fatalf("the stand-in cannot execute %q", commands[1:])
	}
	s.helm.Wait = upgrade[1] != ""
	s.must(s.tryUpgrade(values + upgrade[2] + ": " + upgrade[3]))
	if strings.Contains(row, "SHARD REPAIR") {
		s.kubectl(s.printed(recoveryPage, "With shards", 1)[0], "")
	}
	s.must(s.helm.Test())
}

func TestGuideRecoversLostMajority(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		s.loseMajority()
		s.recoverAsPrinted(archived, "Recommended")
		s.expectKeys(keys)
	})
}

func TestGuideRecoversHomeShard(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "shards: 2\n" + archived
		s.helm.Wait = true
		s.upgrade(values)
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		s.LoseVolumes("data", pod0, pod1, pod2)
		s.expectWaiting("recover --plan", pod0)
		s.recoverAsPrinted(values, "^Keep timeline.* of shard 1.*SHARD REPAIR")
		s.expectKeys(keys)
	})
}

func TestGuideCopiesBackup(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		s.exec(pod0, "backup", "--out", "/data/backup")
		backup := readFile(t, s.ClaimDir("data-"+pod0)+"/backup")
		s.upgradeToNoPods("")
		s.LoseVolumes("data", pod0, pod1, pod2)
		s.must(s.helm.Uninstall())

		s.setAuth(newPassword, newClusterSecret)
		s.must(s.tryUpgrade(impatient + "founders: 0\ninstallation: staging"))
		s.eventually("the empty pods are alive", func() bool { return s.Live(pod0) && s.Live(pod1) && s.Live(pod2) })
		for _, command := range s.printed(copyPage, "On Kubernetes", 3) {
			s.kubectl(command, backup)
		}
		s.access = plain(newPassword)
		s.awaitHealed(keys)
		s.expectPassword(newPassword, password)
	})
}
