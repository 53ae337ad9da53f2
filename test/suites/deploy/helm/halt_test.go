//go:build linux

package helm_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// copyVolumes restarts pods, and meanwhile copies a directory beside each claim over another. The suffix
// "" names the claim itself.
func (s *site) copyVolumes(from, to string, pods ...string) {
	defer s.Crash(pods...)()
	for _, pod := range pods {
		dir := s.ClaimDir("data-" + pod)
		s.must(exec.Command("sh", "-c", `rm -rf "$2" && cp -a "$1" "$2"`, "sh", dir+from, dir+to).Run())
	}
	s.DeletePods(pods...)
}

// advice returns the words of the command in the status of a pod that begins with a prefix.
func (s *site) advice(pod, prefix string) []string {
	var found []string
	s.eventually("the status advises "+prefix, func() bool {
		out, _ := s.Exec(pod, nil, "redoubt", "status")
		found = regexp.MustCompile("`(?:redoubt )?(" + prefix + "[^`]*)`").FindStringSubmatch(out)
		return found != nil
	})
	return strings.Fields(found[1])
}

func TestChoicesAfterAHalt(t *testing.T) {
	t.Parallel()
	for _, choice := range []string{"recover", "--overwrite-to", "call"} {
		t.Run(choice, func(t *testing.T) {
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
				s.advice(pod0, "--overwrite-to")
				resume()
				s.advice(pod2, "recover")

				switch command := s.advice(pod0, choice); choice {
				case "recover":
					s.exec(pod2, command...)
				case "--overwrite-to":
					s.upgrade(archived + "  overwriteTo: " + command[1])
				default:
					s.exec(pod0, command...)
					keys = early
					s.must(s.AwaitRollout())
					s.CreateSharedClaim("empty", 0o777)
					s.upgrade("archive: {existingClaim: empty}\nextraArgs: [--archive-new-line]")
				}
				s.awaitHealed(keys)
				s.writeKeys()
				s.awaitArchived(pod0)
			})
		})
	}
}
