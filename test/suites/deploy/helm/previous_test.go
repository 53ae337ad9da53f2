//go:build linux

package helm_test

import (
	"regexp"
	"strings"
	"testing"

	"redoubt/test/deploy/helm/kube"
)

// tryReusing is helm upgrade --reuse-values of a release that the chart of 0.11.0 has installed.
func (s *site) tryReusing(values string) error {
	chart := loadChart(s.t, chartDir)
	chart.Values = loadChart(s.t, previousChartDir()).Values
	text, err := s.render(chart, values)
	if err != nil {
		return err
	}
	return s.helm.Upgrade(all[kube.Object](decode(s.t, text)))
}

var foundTime = regexp.MustCompile(`(?m)^\d+ +(\S+) .*FLUSHALL`)

// The manual of 0.11.0 lets a restore time stay set.
func TestRewindBeforeAndAfterUpgrade(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		s.complete(s.tryPrevious(archived))
		keys := s.writeKeys()
		overwriting := archived + "  overwriteTo: '" + now() + "'\n"
		s.call(pod0, "FLUSHALL")
		s.awaitArchived(pod0)
		s.complete(s.tryPrevious(overwriting))
		s.awaitHealed(keys)
		s.call(pod0, "ACL", "SETUSER", "former", "on", ">known", "+@all", "~*")

		const capped = archived + "  overwriteTo: ''\nmaxClusterVersion: 6\n"
		s.expectError(s.tryReusing(overwriting), `--set archive.overwriteTo=""`)
		clients := s.startWriters()
		s.complete(s.tryReusing(capped))
		clients.expectUndisturbed()
		keys = append(keys, clients.soFar().keys...)

		s.call(pod0, "FLUSHALL")
		s.call(pod0, "ACL", "DELUSER", "former")
		s.awaitArchived(pod0)
		found := s.exec(pod0, "archive", "find", "/archive", "--command", "FLUSHALL", "--since", "1h ago")
		flushes := foundTime.FindAllStringSubmatch(found, -1)
		if len(flushes) != 1 {
			t.Fatalf("the live timeline has one flush, but find prints:\n%s", found)
		}
		s.recoverAsPrinted(capped, "^Keep timeline.*former", "--at", flushes[0][1])
		s.awaitHealed(keys)

		s.complete(s.tryPrevious(archived + "maxClusterVersion: 6\nminReadySeconds: 0"))
		s.awaitHealed(keys)
		s.awaitArchived(pod0)
		if users := s.call(pod0, "ACL", "USERS"); strings.Contains(users, "former") {
			t.Errorf("the rewind has revived a user: %s", users)
		}
	})
}

func TestOutdatedSettingsChangeNoPod(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		s.complete(s.tryPrevious(archived))
		expectNoRestart := s.watchRestarts()
		for values, want := range map[string]string{
			"maxClusterVersion: 5":                                    "max cluster version must be from 6",
			"extraArgs: [--restore-to=2026-01-02T18:00:00Z]":          "recover --plan",
			"extraEnv: [{name: REDOUBT_RESTORE_OVER, value: 'true'}]": "recover --plan",
		} {
			s.expectError(s.tryReusing(archived+values), want)
		}
		expectNoRestart()
	})
}

// The first release is stopped, another takes over its archive, and then someone resumes the first.
func TestReplacedReleaseWaits(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		const heir0 = "heir-" + pod0
		const heirValues = archived + "auth: {existingSecret: redoubt}\ninstallation: " + namespace + "/redoubt\n"
		heir := s.NewRelease("heir")
		s.complete(s.tryPrevious(archived))
		s.complete(s.tryReusing(archived))
		s.call(pod0, "SET", "k", "inherited")
		s.awaitArchived(pod0)
		s.upgradeToNoPods(archived)

		s.must(heir.Upgrade(all[kube.Object](install(t, "heir", impatient+heirValues))))
		s.awaitStatus(heir0, "the plan", containing("recover --plan"))
		var row []string // choose would wait for the members of the first release
		s.eventually("the plan offers the archive", func() bool {
			out, _ := s.Exec(heir0, nil, "redoubt", "recover", "--plan")
			row = planRow.FindStringSubmatch(out)
			return row != nil && !strings.Contains(out, "Not seen: heir")
		})
		s.must(heir.Upgrade(all[kube.Object](install(t, "heir", heirValues+"recovery: "+row[2]))))
		s.must(s.AwaitRollout())
		s.must(heir.Test())
		if got := s.call(heir0, "GETSET", "k", "later"); got != "inherited" {
			t.Errorf("the heir has %q", got)
		}
		s.awaitArchived(heir0)

		s.must(s.tryUpgrade(impatient + archived))
		for _, pod := range []string{pod0, pod1, pod2} {
			s.awaitStatus(pod, "the plan", containing("recover --plan"))
			if s.Pod(pod).Ready {
				t.Errorf("%s serves the replaced cluster", pod)
			}
		}
		s.choose(pod0, "^Keep the serving cluster of heir.*Recommended")
		s.must(heir.Test())
	})
}
