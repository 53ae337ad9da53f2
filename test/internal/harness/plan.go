package harness

import (
	"regexp"
	"slices"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// RaftAddr returns the Raft address in the arguments of a node.
func RaftAddr(p *nodetest.Process) string { return p.Args[slices.Index(p.Args, "--raft-listen")+1] }

// Plan runs `redoubt recover --plan` with the settings of a node, and returns all that it prints.
func Plan(p *nodetest.Process, args ...string) string {
	out, _ := Run(slices.Concat([]string{"recover", "--plan"}, p.Args, args)...)
	return out
}

var planRow = regexp.MustCompile(`(?ms)^[A-Z]  Keep .*?--recovery (\S+)`)

// Token waits until the plan of a node has a row that matches a pattern, and returns its token.
func Token(t *testing.T, p *nodetest.Process, pattern string, args ...string) string {
	t.Helper()
	wanted := regexp.MustCompile("(?s)" + pattern)
	for began := time.Now(); ; time.Sleep(time.Second) {
		out := Plan(p, args...)
		for _, row := range planRow.FindAllStringSubmatch(out, -1) {
			if wanted.MatchString(row[0]) {
				return row[1]
			}
		}
		if time.Since(began) > nodetest.Patience {
			t.Fatalf("no row matches %s:\n%s", pattern, out)
		}
	}
}

// Recover stops nodes, and then starts them with a recovery token, which stays set.
func Recover(token string, nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
	}
	for _, p := range nodes {
		p.Env = append(p.Env, "REDOUBT_RECOVERY="+token)
		p.Launch()
	}
}
