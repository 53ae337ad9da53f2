//go:build linux

package kube

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	core "k8s.io/api/core/v1"
)

const dnsTTL = 30 * time.Second

// dnsEntry is a cached answer. Without addresses it means "no such host".
type dnsEntry struct {
	addrs   []netip.Addr
	expires time.Time
}

func (c *Cluster) domain() string { return c.config.Namespace + ".svc.cluster.local" }

func (c *Cluster) resolvConf() string {
	return "nameserver " + gateway + "\nsearch " + c.domain() + " svc.cluster.local cluster.local\noptions ndots:5\n"
}

// records returns the present addresses of all names.
func (c *Cluster) records() map[string][]netip.Addr {
	records := map[string][]netip.Addr{}
	for _, service := range list[*core.Service](c) {
		name := service.Name + "." + c.domain() + "."
		if service.Spec.ClusterIP != core.ClusterIPNone {
			records[name] = []netip.Addr{c.proxy.addr(service.Name)}
			continue
		}
		for _, p := range c.endpoints(service) {
			records[name] = append(records[name], p.sandbox.addr)
			if p.owner != nil && p.owner.Spec.ServiceName == service.Name {
				records[p.name+"."+name] = []netip.Addr{p.sandbox.addr}
			}
		}
	}
	return records
}

// Resolve returns the addresses that a pod would get for a fully qualified name.
func (c *Cluster) Resolve(name string) []netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.dnsCache[name].expires) {
		c.dnsCache[name] = dnsEntry{c.records()[name], time.Now().Add(c.delay(dnsTTL))}
	}
	return c.dnsCache[name].addrs
}

// FreezeDNS caches the present addresses until thaw is called, so that a test of stale names does not depend on timing.
func (c *Cluster) FreezeDNS() (thaw func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, addrs := range c.records() {
		c.dnsCache[name] = dnsEntry{addrs, time.Now().Add(24 * time.Hour)}
	}
	return func() { c.locked(func() { clear(c.dnsCache) }) }
}

func (c *Cluster) startDNS() error {
	conn, err := net.ListenPacket("udp", gateway+":53")
	if err != nil {
		return err
	}
	context.AfterFunc(c.t.Context(), func() { conn.Close() })
	c.workers.Go(func() {
		query := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			reply, err := c.answer(query[:n])
			c.report(err)
			_, _ = conn.WriteTo(reply, from) // the pod may be gone
		}
	})
	return nil
}

func (c *Cluster) answer(query []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil {
		return nil, err
	}
	m.Response = true
	m.Authoritative = true
	m.RecursionAvailable = true
	question := m.Questions[0]
	addrs := c.Resolve(question.Name.String())
	if len(addrs) == 0 {
		m.RCode = dnsmessage.RCodeNameError
	}
	if question.Type == dnsmessage.TypeA {
		header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
		for _, i := range rand.Perm(len(addrs)) {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: header,
				Body:   &dnsmessage.AResource{A: addrs[i].As4()},
			})
		}
	}
	return m.Pack()
}
