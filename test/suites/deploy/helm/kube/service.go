//go:build linux

package kube

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
)

// proxy translates the addresses of Services in the kernel, as kube-proxy does.
type proxy struct {
	services []string // in the order of their addresses
	rules    string
}

func (x *proxy) addr(service string) netip.Addr {
	if !slices.Contains(x.services, service) {
		x.services = append(x.services, service)
	}
	return netip.AddrFrom4([4]byte{10, 96, 0, byte(1 + slices.Index(x.services, service))})
}

// natTable leads the connections that no rule takes to a closed port of the gateway, which refuses them.
const natTable = `table ip proxy
flush table ip proxy
table ip proxy {
	chain services {
		%s
		ip daddr 10.96.0.0/24 meta l4proto tcp dnat to ` + gateway + `:1
	}
	chain pods { type nat hook prerouting priority -100; jump services; }
	chain clients { type nat hook output priority -100; jump services; }
}`

func (c *Cluster) reconcileServices() error {
	var lines []string
	for _, service := range list[*core.Service](c) {
		if service.Spec.ClusterIP == core.ClusterIPNone {
			continue
		}
		for _, port := range service.Spec.Ports {
			pods := slices.DeleteFunc(c.endpoints(service), func(p *pod) bool { return p.port(port.TargetPort) == 0 })
			for i, p := range pods {
				lines = append(lines, fmt.Sprintf("ip daddr %s tcp dport %d numgen random mod %d 0 dnat to %s:%d",
					c.proxy.addr(service.Name), port.Port, len(pods)-i, p.sandbox.addr, p.port(port.TargetPort)))
			}
		}
	}
	rules := fmt.Sprintf(natTable, strings.Join(lines, "\n"))
	if rules == c.proxy.rules {
		return nil
	}
	c.proxy.rules = rules
	return runScript(rules, "nft", "-f", "-")
}

func (c *Cluster) endpoints(service *core.Service) []*pod {
	return slices.DeleteFunc(c.selected(service.Spec.Selector), func(p *pod) bool {
		return p.sandbox == nil || !p.ready() && !service.Spec.PublishNotReadyAddresses
	})
}

// ServiceAddr returns the address at which the test reaches a Service.
func (c *Cluster) ServiceAddr(name string) netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.proxy.addr(name)
}
