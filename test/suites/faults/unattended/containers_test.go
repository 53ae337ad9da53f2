//go:build e2e

package unattended_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/test/nodetest"
)

const password = "unattended"

// cluster is three containers on a network of their own, with the settings of docker-compose.yml.
type cluster struct {
	t      *testing.T
	name   string // of the image and the network
	dir    string // has the volumes and the logs
	lastIP netip.Addr
	nodes  []*node
	id     string // the cluster id, once it is known
}

// node is a member of the cluster, whichever container runs it at present.
type node struct {
	cluster   *cluster
	id        int
	name      string // in the network
	container string
	volume    string
	ip        atomic.Pointer[netip.Addr]
	restarts  string // by Docker, as far as they are reported
}

func newCluster(t *testing.T) *cluster {
	nodetest.Tool(t, "docker")
	dir, err := os.MkdirTemp(*parent, "redoubt-unattended-")
	c := &cluster{t: t, name: filepath.Base(dir), dir: dir}
	c.must(err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the volumes and the logs remain in %s", dir)
			return
		}
		c.must(os.RemoveAll(dir))
	})
	c.must(os.Mkdir(filepath.Join(dir, "archive"), 0o700))
	c.buildImage()
	c.createNetwork()
	for id := 1; id <= 3; id++ {
		name := fmt.Sprint("node", id)
		n := &node{cluster: c, id: id, name: name, container: c.name + "-" + name, volume: filepath.Join(dir, name)}
		c.nodes = append(c.nodes, n)
		n.takeNewAddress()
		t.Cleanup(func() {
			output := n.remove()
			if t.Failed() {
				t.Logf("%s printed:\n%s", name, nodetest.Tail(output, 3000))
			}
		})
		n.create()
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) docker(args ...string) string {
	c.t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("docker %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// buildImage makes an image that has nothing but the program, and so needs no registry.
func (c *cluster) buildImage() {
	program, err := os.ReadFile(nodetest.Build(c.t.TempDir(), ""))
	c.must(err)
	dir := c.t.TempDir()
	c.must(os.WriteFile(filepath.Join(dir, "redoubt"), program, 0o755))
	c.must(os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY redoubt /\n"), 0o644))
	c.docker("build", "--no-cache", "--tag", c.name, dir)
	c.t.Cleanup(func() { c.docker("image", "rm", c.name) })
}

// createNetwork creates the network twice: Docker finds a free subnet only if none is named, and lets containers choose
// their addresses only if one is.
func (c *cluster) createNetwork() {
	c.docker("network", "create", c.name)
	subnet := c.docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", c.name)
	c.docker("network", "rm", c.name)
	c.docker("network", "create", "--internal", "--subnet", subnet, c.name)
	c.t.Cleanup(func() { c.docker("network", "rm", c.name) })
	c.lastIP = netip.MustParsePrefix(subnet).Addr().Next() // the gateway
}

// checkNoExits reports nodes that Docker had to start again, for example because they ran out of memory.
func (c *cluster) checkNoExits() {
	for _, n := range c.nodes {
		restarts := c.docker("inspect", "--format", "{{.RestartCount}}", n.container)
		if restarts != "0" && restarts != n.restarts {
			c.t.Errorf("%s has exited by itself %s times", n.name, restarts)
		}
		n.restarts = restarts
	}
}

func (n *node) takeNewAddress() {
	ip := n.cluster.lastIP.Next()
	n.cluster.lastIP = ip
	n.ip.Store(&ip)
}

// create starts a new container, always with the same arguments. As with Compose, the address that the node advertises
// to clients is of no use to the other nodes.
func (n *node) create() {
	c := n.cluster
	c.must(os.MkdirAll(n.volume, 0o700))
	c.docker("run", "--detach", "--pull=never", "--name", n.container, "--restart=unless-stopped", "--memory=512m",
		"--memory-swap=512m",
		"--network", c.name, "--network-alias", n.name, "--ip", n.ip.Load().String(), "--user", fmt.Sprint(os.Getuid()),
		"--volume", n.volume+":/data", "--volume", filepath.Join(c.dir, "archive")+":/archive",
		"--env", "REDOUBT_CLUSTER_SECRET=the secret of "+c.name, c.name,
		"/redoubt", "--self-heal", "--installation", c.name, "--data-dir=/data", "--archive=/archive",
		"--requirepass", password,
		"--id", fmt.Sprint(n.id), "--cluster=1=node1:16379,2=node2:16379,3=node3:16379",
		"--listen=0.0.0.0:6379", "--advertise", fmt.Sprint("127.0.0.1:", 6378+n.id),
		"--raft-listen=0.0.0.0:16379", "--raft-advertise", n.name+":16379")
}

func (n *node) kill() { n.cluster.docker("kill", n.container) }

func (n *node) start() { n.cluster.docker("start", n.container) }

// remove kills and deletes the container. It returns the output of the container, and appends it to the log of the
// node.
func (n *node) remove() string {
	c := n.cluster
	output := c.docker("logs", n.container)
	c.docker("rm", "--force", n.container)
	log, err := os.OpenFile(n.volume+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	c.must(err)
	defer log.Close()
	_, err = fmt.Fprintln(log, output)
	c.must(err)
	return output
}
