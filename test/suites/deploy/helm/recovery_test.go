//go:build linux

package helm_test

import (
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"helm.sh/helm/v4/pkg/chart/common"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"redoubt/internal/cluster/history"
	"redoubt/test/deploy/helm/kube"
	"redoubt/test/nodetest"
)

var shard2 = []string{"redoubt-shard2-0", "redoubt-shard2-1", "redoubt-shard2-2"}

func (s *site) copyDir(from, to string) {
	s.must(exec.Command("sh", "-c", `rm -rf "$2" && cp -a "$1" "$2"`, "sh", from, to).Run())
}

// copyVolumes restarts pods, and meanwhile copies a directory beside each claim over another. The suffix
// "" names the claim itself.
func (s *site) copyVolumes(from, to string, pods ...string) {
	defer s.Crash(pods...)()
	for _, pod := range pods {
		dir := s.ClaimDir("data-" + pod)
		s.copyDir(dir+from, dir+to)
	}
	s.DeletePods(pods...)
}

var planRow = regexp.MustCompile(`(?ms)^[A-Z]  (.*?)--recovery (\S+)`)

// choose runs the plan in a pod, and returns the token of the row that matches a pattern, as a value.
func (s *site) choose(pod, pattern string, flags ...string) string {
	s.t.Helper()
	return "recovery: " + s.chooseWith(pod, pattern, append([]string{"redoubt", "recover", "--plan"}, flags...)) + "\n"
}

// chooseWith repeats a plan command until no name is stale, and a row matches a pattern. It returns the row's token.
func (s *site) chooseWith(pod, pattern string, command []string) string {
	s.t.Helper()
	for start := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		out, err := s.Exec(pod, nil, command...)
		isComplete := strings.Count(out, "Not seen") == strings.Count(out, "(it belongs to the installation")
		for _, row := range planRow.FindAllStringSubmatch(out, -1) {
			if isComplete && regexp.MustCompile("(?s)"+pattern).MatchString(row[1]) {
				s.Logf("the plan:\n%s", out)
				return row[2]
			}
		}
		if time.Since(start) > nodetest.Patience {
			s.t.Fatalf("the plan in %s never offers %q (%v):\n%s", pod, pattern, err, out)
		}
	}
}

// loseMajority leaves pod2 as the only copy, and returns the value that recovers from it.
func (s *site) loseMajority() string {
	s.t.Helper()
	s.call(pod2, "SET", "k", "this pod has the whole log")
	s.LoseVolumes("data", pod0, pod1)
	s.expectWaiting("recover --plan", pod0, pod1)
	return s.choose(pod0, "^Keep redoubt-2.*Recommended")
}

func TestRecoverLostMajority(t *testing.T) {
	t.Parallel()
	for name, values := range map[string]string{"plain": "", "TLS": withTLS} {
		t.Run(name, func(t *testing.T) {
			onKubernetes(t, setup{}, func(s *site) {
				if values != "" {
					s.access = s.encrypted(6379)
				}
				s.upgrade(values)
				keys := s.writeKeys()
				token := s.loseMajority()

				expectNoRestart := s.watchRestarts()
				s.expectError(s.tryUpgrade(values+token[:len(token)-10]), "mistyped")
				s.expectError(s.tryUpgrade(values+token+"replicas: 0"), "raise replicas")
				s.expectError(s.helm.Rollback(s.helm.Revision()), "Only helm upgrade recovers")
				expectNoRestart()

				s.upgrade(values + token)
				s.awaitHealed(keys)
			})
		})
	}
}

// The majority returns between the plan and the upgrade.
func TestStaleTokenStopsNoPod(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		resume := s.Crash(pod0, pod1)
		var row []string
		nodetest.Eventually(s.t, "the plan offers the survivor", func() bool {
			out, _ := s.Exec(pod2, nil, "redoubt", "recover", "--plan")
			row = planRow.FindStringSubmatch(out)
			return row != nil
		})
		resume()
		s.awaitHealed(keys)
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade("recovery: "+row[2]+"\n"), "has resumed service")
		expectNoRestart()
	})
}

func TestLeftoverToken(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		s.writeKeys()
		token := s.loseMajority()
		s.upgrade(token)
		recovered := s.helm.Revision()
		keys := s.writeKeys()

		s.LoseVolumes("data", pod2) // the builder's
		clients := s.startWriters()
		s.upgrade(token + changed)
		clients.expectUndisturbed()
		s.awaitHealed(keys)

		s.upgrade(s.loseMajority())
		s.awaitHealed(keys)
		expectNoRestart := s.watchRestarts()
		s.complete(s.helm.Rollback(recovered))
		expectNoRestart()
	})
}

func TestInterruptedRecoveryIsRepeated(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		token := s.loseMajority()
		const failingPrepare = "hooks: {serviceAccountName: absent}\n"
		s.expectError(s.tryUpgrade(token+failingPrepare), "redoubt-prepare")
		if s.Pod(pod2).Exists {
			t.Fatal("the upgrade has failed before the pods stopped")
		}
		s.upgrade(impatient + token)
		s.awaitHealed(keys)
	})
}

func TestRecoverAfterRevertedVolumes(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		early := s.writeKeys()
		s.copyVolumes("", ".old", pod0, pod1, pod2)
		s.awaitHealed(early)
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		s.upgradeToNoPods(archived)
		s.copyVolumes(".old", "", pod0, pod1, pod2)
		s.must(s.tryUpgrade(archived))
		s.awaitStatus(pod0, "the plan", containing("recover --plan"))

		values := archived + s.choose(pod0, "^Keep timeline")
		s.upgrade(values)
		s.awaitHealed(keys)
		s.writeKeys()
		s.awaitArchived(pod0)
		expectNoRestart := s.watchRestarts()
		s.upgrade(values)
		s.upgrade(archived)
		expectNoRestart()
	})
}

// Only the pods know that the token has been carried out, because the archive has failed with the majority.
func TestRecoverWithUnwritableArchive(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(archived)
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		values := archived + s.loseMajority()
		s.must(syscall.Mount(s.ClaimDir("shared"), s.ClaimDir("shared"), "", syscall.MS_BIND, ""))
		defer func() { s.must(syscall.Unmount(s.ClaimDir("shared"), syscall.MNT_DETACH)) }()
		s.must(syscall.Mount("", s.ClaimDir("shared"), "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
		s.must(s.tryUpgrade(values)) // helm test and redoubt status would report the archive
		s.must(s.AwaitRollout())
		s.expectKeys(keys)
		expectNoRestart := s.watchRestarts()
		s.must(s.tryUpgrade(values))
		expectNoRestart()
	})
}

func TestChoicesAfterAHalt(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]string{"survivor": "^Keep redoubt-2", "reverted": "^Keep redoubt-[01]"} {
		t.Run(name, func(t *testing.T) {
			onKubernetes(t, setup{}, func(s *site) {
				s.upgrade(archived)
				early := s.writeKeys()
				s.copyVolumes("", ".old", pod0, pod1)
				s.awaitHealed(early)
				keys := s.writeKeys()
				s.call(pod2, "SET", "k", "this pod has the whole log")
				s.awaitArchived(pod2)
				resume := s.Crash(pod2)
				s.copyVolumes(".old", "", pod0, pod1)
				for _, pod := range []string{pod0, pod1} { // before that, the survivor would reject them as copies
					s.awaitStatus(pod, "the halt", containing("forked"))
				}
				resume()

				s.upgrade(archived + s.choose(pod0, row))
				if name == "reverted" {
					keys = early
				}
				s.awaitHealed(keys)
				s.writeKeys()
				s.awaitArchived(pod0)
			})
		})
	}
}

// pod0 gets back a volume with writes that the recovery has not given up.
func TestOnlyDissenterRestarts(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		s.copyVolumes("", ".old", pod2)
		s.awaitHealed(keys)
		s.call(pod0, "SET", "k", "only this pod has the write")
		s.upgradeToNoPods("")
		s.copyVolumes("", ".new", pod0)
		s.copyVolumes(".old", "", pod2)
		s.LoseVolumes("data", pod0, pod1)
		s.must(s.tryUpgrade(impatient))
		s.upgrade(s.choose(pod2, "^Keep redoubt-2"))
		keys = s.writeKeys()
		s.upgrade("")
		s.copyVolumes(".new", "", pod0)
		s.awaitStatus(pod0, "the plan", containing("recover --plan"))

		token := s.choose(pod1, "Restart only redoubt-0")
		expectNoRestart := s.watchRestarts()
		s.must(s.tryUpgrade(token))
		expectNoRestart()
		if !strings.Contains(readFile(t, s.logFile), "run: kubectl delete pod "+pod0) {
			t.Error("the hook has not named the pod")
		}
		s.DeletePods(pod0)
		s.awaitHealed(keys)
		s.complete(s.helm.Rollback(s.helm.Revision()))
	})
}

func TestRewindShards(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "shards: 2\n" + archived
		s.helm.Wait = true
		s.upgrade(archived)
		early := s.writeKeys()
		unsharded := now()
		s.upgrade(values)
		keys := s.writeKeys()
		moment := now()
		s.writeKeys()
		s.call(pod0, "FLUSHALL")
		s.awaitArchived(pod0)
		s.awaitArchived(shard2[0])
		const bothShards = "shard 1.*shard 2"
		s.expectError(s.tryUpgrade(archived+s.choose(pod0, bothShards, "--at", moment)), "raise replicas or shards")
		s.recoverAsPrinted(values, bothShards, "--at", moment)
		s.expectKeys(keys)
		s.startWriters().expectUndisturbed()

		token := s.choose(pod0, "shard 1", "--at", unsharded)
		s.expectError(s.tryUpgrade(values+token), "set shards=1")
		s.upgrade(archived + token)
		s.awaitHealed(early)
	})
}

func TestRecoverOneShard(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "shards: 2\n" + withTLS + archived
		s.access = s.encrypted(6379)
		s.helm.Wait = true
		s.upgrade(values)
		keys := s.writeKeys()
		s.awaitArchived(shard2[0])
		s.LoseVolumes("data", shard2...)
		s.expectWaiting("recover --plan", shard2[0])
		expectNoRestart := s.watchRestarts()
		const row = "^Keep timeline.* of shard 2"
		s.choose(shard2[0], row)
		token := s.choose(pod0, row)
		s.must(s.tryUpgrade(values + token))
		s.call(shard2[0], "SHARD", "REPAIR")
		s.must(s.helm.Test())
		expectNoRestart()
		s.expectKeys(keys)
	})
}

func TestRename(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const renamed = archived + "installation: shop\n"
		s.upgrade(archived)
		keys := s.writeKeys()
		expectNoRestart := s.watchRestarts()
		refusal := s.tryUpgrade(renamed)
		s.expectError(refusal, "--set recovery=")
		expectNoRestart()

		token := "recovery: " + regexp.MustCompile(`recovery=(\S+)`).FindStringSubmatch(refusal.Error())[1] + "\n"
		s.upgrade(renamed + token)
		s.awaitHealed(keys)
		expectNoRestart = s.watchRestarts()
		s.upgrade(renamed + token)
		expectNoRestart()
		s.upgrade(renamed + changed)
		s.writeKeys()
		s.awaitArchived(pod0)
	})
}

func TestRenameWithoutHooks(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const renamed = noHooks + archived + "installation: shop\n"
		s.upgrade(noHooks + archived)
		keys := s.writeKeys()
		s.must(s.tryUpgrade(renamed))
		s.awaitStatus(pod2, "the plan", containing("recover --plan"))
		s.upgrade(renamed + s.choose(pod2, "renamed"))
		s.awaitHealed(keys)
		s.writeKeys()
		s.awaitArchived(pod0)
	})
}

// The stand-in has one namespace, so the copy is a second release, which can even reach the original's pods.
func TestCopyBecomesSeparateCluster(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const copy0 = "staging-" + pod0
		staging := s.NewRelease("staging")
		upgradeCopy := func(values string) error {
			return staging.Upgrade(all[kube.Object](install(t, "staging", "auth: {existingSecret: redoubt}\n"+values)))
		}
		s.upgrade(archived)
		s.call(pod0, "SET", "k", "copied")
		s.upgradeToNoPods(archived)
		for _, pod := range []string{pod0, pod1, pod2} {
			s.copyDir(s.ClaimDir("data-"+pod), s.ClaimDir("data-staging-"+pod))
		}
		s.upgrade(archived)
		clients := s.startWriters()
		s.must(upgradeCopy(impatient + archived))
		s.awaitStatus(copy0, "that it is a copy", containing("is a copy"))

		s.CreateSharedClaim("empty", 0o777)
		s.complete(upgradeCopy("archive: {existingClaim: empty}\n" + s.choose(copy0, "separate cluster")))
		s.must(staging.Test())
		if got := s.exec(copy0, "call", "GETSET", "k", "changed"); !strings.Contains(got, "copied") {
			t.Errorf("the copy has %q", got)
		}
		if got := s.exec(pod0, "call", "GET", "k"); !strings.Contains(got, "copied") {
			t.Errorf("the original has %q", got)
		}
		clients.expectUndisturbed()
		s.awaitArchived(pod0)
	})
}

// Helm takes the namespace from its record of the release, and deletes what the record lists there.
func TestCopiedRecordLeavesOriginalAlone(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.apply(&core.ConfigMap{ObjectMeta: meta.ObjectMeta{Name: "kube-root-ca.crt"}})
		s.upgrade(oneNode)
		copied := func(values string) []kube.Object {
			options := common.ReleaseOptions{Name: "redoubt", Namespace: "original", Revision: 2, IsUpgrade: true}
			text, err := s.renderWith(loadChart(t, chartDir), options, values)
			s.must(err)
			return all[kube.Object](decode(t, text))
		}
		for _, values := range []string{oneNode, "replicas: 0", oneNode + "recovery: " + history.Choice{}.Token()} {
			s.expectError(s.helm.Upgrade(copied(values)), `copied from the namespace "original"`)
		}
		for _, o := range copied(noHooks) {
			if o.GetNamespace() != "" {
				t.Errorf("%s names the namespace %q", o.GetName(), o.GetNamespace())
			}
		}
	})
}

func TestTokenKeepsDataWithoutClaims(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "storage: {enabled: false}\n"
		s.upgrade(values)
		s.call(pod2, "SET", "k", "this pod has the whole log")
		resume := s.Crash(pod0, pod1)
		s.DeletePods(pod0, pod1)
		resume()
		token := s.choose(pod2, "^Keep redoubt-2")
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade(values+token), "no claims")
		expectNoRestart()
	})
}

// The pods have no plan until the image has been updated.
func TestRecoverReleaseWithoutTokens(t *testing.T) {
	onKubernetes(t, setup{beforeTokens: true}, func(s *site) {
		s.complete(s.helm.Upgrade(s.manifest(loadChart(t, previousChartDir()), "image: {tag: v0.10.0}")))
		keys := s.writeKeys()
		s.call(pod2, "SET", "k", "this pod has the whole log")
		s.LoseVolumes("data", pod0, pod1)
		s.expectWaiting("majority", pod0, pod1)
		s.must(s.tryUpgrade(impatient))
		s.upgrade(s.choose(pod2, "^Keep redoubt-2.*Stop all nodes, and"))
		s.awaitHealed(keys)
	})
}

// The directories of 0.10.0 adopt the new name, but their archive keeps the old one.
func TestRenameReleaseWithoutTokens(t *testing.T) {
	onKubernetes(t, setup{beforeTokens: true}, func(s *site) {
		const renamed = archived + "installation: shop\n"
		s.complete(s.helm.Upgrade(s.manifest(loadChart(t, previousChartDir()), archived+"image: {tag: v0.10.0}")))
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		s.upgradeToNoPods(archived)
		s.must(s.tryUpgrade(renamed))
		s.must(s.AwaitRollout())
		s.awaitStatus(pod0, "the plan", containing("recover --plan"))
		token := s.choose(pod0, "renamed")
		s.upgrade(renamed + token)
		s.awaitHealed(keys)
		s.awaitArchived(pod0)
		expectNoRestart := s.watchRestarts()
		s.upgrade(renamed + token)
		expectNoRestart()
	})
}
