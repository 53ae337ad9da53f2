//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/raftnode/raftlog"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

const firstAid = "docs/guides/troubleshooting.md"

// TestFirstAid provokes each symptom in the tables of the troubleshooting guide. A node that exits must suggest the
// same remedy as the guide.
func TestFirstAid(t *testing.T) {
	page, err := os.ReadFile(harness.Path(firstAid))
	if err != nil {
		t.Fatal(err)
	}
	listed := 0
	for _, section := range strings.Split(string(page), "\n## ")[1:] {
		ends := strings.HasPrefix(section, "A node has stopped")
		for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\|.*\\| (.+) \\|$").FindAllStringSubmatch(section,
			-1) {
			listed++
			check := func(t *testing.T) {
				provoke := symptoms[row[1]]
				if provoke == nil {
					t.Fatal("nothing provokes this")
				}
				switch seen := provoke(t); {
				case seen == "": // it was provoked within namespaces
				case !strings.Contains(seen, row[1]):
					t.Errorf("not seen in %s", seen)
				case ends && !namesStep(seen, row[2]):
					t.Errorf("none of %s is in %s", row[2], seen)
				}
			}
			t.Run(row[1], func(t *testing.T) {
				if !needsProcess[row[1]] {
					scenario.Run(t, check)
					return
				}
				t.Parallel()
				check(t)
			})
		}
	}
	if listed != len(symptoms) {
		t.Errorf("the page has %d symptoms, the test %d", listed, len(symptoms))
	}
}

// namesStep reports whether a message has any command, flag or step of an advice.
func namesStep(message, advice string) bool {
	advice = strings.TrimSuffix(advice, ".")
	steps := regexp.MustCompile("`(?:--[a-z-]+|redoubt [a-z]+)|[^`,:]+").FindAllString(advice, -1)
	return slices.ContainsFunc(steps, func(step string) bool {
		step = strings.TrimPrefix(strings.Trim(step, "` "), "and ")
		return len(step) > len("or") && strings.Contains(message, step)
	})
}

// needsProcess has the symptoms that a simulation cannot provoke.
var needsProcess = map[string]bool{
	"cannot assign requested address": true, // an error of the kernel
	"is not writable":                 true, // likewise
	"LOADING":                         true, // a failpoint
}

// symptoms return what the user sees.
var symptoms = map[string]func(t *testing.T) string{
	"address already in use": func(t *testing.T) string {
		ln, err := nodetest.Listen(ports.Cluster.Free(t))
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		return harness.ExitOutput(harness.NewNodeAt(t, 1, ln.Addr().String()))
	},
	"is a copy of the data directory": func(t *testing.T) string {
		c := harness.StartCluster(t)
		c.AwaitNewestVersion(t)
		return harness.ExitOutput(harness.CopyOf(t, c[1]))
	},
	"cannot assign requested address": func(t *testing.T) string {
		// An address for documentation, which no machine has.
		return harness.ExitOutput(harness.NewNodeAt(t, 1, "192.0.2.1:6379"))
	},
	"in use by another process": func(t *testing.T) string {
		p := harness.NewNode(t, 1)
		p.Start()
		return harness.ExitOutput(harness.NewNode(t, 1, "--data-dir", p.Dir))
	},
	"is not writable": func(t *testing.T) string {
		return harness.ExitOutput(harness.NewNode(t, 1, "--data-dir", "/sys/kernel"))
	},
	"unknown setting": func(t *testing.T) string {
		return harness.ExitOutput(harness.NewNode(t, 1, "--config",
			harness.WriteFile(t, t.TempDir(), "redoubt.conf", "cache-byte 64mb\n")))
	},
	"anyone who reaches the Raft port": func(t *testing.T) string {
		raft := ports.Cluster.Free(t)
		_, port, _ := strings.Cut(raft, ":")
		return harness.ExitOutput(harness.NewNode(t, 1,
			"--id", "1", "--raft-listen", "0.0.0.0:"+port, "--cluster", "1="+raft+",2="+ports.Cluster.Free(t)))
	},
	"expected a path without": func(t *testing.T) string {
		return harness.ExitOutput(harness.NewNode(t, 1, "--data-dir", "~/data"))
	},
	"belongs to node": func(t *testing.T) string {
		p := stoppedNode(t)
		p.Args = append(p.Args, "--id", "2", "--cluster", "1=127.0.0.1:1,2=127.0.0.1:2")
		return harness.ExitOutput(p)
	},
	"written by a newer version": func(t *testing.T) string {
		p := stoppedNode(t)
		const body = `{"format":99}` + "\n"
		harness.WriteFile(t, p.Dir, "NODE", body+harness.CRCLine(strings.TrimSpace(body)))
		return harness.ExitOutput(p)
	},
	"is damaged": func(t *testing.T) string {
		p := stoppedNode(t)
		harness.WriteFile(t, p.Dir, "STATE", "state-1\nno checksum\n")
		return harness.ExitOutput(p)
	},
	"apply entry": func(t *testing.T) string {
		p := stoppedNode(t)
		p.EditLog(t, func(log *raftlog.Log) error {
			last, err := log.LastIndex()
			if err != nil {
				return err
			}
			return harness.AppendInvalidEntry(log, last)
		})
		return harness.ExitOutput(p)
	},
	"was removed from the cluster": func(t *testing.T) string {
		c := harness.StartCluster(t)
		nodetest.Eventually(t, "RAFT REMOVE", func() bool {
			_, err := c[0].Do("RAFT", "REMOVE", "3")
			return err == nil
		})
		c[2].AwaitExit(nodetest.Patience)
		return c[2].LastOutput()
	},
	"nothing was bootstrapped": func(t *testing.T) string {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "k", "v")
		return c[2].FoundAnother()
	},
	"RAFT REPLACE": func(t *testing.T) string {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "k", "v")
		nodetest.Eventually(t, "the node is known", func() bool { return c[2].MustDo("GET", "k") == "v" })
		c[2].DropVolume()
		return harness.ExitOutput(c[2])
	},

	"LOADING Redoubt waits to start": func(t *testing.T) string {
		p := harness.NewFounders(t, "--self-heal")[0]
		p.Launch()
		p.WaitsUntouched("has to answer")
		_, err := p.Do("GET", "k")
		return fmt.Sprint(err)
	},
	"CLUSTERDOWN": func(t *testing.T) string { return harness.Refusal(loneMember(t), "SET", "k", "v") },
	"CLUSTERDOWN The cluster is halted": func(t *testing.T) string {
		r := rollBack(t, 3, 2, nil)
		r.fork()
		r.awaitHalt(r.all...)
		return harness.Refusal(&harness.Node{Process: r.all[0]}, "GET", "k")
	},
	"LOADING": func(t *testing.T) string {
		tier.Long(t) // the build with failpoints takes minutes
		p := harness.NewNode(t, 1, "--request-timeout", "1s")
		p.Program = nodetest.Build(t.TempDir(), "failpoints")
		p.Env = []string{"REDOUBT_FAILPOINTS=open-before=delay 10m"}
		p.Launch()
		text := ""
		nodetest.Eventually(t, "the node answers", func() bool {
			text = harness.Refusal(p, "GET", "k")
			return !strings.Contains(text, "connection refused")
		})
		return text
	},
	"DENIED": func(t *testing.T) string {
		dial := nodetest.DialTCP
		switch {
		case nodetest.Simulated():
			dial = scenario.Network().NewHost(partition.Host(partition.Clients)).NewStack().Dial
		case harness.InNamespaces(t):
			partition.New(t, 1)
		default:
			return ""
		}
		p := harness.NewNodeOnHost(t, 1, 1)
		p.Launch()
		var refusal error
		nodetest.Eventually(t, "the node answers", func() bool {
			conn, err := dial(t.Context(), p.Addr, nodetest.Patience)
			if err != nil {
				return false
			}
			defer conn.Close()
			_, refusal = nodetest.NewConn(conn).Do("PING")
			return true
		})
		return fmt.Sprint(refusal)
	},
	"NOAUTH": func(t *testing.T) string {
		return harness.Refusal(harness.StartNode(t, "--requirepass", "secret"), "GET", "k")
	},
	"WRONGPASS": func(t *testing.T) string {
		return harness.Refusal(harness.StartNode(t, "--requirepass", "secret"), "AUTH", "other")
	},
	"OOM": func(t *testing.T) string {
		p := harness.StartNode(t, "--maxmemory", "1kb")
		nodetest.Eventually(t, "the memory is full", func() bool {
			return harness.Refusal(p, "APPEND", "k", strings.Repeat("v", 500)) != ""
		})
		return harness.Refusal(p, "APPEND", "k", "v")
	},
	"MISCONF": func(t *testing.T) string {
		p := harness.StartNode(t, "--min-free-disk", "1000000gb")
		nodetest.Eventually(t, "the disk is short of space", func() bool {
			return harness.Refusal(p, "SET", "k", "v") != ""
		})
		return harness.Refusal(p, "SET", "k", "v")
	},
	"max number of clients reached": func(t *testing.T) string {
		p := harness.StartNode(t)
		only, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer only.Close()
		if _, err := only.DoInTime("CONFIG", "SET", "maxclients", "1"); err != nil {
			t.Fatal(err)
		}
		return harness.Refusal(p, "PING")
	},
	"CORRUPT": func(t *testing.T) string {
		p := harness.NewNode(t, 1)
		p.Start()
		p.MustDo("SET", "key", "truth")
		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		harness.CorruptValue(t, p, "truth", "false")
		p.Start()
		nodetest.Eventually(t, "the node notices it", func() bool { return refusesAll(p) })
		return harness.Refusal(p, "GET", "key")
	},

	"peer not reached": func(t *testing.T) string { return harness.AwaitLine(loneMember(t), "peer not reached") },
	"the clock of this node is wrong": func(t *testing.T) string {
		c := harness.NewFounders(t)
		if nodetest.Simulated() {
			c[2].Machine().SkewClock(240 * time.Hour)
		} else {
			c[2].Program = nodetest.Build(t.TempDir(), "failpoints")
			c[2].Env = []string{"REDOUBT_FAILPOINTS=wall-clock=shift 240h"}
		}
		for _, p := range c {
			p.Launch()
		}
		return harness.AwaitLine(c[2], "the clock of this node is wrong")
	},
	"free disk space of this node": func(t *testing.T) string {
		return harness.AwaitLine(harness.StartNode(t, "--min-free-disk", "1000000gb"), "free disk space of this node")
	},
}

// stoppedNode returns a node that has data and was killed.
func stoppedNode(t *testing.T) *harness.Node {
	t.Helper()
	p := harness.StartNode(t)
	p.MustDo("SET", "k", "v")
	p.Kill()
	return p
}

// loneMember returns one node of three, without the others.
func loneMember(t *testing.T) *harness.Node {
	t.Helper()
	p := harness.NewNode(t, 1, "--request-timeout", "1s")
	p.Found(ports.Cluster.Free(t), ports.Cluster.Free(t), ports.Cluster.Free(t), ports.Cluster.Free(t))
	p.Start()
	return p
}
