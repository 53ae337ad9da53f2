//go:build e2e

package soak_test

import (
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/suites/faults/chaos/workload"
)

const (
	// machines is one more than there are members, so that a new one can take the place of another.
	machines      = 4
	diskBytes     = 512 << 20
	reserveBytes  = 128 << 20
	cacheBytes    = 16 << 20
	cacheMultiple = 4 // the size of the data
	// certificateLife is short, so that a renewed certificate that is not used soon cuts its node off.
	certificateLife = 2 * time.Minute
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
	t      *testing.T
	rnd    *rand.Rand // of the faults
	net    *partition.Network
	names  *nodetest.NameServer
	spared *machine // the member whose process no fault ends, or nil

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
	c.awaitService()
	return c
}

func newMachine(t *testing.T, number int, ca *certs.CA) *machine {
	t.Helper()
	pair := ca.Issue(fmt.Sprint("node", number), time.Now().Add(certificateLife))
	dir := filepath.Join(outDir, fmt.Sprint("machine", number))
	p := nodetest.NewProcessIn(t, dir, nodetest.BuildOnce(t), number, partition.Host(number)+":7000",
		"--protected-mode", "no", "--min-free-disk", fmt.Sprint(reserveBytes),
		"--snapshot-log-bytes", "4mb", "--cache-bytes", fmt.Sprint(cacheBytes),
		"--peer-tls", "require", "--peer-tls-cert-file", pair.Cert, "--peer-tls-key-file", pair.Key,
		"--peer-tls-ca-cert-file", ca.File)
	p.Prefix = partition.Command(number)
	m := &machine{Service: nodetest.NewService(t, p), number: number, pair: pair, args: slices.Clone(p.Args)}
	must(t, os.Mkdir(m.Dir, 0o755))
	m.mountDisk()
	t.Cleanup(m.unmountDisk)
	return m
}

func (m *machine) mountDisk() {
	run(m.T, "mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", diskBytes), "tmpfs", m.Dir)
}

// unmountDisk takes the disk away with all data, even if a node still uses it.
func (m *machine) unmountDisk() { run(m.T, "umount", "--lazy", m.Dir) }

func (m *machine) freeBytes() int {
	var stat syscall.Statfs_t
	must(m.T, syscall.Statfs(m.Dir, &stat))
	return int(stat.Bavail) * int(stat.Bsize)
}

// useNameServer lets all nodes ask a name server of the test.
func (c *cluster) useNameServer() {
	c.t.Helper()
	c.names = nodetest.NewNameServer(c.t, partition.Host(partition.Clients)+":53")
	config := filepath.Join(c.t.TempDir(), "resolv.conf")
	must(c.t, os.WriteFile(config, []byte("nameserver "+partition.Host(partition.Clients)+"\n"), 0o644))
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

func run(t *testing.T, words ...string) {
	t.Helper()
	out, err := exec.Command(words[0], words[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(words, " "), err, out)
	}
}

// nodes returns the members for the clients.
func (c *cluster) nodes() (nodes []workload.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		nodes = append(nodes, workload.Node{Addr: m.Addr, Shard: 1})
	}
	return nodes
}

// any returns a member.
func (c *cluster) any() *machine { return c.members[c.rnd.Intn(len(c.members))] }

// victims returns the members whose processes a fault may end, in a random order.
func (c *cluster) victims() []*machine {
	victims := slices.DeleteFunc(slices.Clone(c.members), func(m *machine) bool { return m == c.spared })
	c.rnd.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	return victims
}

func (c *cluster) leader() *machine { return nodetest.Leader(c.t, c.members, nil) }

// awaitService waits until all members take writes.
func (c *cluster) awaitService() {
	c.t.Helper()
	for _, m := range c.members {
		nodetest.Eventually(c.t, fmt.Sprintf("machine %d takes writes", m.number), func() bool {
			return m.write() == nil
		})
	}
}

func (m *machine) write() error {
	_, err := m.Do("SET", "written", m.name())
	return err
}
