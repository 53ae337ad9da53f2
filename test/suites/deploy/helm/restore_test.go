//go:build linux

package helm_test

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// archived begins values to which a test appends further keys of "archive".
const archived = "archive:\n  existingClaim: shared\n"

// awaitArchived waits until the archive has all that the shard of a pod has committed.
func (s *site) awaitArchived(pod string) {
	s.t.Helper()
	index := func(field string) int {
		n, err := strconv.Atoi(s.info(pod, field))
		s.must(err)
		return n
	}
	committed := index("raft_commit_index")
	s.eventually("the archive has the whole log", func() bool { return index("archive_index") >= committed })
}

// now returns the present as an argument of --at.
func now() string { return time.Now().Format(time.RFC3339Nano) }

// flushByMistake writes keys and flushes them. It returns the value that rewinds the cluster to before those writes.
func (s *site) flushByMistake() string {
	s.t.Helper()
	moment := now()
	s.writeKeys()
	s.call(pod0, "FLUSHALL")
	s.awaitArchived(pod0)
	return s.choose(pod0, "^Keep timeline", "--at", moment)
}

func TestRestoreLostVolumes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		values, key string
		tls         bool
	}{
		"one founder": {values: "founders: 1\n" + archived},
		"TLS and encryption": {withTLS + archived + "  recipient: " + recipient + "\n",
			"  identitySecret: age\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			onKubernetes(t, setup{}, func(s *site) {
				if c.tls {
					s.access = s.encrypted(6379)
				}
				s.upgrade(c.values)
				keys := s.writeKeys()
				s.awaitArchived(pod0)
				s.LoseVolumes("data", pod0, pod1, pod2)
				s.expectWaiting("recover --plan", pod0)
				if c.key != "" { // the plan needs it
					s.must(s.tryUpgrade(impatient + c.values + c.key))
					s.DeletePods(pod0, pod1, pod2)
				}
				s.upgrade(c.values + c.key + s.choose(pod0, "^Keep timeline"))
				s.awaitHealed(keys)

				later := s.writeKeys()
				s.LoseVolumes("data", pod0)
				s.awaitHealed(later)
			})
		})
	}
}

func TestRewind(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		token := s.flushByMistake()
		s.upgrade(archived + token)
		s.awaitHealed(keys)

		clients := s.startWriters()
		s.upgrade(archived + token + changed) // the token has been carried out
		clients.expectUndisturbed()
	})
}

func TestRestoreWithoutUnarchivedWrites(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		s.must(exec.Command("chmod", "-R", "a-w", s.ClaimDir("shared")).Run())
		s.call(pod2, "SET", "unarchived", "1")
		s.LoseVolumes("data", pod0, pod1)
		token := s.choose(pod0, "^Keep timeline.*Gives up")
		s.must(exec.Command("chmod", "-R", "a+w", s.ClaimDir("shared")).Run())
		s.upgrade(archived + token)
		s.awaitHealed(keys)
		if s.call(pod2, "EXISTS", "unarchived") != "0" {
			t.Error("the write that was given up has survived")
		}
	})
}

func TestRestoreBackupInWaitingPod(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		s.exec(pod0, "backup", "--out", "/data/backup")
		backup := readFile(t, s.ClaimDir("data-"+pod0)+"/backup")
		s.LoseVolumes("data", pod0, pod1, pod2)
		s.must(s.helm.Uninstall())
		s.eventually("the pods are gone", func() bool {
			return !s.Pod(pod0).Exists && !s.Pod(pod1).Exists && !s.Pod(pod2).Exists
		})
		s.must(s.tryUpgrade(impatient + "founders: 0"))
		s.eventually("the empty pods are alive", func() bool { return s.Live(pod0) && s.Live(pod1) && s.Live(pod2) })
		resume := s.Crash(pod1, pod2)
		if out, err := s.Exec(pod0, strings.NewReader(backup), "redoubt", "restore", "--from", "-"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.eventually("the only copy refuses writes", func() bool {
			out, _ := s.Exec(pod0, nil, "redoubt", "call", "SET", "alone", "1")
			return strings.Contains(out, "a majority of its pods")
		})
		resume()
		s.awaitHealed(keys)
		s.LoseVolumes("data", pod0)
		s.awaitHealed(keys)
	})
}
