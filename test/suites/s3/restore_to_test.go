package s3_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// A key pair of age that only this test uses.
const (
	recipient = "age13npw0ltnjt7x92nucjp8cen2akjscwkdhpre8357n647qn4c4cqq4vw70n"
	identity  = "AGE-SECRET-KEY-1QANWAYH3LFCDWQDVP8Q7Q79RR30PNDTDM2T5YSRLM04SRN38D0DSNZQ9YU"
)

const namedMoment = `was last written at (\d\S+Z)`

// relaunchEmpty kills the nodes, and starts them on empty directories with a moment to restore, which may be "".
func relaunchEmpty(moment string, nodes ...*nodetest.Process) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		if err := os.RemoveAll(n.Dir); err != nil {
			n.T.Fatal(err)
		}
		n.Env = append(n.Env, "REDOUBT_RESTORE_TO="+moment)
		n.Launch()
	}
}

// awaitLogged returns the last group of a pattern, once the node has logged the pattern.
func awaitLogged(n *nodetest.Process, pattern string) string {
	n.T.Helper()
	var groups []string
	nodetest.Eventually(n.T, "the node logs "+pattern, func() bool {
		groups = regexp.MustCompile(pattern).FindStringSubmatch(n.LastOutput())
		return groups != nil
	})
	return groups[len(groups)-1]
}

func readOnly(_ int, w http.ResponseWriter, r *http.Request, storage http.Handler) {
	if r.Method == http.MethodPut {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	storage.ServeHTTP(w, r)
}

// TestFoundersRestoreMomentOnce gives the moment to one founder after the other. The founder that has restored the
// encrypted archive loses its volume before the new line begins. The moment stays set until all volumes are lost again.
func TestFoundersRestoreMomentOnce(t *testing.T) {
	s := newSite(t)
	key := identityFile(t)
	nodes := s.cluster("--self-heal", "--installation=own", "--archive-recipient", recipient, "--restore-identity", key)
	startAll(nodes)
	mustWrite(nodes[0], "SET", "first", "1")
	awaitArchived(nodes...)
	relaunchEmpty("", nodes...)
	moment := awaitLogged(nodes[2], namedMoment)

	s.set(readOnly)
	relaunchEmpty(moment, nodes[:2]...)
	awaitLogged(nodes[0], "was started with a different")
	relaunchEmpty(moment, nodes[2])
	for _, n := range nodes {
		nodetest.Eventually(t, "all founders vote, and await the base", func() bool {
			members, err := n.Do("RAFT", "NODES")
			return err == nil && !strings.Contains(fmt.Sprint(members), "learner") &&
				strings.Contains(n.RaftField("restore_awaits"), "base")
		})
	}
	relaunchEmpty(moment, nodes[0])
	s.set(nil)
	mustWrite(nodes[0], "SET", "second", "1")
	if got := nodes[0].MustDo("EXISTS", "first", "second"); got != 2 {
		t.Errorf("%v of 2 keys exist", got)
	}
	awaitArchived(nodes...)

	relaunchEmpty(moment, nodes...)
	if next := awaitLogged(nodes[0], namedMoment+".*is spent"); next <= moment {
		t.Errorf("after the restore of %s, the founders name %s", moment, next)
	}
}
