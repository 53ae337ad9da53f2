package rollout

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// condition is a pod's state as observed without logging in.
type condition int

const (
	absent condition = iota // it has no address, or refuses connections
	silent                  // its address is stale, or a network policy hides the pod
	unready
	ready
)

// probe runs the readiness probe of a pod.
func (r *Rollout) probe(ctx context.Context, shard, ordinal int) condition {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	ips, err := r.Network.LookupHost(ctx, r.Host(shard, ordinal))
	if err != nil {
		return absent
	}
	target := net.JoinHostPort(ips[0], httpPort) + "/readyz?exclude=space&exclude=shard"
	status, err := r.httpStatus(ctx, "http://"+target)
	if err != nil || status == http.StatusBadRequest {
		status, err = r.httpStatus(ctx, "https://"+target)
	}
	switch {
	case status == http.StatusOK:
		return ready
	case err == nil:
		return unready
	case ctx.Err() != nil:
		return silent
	}
	return absent
}

// httpStatus accepts any certificate, as the probes of Kubernetes do. It sends no credentials.
func (r *Rollout) httpStatus(ctx context.Context, url string) (int, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	client := http.Client{Transport: &http.Transport{
		DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			return r.Network.Dial(ctx, addr, 0) // the transport's own context outlives the request
		},
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	}}
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return response.StatusCode, nil
}

// probedSurplus is how many ordinals beyond the layout are probed, since the first surplus pods may be down.
const probedSurplus = 4

// guess describes a shard without a login. The pods up to the last one that may be serving count as its voters.
func (r *Rollout) guess(ctx context.Context, shard int) *group {
	conditions := make([]condition, r.Replicas+probedSurplus)
	var probes sync.WaitGroup
	for i := range conditions {
		probes.Go(func() { conditions[i] = r.probe(ctx, shard, i) })
	}
	probes.Wait()
	g := &group{Layout: r.Layout, number: shard}
	var pods []member
	for i, c := range conditions {
		pods = append(pods, member{name: r.pod(shard, i), ordinal: i, votes: true, active: c == ready})
		if c == ready || c == silent {
			g.members = pods
		}
	}
	return g
}

// surplusSets returns the StatefulSets beyond the layout whose pods may be serving.
func (r *Rollout) surplusSets(ctx context.Context) (sets []string) {
	for shard := r.Shards + 1; len(r.guess(ctx, shard).members) > 0; shard++ {
		sets = append(sets, r.Set(shard))
	}
	return sets
}
