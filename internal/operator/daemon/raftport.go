package daemon

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/wire"
)

// guardRaftPort keeps the Raft port from being a way around the protection of the client port. Whoever reaches it
// controls the cluster, unless nodes authenticate each other. A secret of only "none" says that the operator knows.
func guardRaftPort(s *settings.Node, cfg *redoubt.Config, p *protection) {
	addr := cmp.Or(cfg.RaftListen, cfg.Cluster[cfg.ID])
	host, _, err := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	isLocal := ip.IsLoopback() || host == "localhost"
	if err != nil || isLocal || cfg.Secrets != nil { // the node reports a malformed address
		return
	}
	refusal := fmt.Errorf("anyone who reaches the Raft port %s would have full control without "+
		"a password: give all nodes the same --cluster-secret-file or REDOUBT_CLUSTER_SECRET, or use --peer-tls "+
		`require. The secret "none" leaves the port open; to add a secret to a running cluster, put "none" on `+
		"a second line until all nodes have it", addr)
	switch {
	case cfg.PeerTLS == redoubt.TLSAuto:
		// It would admit plaintext from anybody until it has heard from every member, also after each loss of its data.
		cfg.Logger.Info("--peer-tls auto acts as require, because there is no cluster secret; " +
			`to reach peers that lack TLS, set a secret or the secret "none"`)
		cfg.PeerTLS = redoubt.TLSRequire
		fallthrough
	case cfg.PeerTLS == redoubt.TLSRequire:
		p.plaintextRefusal = refusal
		return
	case restrictsClients(s):
		cfg.ListenRefusal = refusal
	default:
		cfg.BeforeListen, p.beforeRestrict = eitherOr(refusal)
	}
	// Without a stated address, nothing suggests that peers will come, and a client may yet set a password.
	isWildcard := host == "" || ip.IsUnspecified()
	cfg.ListenLate = isWildcard && cfg.RaftAdvertise == "" && len(cfg.Cluster) == 0
}

// eitherOr returns two functions. The one that is called first always succeeds, and the other always fails.
func eitherOr(refusal error) (a, b func() error) {
	var chosen atomic.Int32
	choice := func(n int32) func() error {
		return func() error {
			if !chosen.CompareAndSwap(0, n) && chosen.Load() != n {
				return refusal
			}
			return nil
		}
	}
	return choice(1), choice(2)
}

// restrictsClients reports whether the settings keep strangers from the client port.
func restrictsClients(s *settings.Node) bool {
	needsCertificate := s.Server.Listen == "" && s.Server.TLS.Auth == wire.AuthYes
	return !s.Server.Unprotected || s.Server.RequirePass != "" || s.Server.ACLFile != "" || needsCertificate
}
