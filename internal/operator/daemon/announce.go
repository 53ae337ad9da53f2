package daemon

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/settings"
	"redoubt/internal/system/console"
	system "redoubt/internal/system/process"
)

// announce reports to the log, the terminal and systemd that the node accepts commands.
func announce(s *settings.Node, version string, status nodeinfo.Status, cfg redoubt.Config, logger *zap.Logger) {
	data := s.Config.DataDir
	peers := cmp.Or(cfg.RaftListen, cfg.Cluster[status.NodeID])
	for _, m := range status.Members {
		if m.Self {
			peers = cmp.Or(peers, m.RaftAddr)
		}
	}
	if cfg.ListenRefusal != nil {
		peers = "closed: other nodes need a cluster secret"
	}
	if abs, err := filepath.Abs(data); err == nil {
		data = abs
	}
	logger.Info("ready", zap.Uint64("id", status.NodeID), zap.String("cluster", fmt.Sprintf("%016x", status.ClusterID)),
		zap.Int("members", len(status.Members)), zap.String("role", status.Role),
		zap.String("clients", s.Server.Listen),
		zap.String("clients by TLS", s.Server.TLS.Listen), zap.String("http", s.HTTPListen), zap.String("peers", peers),
		zap.String("peer TLS", string(cfg.PeerTLS)), zap.Bool("cluster secret", cfg.Secrets.HasSecret()),
		zap.String("data", data), zap.String("version", version),
		zap.Int("pid", os.Getpid()))
	if s.Redis != nil {
		announceAsRedis(s, logger)
	}
	if s.LogFormat != logJSON && console.IsTerminal(s.Env.Stderr()) {
		_ = logger.Sync() // the greeting comes after all log lines
		printBanner(s, s.Env.Stderr(), status, version, peers, data)
	}
	notify(systemd.SdNotifyReady, logger)
}

// announceAsRedis logs the lines of Redis that scripts wait for, and lets the command that has daemonized return.
func announceAsRedis(s *settings.Node, logger *zap.Logger) {
	for _, listener := range []struct{ kind, addr string }{
		{"tcp", s.Server.Listen}, {"unix", s.Server.UnixSocket}, {"tls", s.Server.TLS.Listen},
	} {
		if listener.addr != "" {
			logger.Info("* Ready to accept connections " + listener.kind)
		}
	}
	_ = logger.Sync() // the caller may read the log at once
	if err := system.Detach(); err != nil {
		logger.Warn("could not detach from the terminal", zap.Error(err))
	}
}

// printBanner tells a person at a terminal how to reach the node.
func printBanner(s *settings.Node, w io.Writer, status nodeinfo.Status, version, peers, data string) {
	clients, tls := s.Server.Listen, ""
	if clients == "" {
		clients, tls = s.Server.TLS.Listen, " --tls"
	}
	leader := "no leader is elected yet"
	if status.Leader != 0 {
		leader = fmt.Sprintf("node %d is the leader", status.Leader)
	}
	fmt.Fprintf(w, "\n  Redoubt %s is ready.\n", version)
	fmt.Fprintf(w, "  cluster   %016x, this is node %d of %d, %s\n",
		status.ClusterID, status.NodeID, len(status.Members), leader)
	fmt.Fprintf(w, "  nodes     %s\n", peers)
	fmt.Fprintf(w, "  data      %s\n", data)
	fmt.Fprintf(w, "  clients   %s\n", clients)
	fmt.Fprintf(w, "  connect   %s\n", connect(clients)+tls)
	if s.HTTPListen != "" {
		scheme := "http"
		if s.HTTPTLS {
			scheme = "https"
		}
		fmt.Fprintf(w, "  browser   %s://%s/\n", scheme, s.HTTPListen)
	}
	fmt.Fprintf(w, "  redoubt status%s --addr %s shows all nodes; Ctrl-C stops this one\n\n", tls, clients)
}

// connect returns the redis-cli command for an address.
func connect(clients string) string {
	host, port, err := net.SplitHostPort(clients)
	if ip := net.ParseIP(host); err != nil || ip == nil || ip.IsUnspecified() || ip.String() == "127.0.0.1" {
		return "redis-cli -p " + port
	}
	return "redis-cli -h " + host + " -p " + port
}

// notify reports a change of state to systemd, if systemd has started this program.
func notify(state string, logger *zap.Logger) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		logger.Warn("could not notify systemd", zap.String("state", state), zap.Error(err))
	}
}
