//go:build linux

package kube

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"time"

	core "k8s.io/api/core/v1"
)

// prober verifies no certificate, like the kubelet.
var prober = &http.Client{
	Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
}

func (p *pod) passes(ctx context.Context, probe *core.Probe) bool {
	if probe == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, seconds(cmp.Or(probe.TimeoutSeconds, 1)))
	defer cancel()
	action := probe.HTTPGet
	url := fmt.Sprintf("%s://%s:%d%s",
		cmp.Or(action.Scheme, core.URISchemeHTTP), p.sandbox.addr, p.port(action.Port), action.Path)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	reply, err := prober.Do(request)
	if err != nil {
		return false
	}
	defer reply.Body.Close()
	return reply.StatusCode < http.StatusBadRequest
}

func periodAndThreshold(probe *core.Probe) (time.Duration, int) {
	settings := valueOr(probe, core.Probe{})
	return seconds(cmp.Or(settings.PeriodSeconds, 10)), int(cmp.Or(settings.FailureThreshold, 3))
}

// probeStartup reports whether the process passes its startup probe in time.
func (p *pod) probeStartup(ctx context.Context) bool {
	probe := p.container().StartupProbe
	period, threshold := periodAndThreshold(probe)
	ctx, cancel := context.WithTimeout(ctx, time.Duration(threshold)*period)
	defer cancel()
	for !p.passes(ctx, probe) {
		if !sleep(ctx, p.cluster.delay(period)) {
			return false
		}
	}
	return true
}

// probeLiveness returns when the process has failed too often in a row, or ctx ends.
func (p *pod) probeLiveness(ctx context.Context) {
	probe := p.container().LivenessProbe
	period, threshold := periodAndThreshold(probe)
	for failures := 0; failures < threshold && sleep(ctx, period); {
		failures++
		if p.passes(ctx, probe) {
			failures = 0
		}
	}
}

func (p *pod) probeReadiness(ctx context.Context) {
	defer p.setReady(false)
	probe := p.container().ReadinessProbe
	period, threshold := periodAndThreshold(probe)
	for passed := time.Now(); ctx.Err() == nil; sleep(ctx, p.cluster.delay(period)) {
		if p.passes(ctx, probe) {
			passed = time.Now()
			p.setReady(true)
		} else if time.Since(passed) >= time.Duration(threshold)*period {
			p.setReady(false)
		}
	}
}

func (p *pod) setReady(ready bool) {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	switch wasReady := !p.readySince.IsZero(); {
	case ready && !wasReady:
		p.readySince = time.Now()
		p.cluster.Logf("%s is ready", p.name)
	case wasReady && !ready:
		p.readySince = time.Time{}
		p.cluster.Logf("%s is not ready", p.name)
	}
}
