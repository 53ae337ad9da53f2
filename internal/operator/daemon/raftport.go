package daemon

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/wire"
)

// guardRaftPort keeps the Raft port from being a way around the protection of the client port. Whoever reaches it
// controls the cluster, unless nodes authenticate each other. A secret of only "none" says that the operator knows.
func guardRaftPort(s *settings.Node, cfg *redoubt.Config) {
	addr := cmp.Or(cfg.RaftListen, cfg.Cluster[cfg.ID])
	host, _, err := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	isLocal := ip.IsLoopback() || host == "localhost"
	usesTLS := cfg.PeerTLS == redoubt.TLSRequire || cfg.PeerTLS == redoubt.TLSAuto
	if err != nil || isLocal || usesTLS || cfg.Secrets != nil { // the node reports a malformed address
		return
	}
	if restrictsClients(s) {
		cfg.Internal.ListenRefusal = fmt.Errorf("anyone who reaches the Raft port %s would have full control without "+
			"a password: give all nodes the same --cluster-secret-file or REDOUBT_CLUSTER_SECRET, or use --peer-tls "+
			`require. The secret "none" leaves the port open; to add a secret to a running cluster, put "none" on `+
			"a second line until all nodes have it", addr)
	}
	// Without a stated address, nothing suggests that peers will come, and a client may yet set a password.
	isWildcard := host == "" || ip.IsUnspecified()
	cfg.Internal.ListenLate = isWildcard && cfg.RaftAdvertise == "" && len(cfg.Cluster) == 0
}

// restrictsClients reports whether the settings keep strangers from the client port.
func restrictsClients(s *settings.Node) bool {
	needsCertificate := s.Server.Listen == "" && s.Server.TLS.Auth == wire.AuthYes
	return !s.Server.Unprotected || s.Server.RequirePass != "" || s.Server.ACLFile != "" || needsCertificate
}
