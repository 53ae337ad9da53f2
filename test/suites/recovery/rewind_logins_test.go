//go:build e2e

package recovery_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/internal/redis/acl"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// doAs logs in and sends a command.
func doAs(p *nodetest.Process, user, password string, args ...string) (any, error) {
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if _, err := c.Do("AUTH", user, password); err != nil {
		return nil, err
	}
	return c.DoInTime(args...)
}

func mustDoAs(t *testing.T, p *nodetest.Process, password string, args ...string) {
	t.Helper()
	nodetest.Eventually(t, "the node executes "+args[0], func() bool {
		_, err := doAs(p, "default", password, args...)
		return err == nil
	})
}

// wantLogins waits until the valid logins read the key "early" at each node. The revoked ones must fail all along. A
// login is a name and a password.
func wantLogins(t *testing.T, nodes []*nodetest.Process, valid []string, revoked ...string) {
	t.Helper()
	reads := func(p *nodetest.Process, login string) bool {
		user, password, _ := strings.Cut(login, " ")
		reply, _ := doAs(p, user, password, "GET", "early")
		return reply == "1"
	}
	for _, p := range nodes {
		for _, login := range valid {
			nodetest.Eventually(t, login+" reads the key", func() bool {
				isServing := reads(p, login)
				for _, login := range revoked {
					if reads(p, login) {
						t.Fatalf("node %d has revived the login %q", p.ID, login)
					}
				}
				return isServing
			})
		}
	}
}

func addUser(p *nodetest.Process, name, password string) {
	p.MustDo("ACL", "SETUSER", name, "on", "resetpass", ">"+password, "~*", "+@all")
}

func startWithUsers(t *testing.T, size int, flags ...string) []*nodetest.Process {
	c := nodetest.NewCluster(t, "", ports.Cluster, size, flags...)
	c.Start()
	c.AwaitCaughtUp()
	for _, name := range []string{"steady", "former", "app"} {
		addUser(c.Nodes[0], name, "old-secret")
	}
	c.Nodes[0].MustDo("SET", "early", "1")
	return c.Nodes
}

func changeUsers(p *nodetest.Process) {
	p.MustDo("ACL", "DELUSER", "former")
	addUser(p, "app", "new-secret")
	addUser(p, "intruder", "new-secret")
}

func wantChangedUsers(t *testing.T, nodes []*nodetest.Process) {
	t.Helper()
	wantLogins(t, nodes, []string{"steady old-secret", "app new-secret", "intruder new-secret"},
		"former old-secret", "app old-secret")
}

// flushArchived flushes all keys, and returns the time that the archive shows for that.
func flushArchived(t *testing.T, p *nodetest.Process, archive string) (at string) {
	harness.AwaitBaseIn(t, archive)
	time.Sleep(10 * time.Millisecond) // the flush must not share its millisecond
	p.MustDo("FLUSHALL")
	_, at = harness.AwaitFound(t, archive, "--command", "FLUSHALL")
	return at
}

func loseAll(nodes []*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
		p.DropVolume()
	}
	for _, p := range nodes {
		p.Launch()
	}
}

func mustListChanges(t *testing.T, plan string) {
	t.Helper()
	harness.MustContain(t, plan, `"former": deleted`, `"app": added or changed`, `"intruder": added or changed`)
	if strings.Contains(plan, "steady") || strings.Contains(plan, "Others may have changed") {
		t.Errorf("the plan lists too much:\n%s", plan)
	}
	mustHideSecrets(t, plan)
}

func mustHideSecrets(t *testing.T, text string) {
	t.Helper()
	for _, secret := range []string{"old-secret", "new-secret"} {
		if strings.Contains(text, secret) || strings.Contains(text, acl.HashPassword([]byte(secret)).Hex()[:16]) {
			t.Errorf("%s is revealed:\n%s", secret, text)
		}
	}
}

func TestRewindKeepsNewestLogins(t *testing.T) {
	for name, lose := range map[string]func(nodes []*nodetest.Process){
		"own directory": func([]*nodetest.Process) {},
		"other member":  func(nodes []*nodetest.Process) { loseAll(nodes[:2]) },
		"archive":       loseAll,
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				archive := filepath.Join(t.TempDir(), "archive")
				nodes := startWithUsers(t, 3, "--self-heal", "--archive", archive)
				at := flushArchived(t, nodes[0], archive)
				changeUsers(nodes[2])
				nodes[2].MustDo("ACL", "SETUSER", ">new-secret") // the name was forgotten
				nodes[2].MustDo("SET", "last", "1")
				harness.AwaitFound(t, archive, "--command", "SET", "--key", "last")
				lose(nodes)
				token := harness.Token(t, nodes[0], "Keep timeline", "--at", at)
				mustListChanges(t, harness.Plan(nodes[0], "--at", at))
				harness.Recover(token, nodes...)
				wantChangedUsers(t, nodes)
				for _, p := range nodes {
					mustHideSecrets(t, p.LastOutput())
				}

				// The changes are now only in the log of an abandoned timeline, and in the base of the new one.
				loseAll(nodes)
				harness.Recover(harness.Token(t, nodes[0], `"intruder": added`, "--at", at), nodes...)
				wantChangedUsers(t, nodes)
			})
		})
	}
}

// The only survivor is not the builder, and the changes follow the backup in no archive.
func TestBackupKeepsNewestLogins(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes := startWithUsers(t, 3, "--self-heal")
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", nodes[0].Addr, "--out", backup)
		changeUsers(nodes[2])
		loseAll(nodes[:2])
		token := harness.Token(t, nodes[0], "Keep the backup", "--from", backup)
		mustListChanges(t, harness.Plan(nodes[0], "--from", backup))
		harness.Recover(token, nodes...)
		wantChangedUsers(t, nodes)
	})
}

// The configured password was edited after the backup, and then replaced by a command.
func TestRewindRepeatsNoEditOfPassword(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := nodetest.NewCluster(t, "", ports.Cluster, 1).Nodes[0]
		p.Env = append(p.Env, "REDOUBT_REQUIREPASS=first")
		p.Start()
		mustDoAs(t, p, "first", "SET", "early", "1")
		time.Sleep(2 * time.Second) // the node records its password
		backup := backUpAs(t, p, "first")
		p.Kill()
		p.Env = append(p.Env, "REDOUBT_REQUIREPASS=second")
		p.Start()
		mustDoAs(t, p, "second", "CONFIG", "SET", "requirepass", "third")
		time.Sleep(5 * time.Second) // the node reports the epoch of its election
		login := harness.WriteFile(t, t.TempDir(), "password", "third")
		harness.Recover(harness.Token(t, p, "Keep the backup", "--from", backup, "--password-file", login), p)
		for range 3 { // an edit would follow the start
			wantLogins(t, []*nodetest.Process{p}, []string{"default third"}, "default first", "default second")
			time.Sleep(time.Second)
		}
	})
}

func backUpAs(t *testing.T, p *nodetest.Process, password string) (backup string) {
	dir := t.TempDir()
	backup = filepath.Join(dir, "backup")
	login := harness.WriteFile(t, dir, "password", password)
	harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup, "--password-file", login)
	return backup
}

// Only a backup is left, and the nodes have bootstrapped an empty cluster. At cluster version 6 the backup does not
// record the configuration.
func TestOnlyBackupTakesConfiguredLogins(t *testing.T) {
	for name, env := range map[string][]string{"recorded": nil, "unrecorded": harness.CapAt("6")} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				const app, former = "user app on >old-secret ~* +@all\n", "user former on >old-secret ~* +@all\n"
				dir := t.TempDir()
				file := harness.WriteFile(t, dir, "acl", app+former)
				c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--aclfile", file)
				for _, p := range c.Nodes {
					p.Env = append(append(p.Env, env...), "REDOUBT_REQUIREPASS=old-secret")
				}
				c.Start()
				mustDoAs(t, c.Nodes[0], "old-secret", "SET", "early", "1")
				time.Sleep(2 * time.Second) // the nodes record their logins
				backup := backUpAs(t, c.Nodes[0], "old-secret")

				harness.WriteFile(t, dir, "acl", app)
				for _, p := range c.Nodes {
					p.Env = append(p.Env, "REDOUBT_REQUIREPASS=new-secret")
				}
				loseAll(c.Nodes)
				mustDoAs(t, c.Nodes[0], "new-secret", "SET", "unrelated", "1")
				time.Sleep(5 * time.Second) // the nodes report the epoch of their election
				login := harness.WriteFile(t, dir, "password", "new-secret")
				token := harness.Token(t, c.Nodes[0], "no newer copy has the logins", "--from", backup,
					"--password-file", login)
				harness.Recover(token, c.Nodes...)
				wantLogins(t, c.Nodes, []string{"default new-secret", "app old-secret"},
					"default old-secret", "former old-secret")
			})
		})
	}
}

// The empty cluster's lack of users is no later state of the backup's.
func TestOnlyBackupKeepsItsUsers(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes := startWithUsers(t, 1)
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", nodes[0].Addr, "--out", backup)
		loseAll(nodes)
		nodes[0].AwaitAnswer()
		for range 10 { // its users get a higher version
			addUser(nodes[0], "unrelated", "new-secret")
		}
		time.Sleep(5 * time.Second) // the node reports the epoch of its election
		harness.Recover(harness.Token(t, nodes[0], "no newer copy has the logins", "--from", backup), nodes...)
		wantLogins(t, nodes, []string{"app old-secret"}, "unrelated new-secret")
	})
}

func TestRestoreStopsBeforeItsTime(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		at := flushArchived(t, startWithUsers(t, 1, "--archive", archive)[0], archive)
		harness.StartRestored(t, "--from", archive, "--at", at).AwaitValue("early", "1")
	})
}

// The first rewind goes back too far. The second returns to a state that the cluster of the first has never had.
func TestSecondRewindKeepsLoginsRevoked(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes := startWithUsers(t, 1, "--archive", t.TempDir())
		p := nodes[0]
		harness.SetArchived(t, p, "early")
		tooEarly := passMoment()
		addUser(p, "intruder", "secret")
		p.MustDo("SET", "wanted", "1")
		right := passMoment()
		p.MustDo("ACL", "DELUSER", "intruder")
		harness.SetArchived(t, p, "accident")
		rewind(t, tooEarly, p)
		harness.AwaitKeyCount(t, p, 1, "early", "wanted")
		rewind(t, right, p)
		harness.AwaitKeyCount(t, p, 2, "early", "wanted", "accident")
		if _, err := doAs(p, "intruder", "secret", "PING"); err == nil {
			t.Error("the second rewind has revived a deleted user")
		}
	})
}

// The first token is built without the members that know of a revocation, and its cluster never serves.
func TestUnfinishedRewindKeepsLoginsRevoked(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		nodes := startWithUsers(t, 3, "--self-heal", "--archive", t.TempDir())
		harness.SetArchived(t, nodes[0], "early")
		moment := passMoment()
		harness.SetArchived(t, nodes[0], "accident")
		nodes[0].Kill()
		for _, p := range nodes[1:] {
			p.Machine().SetArchiveDown(true)
		}
		mustDoAs(t, nodes[1], "", "ACL", "DELUSER", "former")
		for _, p := range nodes[1:] {
			p.Kill()
			p.Machine().SetArchiveDown(false)
		}
		token := rewind(t, moment, nodes[0])
		awaitInLog(t, nodes[0], "built a new cluster")
		harness.Recover(token, nodes[1:]...)
		for _, p := range nodes[1:] {
			awaitInLog(t, p, "holds writes that the cluster of")
		}
		rewind(t, moment, nodes...)
		wantLogins(t, nodes, []string{"steady old-secret"}, "former old-secret")
	})
}
