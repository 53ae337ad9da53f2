//go:build e2e && linux

// Package rollout tests "redoubt rollout" against local processes that use pod names and ports. The helm suite tests
// the whole chart.
package rollout

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/internal/operator/rollout"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

const password, clusterSecret = "the password", "0123456789abcdef0123456789abcdef"

var program string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "rollout")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	program = nodetest.Build(dir, "")
	os.Setenv("REDOUBT_BIN", program) // for the runs within namespaces
	m.Run()
}

type place struct{ shard, ordinal int }

func (p place) ip() string { return fmt.Sprintf("127.0.%d.%d", p.shard, p.ordinal+1) }

// release is a set of pods whose volumes are kept.
type release struct {
	*testing.T
	rollout.Layout
	env  []string
	pods map[place]*nodetest.Process
}

// inNamespaces runs a test with a network and a table of hosts of its own.
func inNamespaces(t *testing.T, compose bool, test func(r *release)) {
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	r := &release{
		T:      t,
		Layout: rollout.Layout{Name: "redoubt", Port: 6379, Compose: compose},
		pods:   map[place]*nodetest.Process{},
	}
	hosts := ""
	for i := range 10 {
		p := place{1 + i/5, i % 5}
		hosts += p.ip() + " " + r.Host(p.shard, p.ordinal) + "\n"
	}
	r.must(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	for name, content := range map[string]string{"hosts": hosts, "resolv.conf": "nameserver 127.0.0.1\n"} {
		file := filepath.Join(t.TempDir(), name)
		r.must(os.WriteFile(file, []byte(content), 0o644))
		r.must(syscall.Mount(file, "/etc/"+name, "", syscall.MS_BIND, ""))
	}
	r.must(exec.Command("ip", "link", "set", "lo", "up").Run())
	test(r)
}

func (r *release) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// start starts the pods of a layout that do not run.
func (r *release) start(replicas, shards int) {
	for i := range replicas * shards {
		at := place{1 + i/replicas, i % replicas}
		if r.pods[at] == nil {
			r.pods[at] = nodetest.NewProcess(r.T, program, 10*at.shard+at.ordinal, at.ip()+":6379")
		}
		p := r.pods[at]
		if p.Running() {
			continue
		}
		var founders, seeds []string
		for ordinal := range min(replicas, 3) {
			founders = append(founders, fmt.Sprint(ordinal+1, "=", r.RaftAddr(at.shard, ordinal)))
			seeds = append(seeds, r.Addr(at.shard, ordinal))
		}
		p.Args = []string{
			"--listen", p.Addr, "--data-dir", p.Dir, "--raft-listen", at.ip() + ":16379", "--http-listen",
			at.ip() + ":8080",
			"--raft-advertise", r.RaftAddr(at.shard, at.ordinal), "--cluster", strings.Join(founders, ","), "--join",
			strings.Join(seeds, ","),
			"--requirepass", password, "--request-timeout", "30s",
		}
		if at.shard > 1 {
			p.Args = append(p.Args, "--sharding", "--shard-of", r.Addr(1, 0))
		}
		p.Env = append([]string{"REDOUBT_SELF_HEAL=true", "REDOUBT_CLUSTER_SECRET=" + clusterSecret}, r.env...)
		p.Launch()
	}
}

func (r *release) run(command string, replicas, shards int, more ...string) (string, error) {
	args := []string{
		"rollout", command, fmt.Sprint("--replicas=", replicas), fmt.Sprint("--shards=", shards),
		fmt.Sprint("--compose=", r.Compose),
	}
	cmd := exec.Command(program, append(args, more...)...)
	cmd.Env = append(os.Environ(), "REDOUBT_PASSWORD="+password)
	out, err := cmd.CombinedOutput()
	r.Logf("%v:\n%s", cmd.Args[1:], out)
	return string(out), err
}

func (r *release) succeeds(command string, replicas, shards int, more ...string) {
	r.Helper()
	_, err := r.run(command, replicas, shards, more...)
	r.must(err)
}

// comesToFail waits until a command fails for a reason. The leader needs a moment to miss a pod.
func (r *release) comesToFail(reason, command string, replicas, shards int, more ...string) {
	r.Helper()
	nodetest.Eventually(r.T, command+" fails with: "+reason, func() bool {
		out, err := r.run(command, replicas, shards, append(more, "--patience=0s")...)
		return err != nil && strings.Contains(out, reason)
	})
}

func (r *release) install(replicas, shards int) {
	r.Helper()
	r.start(replicas, shards)
	r.succeeds("finish", replicas, shards)
	r.succeeds("check", replicas, shards)
}

func (r *release) upgrade(replicas, shards int) {
	r.Helper()
	r.succeeds("prepare", replicas, shards)
	for at, p := range r.pods {
		if p.Running() && (at.shard > shards || at.ordinal >= replicas) {
			p.Stop()
		}
	}
	r.install(replicas, shards)
}

func (r *release) login(at place) *nodetest.Conn {
	r.Helper()
	conn, err := nodetest.Dial(at.ip() + ":6379")
	r.must(err)
	_, err = conn.DoInTime("AUTH", password)
	r.must(err)
	return conn
}

func (r *release) call(at place, args ...string) string {
	r.Helper()
	conn := r.login(at)
	defer conn.Close()
	reply, err := conn.DoInTime(args...)
	r.must(err)
	return fmt.Sprint(reply)
}

// write adds keys through each pod until that pod closes the connection. An error reply fails the test. The returned
// function ends the writes, and checks that the cluster has as many keys as were acknowledged.
func (r *release) write(through ...place) (verify func()) {
	var writers sync.WaitGroup
	var acknowledged atomic.Int64
	var done atomic.Bool
	for _, at := range through {
		conn := r.login(at)
		writers.Go(func() {
			defer conn.Close()
			for i := 0; !done.Load(); i++ {
				_, err := conn.Do("SET", fmt.Sprint(at.ip(), ":", i), "v")
				if reply, ok := err.(nodetest.ReplyError); ok {
					r.Errorf("pod %v replies %s", at, reply)
				}
				if err != nil {
					return
				}
				acknowledged.Add(1)
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	stop := func() {
		done.Store(true)
		writers.Wait()
	}
	r.Cleanup(stop)
	return func() {
		stop()
		if keys := r.call(place{1, 0}, "DBSIZE"); keys != fmt.Sprint(acknowledged.Load()) || keys == "0" {
			r.Errorf("%s keys after %d acknowledged writes", keys, acknowledged.Load())
		}
	}
}
