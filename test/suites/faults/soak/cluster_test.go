//go:build e2e

package soak_test

import (
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

const (
	// machines is one more than there are members, so that a new one can take the place of another.
	machines              = 4
	diskSize, diskReserve = "1200m", "200mb"
	// certificateLife is short, so that a renewed certificate that is not used soon cuts its node off.
	certificateLife = 2 * time.Minute
	httpPort        = ":9000"
	removedCode     = 3 // a node that was removed exits with this
)

// machine has a disk, an address and a name of its own, and a certificate for the other nodes.
type machine struct {
	*nodetest.Service
	number int
	pair   certs.Pair
	args   []string // without those that say which cluster it belongs to
}

func (m *machine) name() string { return fmt.Sprintf("node%d.test", m.number) }

// cluster is three members and a machine without a node.
type cluster struct {
	t     *testing.T
	rnd   *rand.Rand // of the faults
	net   *partition.Network
	names *nodetest.NameServer

	mu      sync.Mutex
	members []*machine
	spare   *machine
}

func newCluster(t *testing.T, rnd *rand.Rand) *cluster {
	t.Helper()
	c := &cluster{t: t, rnd: rnd, net: partition.New(t, machines)}
	run(t, "mount", "-t", "proc", "proc", "/proc") // with the numbers that processes have in this namespace
	c.useNameServer()
	ca := certs.NewCA(t, "nodes")
	var peers []string
	for number := 1; number <= machines; number++ {
		m := newMachine(t, number, ca)
		c.names.Set(m.name(), partition.Host(number))
		c.members = append(c.members, m)
		peers = append(peers, m.name()+":8000")
	}
	c.spare, c.members = c.members[machines-1], c.members[:machines-1]
	go renewCertificates(t, ca, append(slices.Clone(c.members), c.spare))
	for _, m := range c.members {
		m.Found(partition.Host(m.number)+":8000", peers[:machines-1]...)
		m.Launch()
	}
	for _, m := range c.members {
		m.AwaitAnswer()
	}
	c.awaitService(nil)
	return c
}

func newMachine(t *testing.T, number int, ca *certs.CA) *machine {
	t.Helper()
	pair := ca.Issue(fmt.Sprint("node", number), time.Now().Add(certificateLife))
	p := nodetest.NewProcess(t, nodetest.BuildOnce(t), number, partition.Host(number)+":7000",
		"--http-listen", partition.Host(number)+httpPort, "--protected-mode", "no", "--min-free-disk", diskReserve,
		"--snapshot-log-bytes", "4mb", "--cache-bytes", "16mb",
		"--peer-tls", "require", "--peer-tls-cert-file", pair.Cert, "--peer-tls-key-file", pair.Key,
		"--peer-tls-ca-cert-file", ca.File)
	p.Prefix = partition.Command(number)
	m := &machine{Service: nodetest.NewService(t, p), number: number, pair: pair, args: slices.Clone(p.Args)}
	if err := os.Mkdir(m.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	m.mountDisk()
	t.Cleanup(m.unmountDisk)
	return m
}

func (m *machine) mountDisk() {
	run(m.T, "mount", "-t", "tmpfs", "-o", "size="+diskSize, "tmpfs", m.Dir)
}

// unmountDisk takes the disk away with all data, even if a node still uses it.
func (m *machine) unmountDisk() { run(m.T, "umount", "--lazy", m.Dir) }

// useNameServer lets all nodes ask a name server of the test.
func (c *cluster) useNameServer() {
	c.t.Helper()
	c.names = nodetest.NewNameServer(c.t, partition.Host(partition.Clients)+":53")
	config := filepath.Join(c.t.TempDir(), "resolv.conf")
	if err := os.WriteFile(config, []byte("nameserver "+partition.Host(partition.Clients)+"\n"), 0o644); err != nil {
		c.t.Fatal(err)
	}
	const used = "/etc/resolv.conf"
	if _, err := os.Stat(used); err != nil { // a link into /run, which is empty here
		target, _ := filepath.EvalSymlinks(filepath.Dir(used))
		link, _ := os.Readlink(used)
		target = filepath.Join(target, link)
		if !strings.HasPrefix(target, "/run/") || os.MkdirAll(filepath.Dir(target), 0o755) != nil ||
			os.WriteFile(target, nil, 0o644) != nil {
			c.t.Fatalf("%s can't be replaced: %v", used, err)
		}
	}
	run(c.t, "mount", "--bind", config, used)
}

// renewCertificates replaces the certificates of all machines long before they end.
func renewCertificates(t *testing.T, ca *certs.CA, all []*machine) {
	for ; t.Context().Err() == nil; time.Sleep(certificateLife / 6) {
		for _, m := range all {
			ca.Renew(m.pair, m.name(), time.Now().Add(certificateLife))
		}
	}
}

func run(t *testing.T, words ...string) string {
	t.Helper()
	out, err := exec.Command(words[0], words[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(words, " "), err, out)
	}
	return string(out)
}

// anyAddr returns the address of a member for clients.
func (c *cluster) anyAddr(rnd *rand.Rand) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[rnd.Intn(len(c.members))].Addr
}

// any returns a member.
func (c *cluster) any() *machine { return c.members[c.rnd.Intn(len(c.members))] }

// leader waits for a member that leads with the consent of another.
func (c *cluster) leader() *machine {
	c.t.Helper()
	var leader *machine
	nodetest.Eventually(c.t, "a leader", func() bool {
		votes := make(map[string]int)
		for _, m := range c.members {
			votes[m.RaftField("leader")]++
		}
		for _, m := range c.members {
			if id := m.RaftField("id"); id != "" && votes[id] > len(c.members)/2 {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// awaitService waits until all members take writes and all loads go on.
func (c *cluster) awaitService(all []load) {
	c.t.Helper()
	for _, m := range c.members {
		nodetest.Eventually(c.t, fmt.Sprintf("machine %d takes writes", m.number), func() bool {
			_, err := m.Do("SET", "written", strconv.Itoa(m.number))
			return err == nil
		})
	}
	for _, l := range all {
		n := l.counts()
		goal := n.done.Load() + 50
		nodetest.Eventually(c.t, n.name+" go on", func() bool { return n.done.Load() >= goal })
	}
}
