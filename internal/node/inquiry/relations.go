package inquiry

import (
	"net"
	"slices"
	"strings"

	"redoubt/internal/cluster/history"
	"redoubt/raftnode"
)

// Supersedes reports whether the answering cluster has taken the place of own's. Usually its consent says so. For a
// cluster without one, as after `redoubt restore` or in releases up to 0.10.0, the choice is inferred: a descendant
// that lists own's address was meant to replace it.
func (a Answer) Supersedes(own history.Copy) bool {
	other := a.Data()
	switch {
	case a.State != Member || other.Cluster == own.Cluster:
		return false
	case other.Resolves(own): // it cannot serve until the halted members have joined it
		return true
	case !a.HasServed():
		return false
	case slices.Contains(other.Descent.Consent.Replaces, own.Cluster):
		return other.Installation == own.Installation
	}
	descends := a.Parent.ClusterID == own.Cluster || a.Parent.Supersedes == own.Cluster ||
		slices.Contains(a.Roster().Ancestors, own.Cluster)
	return descends && a.Lists(own.Holder.Addr)
}

// HasServed reports whether the answering cluster may have taken writes. Initial members that were restored
// individually are not quarantined, but recording an incarnation takes a majority.
func (a Answer) HasServed() bool {
	return a.State == Member && a.Quarantine == nil && len(a.Roster().Incarnations) > 0
}

// Lists reports whether the answering node's membership has a member at a Raft address.
func (a Answer) Lists(addr string) bool {
	return slices.ContainsFunc(a.Roster().Members, func(m raftnode.Member) bool { return m.RaftAddr == addr })
}

// AreSiblings reports whether two addresses name different pods of one StatefulSet. Other names may be aliases of each
// other.
func AreSiblings(a, b string) bool {
	podA, _, _ := strings.Cut(a, ".")
	podB, _, _ := strings.Cut(b, ".")
	const digits = "0123456789"
	set := strings.TrimRight(podA, digits)
	return podA != podB && strings.HasSuffix(set, "-") && set == strings.TrimRight(podB, digits)
}

// ClientAddrs returns the client addresses of the members of a cluster that have answered. Advertised addresses come
// last, because they may only be reachable from another network.
func ClientAddrs(answers []Answer, cluster uint64, usesTLS bool) []string {
	var given, direct, advertised []string
	for _, a := range answers {
		listen, advertise := a.ClientListen, a.ClientAddr
		if usesTLS {
			listen = a.ClientTLSListen
			advertise = a.ClientTLSAddr
		}
		host, _, _ := net.SplitHostPort(a.Addr)
		_, port, err := net.SplitHostPort(listen)
		switch {
		case a.State != Member || a.ClusterID != cluster:
			continue
		case a.ClientPort:
			given = append(given, a.Addr)
			continue
		case err == nil:
			direct = append(direct, net.JoinHostPort(host, port))
		}
		if advertise != "" && !slices.Contains(direct, advertise) {
			advertised = append(advertised, advertise)
		}
	}
	return slices.Compact(slices.Concat(given, direct, advertised))
}
