//go:build linux

package helm_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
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

func restoreToNow() string { return "  restoreTo: " + time.Now().Format(time.RFC3339Nano) + "\n" }

func overwriteToNow() string { return strings.Replace(restoreToNow(), "restoreTo", "overwriteTo", 1) }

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
				moment := restoreToNow()
				s.LoseVolumes("data", pod0, pod1, pod2)
				s.expectWaiting("recover --plan", pod0)
				s.upgrade(c.values + c.key + moment)
				s.awaitHealed(keys)

				later := s.writeKeys()
				s.LoseVolumes("data", pod0)
				s.awaitHealed(later)
			})
		})
	}
}

func TestRestoreOverData(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		leftover := restoreToNow()
		moment := overwriteToNow()
		s.writeKeys()
		s.call(pod0, "FLUSHALL")
		s.awaitArchived(pod0)

		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade(archived+"  overwriteTo: 2020-01-01T00:00:00Z"), "pre-upgrade")
		s.upgrade(archived + leftover)
		expectNoRestart()

		s.upgrade(archived + leftover + moment)
		s.awaitHealed(keys)

		clients := s.startWriters()
		s.upgrade(archived + restoreToNow() + moment + changed) // the moment is spent
		clients.expectUndisturbed()
	})
}

func TestRestoreWithoutUnarchivedWrites(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		segments := func() []string {
			names, err := filepath.Glob(s.ClaimDir("shared") + "/*/log/*/*.seg")
			s.must(err)
			return names
		}
		early := segments()
		s.call(pod0, "SET", "unarchived", "1")
		s.upgradeToNoPods(archived)
		for _, name := range segments() {
			if !slices.Contains(early, name) {
				s.must(os.Remove(name))
			}
		}
		values := archived + overwriteToNow()
		s.must(s.tryUpgrade(impatient + values))
		var advice []string
		s.eventually("the pods name the loss", func() bool {
			out, _ := s.Exec(pod0, nil, "redoubt", "status")
			advice = regexp.MustCompile(`--restore-without\s+(\S+)`).FindStringSubmatch(out)
			return advice != nil
		})
		s.upgrade(values + "  restoreWithout: " + advice[1])
		s.awaitHealed(keys)
	})
}

func TestRestoreShardsOverData(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "shards: 2\n" + archived
		s.helm.Wait = true
		s.upgrade(values)
		keys := s.writeKeys()
		moment := overwriteToNow()
		s.writeKeys()
		s.call(pod0, "FLUSHALL")
		s.awaitArchived(pod0)
		s.awaitArchived("redoubt-shard2-0")
		s.upgrade(values + moment)
		s.expectKeys(keys)
		s.startWriters().expectUndisturbed()
	})
}

func TestRestoreToFewerShards(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const over = archived + "  restoreOver: true\n"
		s.helm.Wait = true
		s.upgrade(archived)
		keys := s.writeKeys()
		moment := restoreToNow()
		s.upgrade("shards: 2\n" + archived)
		s.writeKeys()
		s.awaitArchived(pod0)
		s.awaitArchived("redoubt-shard2-0")

		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade("shards: 2\n"+over+moment), "set shards=1")
		s.expectError(s.tryUpgrade(over+restoreToNow()), "separate upgrade")
		expectNoRestart()

		s.upgrade(over + moment)
		s.awaitHealed(keys)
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
