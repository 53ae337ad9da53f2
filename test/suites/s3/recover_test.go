package s3_test

import (
	"fmt"
	"net/http"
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

// relaunchEmpty kills the nodes, and starts them on empty directories with a recovery token, which may be "".
func relaunchEmpty(token string, nodes ...*nodetest.Process) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.DropVolume()
		n.Env = append(n.Env, "REDOUBT_RECOVERY="+token)
		n.Launch()
	}
}

func awaitLogged(n *nodetest.Process, text string) {
	n.T.Helper()
	nodetest.Eventually(n.T, "the node logs "+text, func() bool { return strings.Contains(n.LastOutput(), text) })
}

// planRestore returns the token that restores the archive on nodes that wait without data.
func (s *site) planRestore(nodes []*nodetest.Process) string {
	s.t.Helper()
	for _, n := range nodes {
		awaitLogged(n, "waiting to start")
	}
	out, err := s.run(append([]string{"recover", "--plan"}, nodes[0].Args...)...)
	row := regexp.MustCompile(`(?s)A  Keep timeline.*?--recovery (\S+)`).FindStringSubmatch(out)
	if row == nil {
		s.t.Fatalf("the plan: %v\n%s", err, out)
	}
	return row[1]
}

func readOnly(_ int, w http.ResponseWriter, r *http.Request, storage http.Handler) {
	if r.Method == http.MethodPut {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	storage.ServeHTTP(w, r)
}

// TestFoundersRestoreOnce gives the token to one founder after the other. The founder that has restored the encrypted
// archive loses its volume before the new line begins. The token stays set until all volumes are lost again.
func TestFoundersRestoreOnce(t *testing.T) {
	s := newSite(t)
	key := identityFile(t)
	nodes := s.cluster("--self-heal", "--installation=own", "--archive-recipient", recipient, "--restore-identity", key)
	startAll(nodes)
	mustWrite(nodes[0], "SET", "first", "1")
	awaitArchived(nodes...)
	relaunchEmpty("", nodes...)
	token := s.planRestore(nodes)

	s.set(readOnly)
	nodes[2].Kill()
	relaunchEmpty(token, nodes[:2]...)
	awaitLogged(nodes[0], "has yet to start with the same")
	relaunchEmpty(token, nodes[2])
	for _, n := range nodes {
		nodetest.Eventually(t, "all founders vote, and await the base", func() bool {
			members, err := n.Do("RAFT", "NODES")
			return err == nil && !strings.Contains(fmt.Sprint(members), "learner") &&
				strings.Contains(n.RaftField("restore_awaits"), "base")
		})
	}
	relaunchEmpty(token, nodes[0])
	s.set(nil)
	mustWrite(nodes[0], "SET", "second", "1")
	if got := nodes[0].MustDo("EXISTS", "first", "second"); got != 2 {
		t.Errorf("%v of 2 keys exist", got)
	}
	awaitArchived(nodes...)

	relaunchEmpty(token, nodes...)
	awaitLogged(nodes[0], "the token does not give up")
}
