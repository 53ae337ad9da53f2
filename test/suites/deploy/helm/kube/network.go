//go:build linux

package kube

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// gateway is the address of the test process, which routes between the pods and answers their DNS queries.
const gateway = "10.0.0.1"

// A sandbox finds the network of the test through the main thread, so no sandbox may take that thread.
func init() { runtime.LockOSThread() }

// createNetwork routes all addresses that no pod has to a bridge without ports, which drops the packets silently.
func createNetwork() error {
	return errors.Join(
		ip("link set lo up", "addr add "+gateway+"/32 dev lo",
			"link add void type bridge", "link set void arp off up", "route add 10.0.0.0/8 dev void src "+gateway),
		os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
}

func ip(commands ...string) error {
	return runScript(strings.Join(commands, "\n"), "ip", "-batch", "-")
}

func runScript(script, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(script + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s\n%s", program, err, out, script)
	}
	return nil
}

// sandbox is a thread with the network, the mounts and the host name of a pod. The processes that it starts inherit
// them.
type sandbox struct {
	addr   netip.Addr
	link   string
	calls  chan func()
	closed chan struct{}
}

// newSandbox creates the sandbox of the nth pod of a cluster.
func newSandbox(n int, hostname string) (*sandbox, error) {
	s := &sandbox{
		addr:   netip.AddrFrom4([4]byte{10, 244, byte(n >> 8), byte(n)}),
		link:   fmt.Sprint("pod", n),
		calls:  make(chan func()),
		closed: make(chan struct{}),
	}
	go s.serve()
	err := s.do(func() error {
		if err := syscall.Unshare(syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS); err != nil {
			return err
		}
		return errors.Join(
			syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""),
			syscall.Sethostname([]byte(hostname)),
			ip("link set lo up", fmt.Sprintf("link add eth0 type veth peer name %s netns %d", s.link, os.Getpid()),
				fmt.Sprintf("addr add %s/32 dev eth0", s.addr), "link set eth0 up",
				"route add 10.0.0.0/8 via "+gateway+" dev eth0 onlink"))
	})
	if err != nil {
		return nil, err
	}
	return s, ip("link set "+s.link+" up", fmt.Sprintf("route add %s dev %s src %s", s.addr, s.link, gateway))
}

func (s *sandbox) serve() {
	runtime.LockOSThread() // never unlocked, so that the thread and its namespaces end with the goroutine
	for {
		select {
		case call := <-s.calls:
			call()
		case <-s.closed:
			return
		}
	}
}

// do calls f on the thread of the sandbox.
func (s *sandbox) do(f func() error) error {
	result := make(chan error)
	select {
	case s.calls <- func() { result <- f() }:
		return <-result
	case <-s.closed:
		return errors.New("the pod is gone")
	}
}

func (s *sandbox) close() error {
	defer close(s.closed)
	return ip("link delete " + s.link)
}
