//go:build linux

// Package kube is a stand-in for Kubernetes and Helm that runs rendered manifests unchanged, as real processes. It
// imitates these behaviours, which were observed on Kubernetes 1.34 with CoreDNS and Helm 4:
//
//  1. Each new pod has a new address. Connections to the old address time out.
//  2. DNS caches addresses, and "no such host", for 30 s. A headless name gives all pods, including the asker.
//  3. An update goes from the highest pod down, and ignores the budget. [Version] has the rules of each release.
//  4. A Service leads each new connection to any ready pod, or refuses it. Open connections stay with their pod.
//  5. A process that exits is restarted on the same volume, with growing delays.
//  6. A deleted claim is replaced by an empty one when a pod needs it.
//  7. Claims outlive a scale-down, a rollback and an uninstall. Other objects do so only if they are annotated.
//  8. A changed Secret restarts nothing. Variables change at the next start, and mounted files within 90 s.
//  9. A ReadWriteOnce volume belongs to the pod's fsGroup, but a ReadWriteMany volume does not. An image has one
//     program.
//  10. Changed volumeClaimTemplates and duplicate variables are refused. The disruption budget counts pods.
//  11. A pod needs its service account, and room in the quota. Helm conflicts with limits that kubectl has set.
//  12. A hook's object stays unless its policy deletes it. To kubectl apply, hooks are ordinary objects.
//
// The order of Argo CD's hooks is modelled, and was not observed.
//
// The stand-in has one namespace and one container in each pod, and enforces neither network policies nor resource
// limits.
package kube

import (
	"context"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// Config describes a cluster.
type Config struct {
	Namespace string
	Machines  int
	Version   Version
	Pull      func(image string) Image
	// Speed divides the delays of Kubernetes. Time limits, such as the grace period, keep their length, since the
	// programs in the pods run no faster.
	Speed int
	Log   io.Writer // receives the events and the output of all pods
}

// Image is a container image that has nothing but a static program.
type Image struct {
	Program string
	Env     []string
}

// Cluster is a running stand-in.
type Cluster struct {
	t       *testing.T
	config  Config
	dir     string
	log     *log.Logger
	workers sync.WaitGroup

	mu       sync.Mutex
	objects  map[objectKey]Object // never modified, only replaced
	pods     map[string]*pod
	created  int                          // the number of pods so far
	cordoned map[string]bool              // by machine
	held     map[string]bool              // the pods whose containers must not start
	edited   map[string]core.ResourceList // the limits that kubectl owns, by StatefulSet
	proxy    proxy
	dnsCache map[string]dnsEntry
}

// Run runs the test again with args, in namespaces that have no route out. There it calls test with a function that
// starts the cluster.
func Run(t *testing.T, args []string, test func(start func(Config) *Cluster)) {
	if os.Getuid() != 0 {
		nodetest.Missing(t, "root, to run pods as another user")
	}
	if partition.Inside(t, args...) {
		test(func(config Config) *Cluster { return start(t, config) })
	}
}

func start(t *testing.T, config Config) *Cluster {
	c := &Cluster{
		t:        t,
		config:   config,
		dir:      t.TempDir(),
		log:      log.New(config.Log, "", log.Lmicroseconds),
		objects:  map[objectKey]Object{},
		pods:     map[string]*pod{},
		cordoned: map[string]bool{},
		held:     map[string]bool{},
		edited:   map[string]core.ResourceList{},
		dnsCache: map[string]dnsEntry{},
	}
	t.Cleanup(c.workers.Wait)
	c.must(createNetwork())
	c.must(c.startDNS())
	c.workers.Go(func() {
		for sleep(t.Context(), tick) {
			c.reconcile()
		}
	})
	return c
}

// tick is the interval at which controllers and waiting commands look at the cluster.
const tick = 100 * time.Millisecond

func (c *Cluster) reconcile() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.t.Context().Err() != nil {
		return
	}
	c.reconcileStatefulSets()
	c.schedule()
	c.report(c.reconcileServices())
}

// Logf adds a line to the log of the cluster.
func (c *Cluster) Logf(format string, args ...any) { c.log.Printf("== "+format, args...) }

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// report is must for other goroutines than that of the test.
func (c *Cluster) report(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Error(err)
	}
}

func (c *Cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// await reports whether a condition, which is evaluated under the lock, becomes true before ctx ends.
func (c *Cluster) await(ctx context.Context, condition func() bool) bool {
	for {
		var ok bool
		c.locked(func() { ok = condition() })
		if ok || !sleep(ctx, tick) {
			return ok
		}
	}
}

// delay returns the length of a delay of Kubernetes at the speed of this cluster.
func (c *Cluster) delay(d time.Duration) time.Duration { return d / time.Duration(c.config.Speed) }

func (c *Cluster) delayBetween(least, most time.Duration) time.Duration {
	return c.delay(least + rand.N(most-least))
}

// ClaimDir returns the directory of a claim.
func (c *Cluster) ClaimDir(name string) string { return filepath.Join(c.dir, "claims", name) }

// sleep reports whether d has passed before ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func seconds[N int32 | int64](n N) time.Duration { return time.Duration(n) * time.Second }

func valueOr[T any](p *T, otherwise T) T {
	if p == nil {
		return otherwise
	}
	return *p
}
