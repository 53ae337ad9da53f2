//go:build e2e

package releases_test

import (
	"testing"

	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
)

// TestMixedCluster founds a cluster with this build and the last release, each in turn as the first founder. Then a
// node of each build joins through a node of the other.
func TestMixedCluster(t *testing.T) {
	t.Parallel()
	old := firstrelease.Last.Program(t)
	for name, programs := range map[string][2]string{
		"release first": {old, harness.Binary},
		"build first":   {harness.Binary, old},
	} {
		for _, selfHeal := range []string{"--self-heal=no", "--self-heal=yes"} {
			t.Run(name+selfHeal, func(t *testing.T) { testMixedCluster(t, programs, selfHeal) })
		}
	}
}

func testMixedCluster(t *testing.T, programs [2]string, flag string) {
	c := harness.Nodes{harness.NewNode(t, 1, flag), harness.NewNode(t, 2, flag)}
	for i, p := range c {
		p.Program = programs[i]
	}
	c.Found(t)
	c.AwaitVersion(t, harness.ReleasedVersion)
	c[0].MustWrite("SET", "key", "value")
	voters := []int{1, 2}
	for i, program := range programs {
		p := harness.NewMember(t, len(c)+1, c[1-i].Addr)
		p.Program = program
		p.Args = append(p.Args, flag)
		p.Start()
		voters = append(voters, p.ID)
		p.AwaitVoters(voters...)
		c = append(c, p)
	}
	for _, p := range c {
		p.AwaitValue("key", "value")
		p.MustDo("RAFT", "VERIFY")
	}
	c.AwaitAgreement(t)
}
