package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/interop/redisconf"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/location"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/memory"
	"redoubt/internal/system/osenv"
	"redoubt/server"
	"redoubt/wire"
)

// Node holds the loaded settings. See the declarations for their meanings.
type Node struct {
	// Env is the environment of the process that has loaded the settings.
	Env *osenv.Env
	// Redis is nil unless the program runs as redis-server.
	Redis *redisconf.Server

	// Config and Server hold the values that are passed to the library unchanged. NodeConfig and ServerConfig add the
	// derived ones.
	Config redoubt.Config
	Server server.Config

	ListenAlso      []string
	PlainListen     string
	SentinelPort    *uint16
	TLSSentinelPort *uint16
	HTTPListen      string
	HTTPHosts       []string
	HTTPTLS         bool
	OnlyIPv4        bool // a client address had the host *

	JoinLogin         client.Login
	TLSCluster        bool
	PeerTLS           redoubt.PeerTLS
	ClusterSecretFile string

	Sharding   bool
	Spread     []string
	ShardOf    []string
	StopWait   time.Duration
	Scheduling bool
	LogLevel   string
	LogFormat  string

	cluster         string
	restoreKeyFiles []string
	autoSecretFile  string
	peerFiles       wire.Files
	clientTLS       client.TLS
	volumeSize      int64

	file      file
	toolFlags []ToolFlag
	// outOfRange is reported by NodeConfig rather than Load, so that tools still work in the environment of a
	// misconfigured node.
	outOfRange error
}

// resolveAddresses completes the addresses for clients. As in Redis, the host * means all IPv4 addresses. In Go,
// 0.0.0.0 includes the IPv6 addresses as well.
func (n *Node) resolveAddresses() {
	for _, addr := range []*string{&n.Server.Listen, &n.Server.TLS.Listen} {
		if port, isStar := strings.CutPrefix(*addr, "*:"); isStar {
			*addr = "0.0.0.0:" + port
			n.OnlyIPv4 = true
		}
	}
	for _, addr := range []*string{&n.Server.Advertise, &n.Server.TLS.Advertise} {
		// Templates such as ${HOST}:6379 cannot bracket an IPv6 address.
		if i := strings.LastIndex(*addr, ":"); i > 0 && net.ParseIP((*addr)[:i]) != nil {
			*addr = net.JoinHostPort((*addr)[:i], (*addr)[i+1:])
		}
	}
	if n.Server.Listen == "" {
		n.Server.TLS.Advertise = cmp.Or(n.Server.TLS.Advertise, n.Server.Advertise)
	}
}

// NodeConfig returns the configuration of the node, without its certificates, secrets and logins.
func (n *Node) NodeConfig() (redoubt.Config, error) {
	cfg := n.Config
	if n.outOfRange != nil {
		return cfg, n.outOfRange
	}
	if n.Server.ResetPassword && n.Server.RequirePass == "" {
		return cfg, errors.New("--reset-password needs the new password in --requirepass")
	}
	cfg.Join = nil
	for _, addr := range n.Config.Join {
		cfg.Join = append(cfg.Join, strings.TrimSpace(addr))
	}
	err := n.configureRestore(&cfg)
	if err != nil {
		return cfg, err
	}
	if n.cluster != "" {
		cfg.Cluster, err = redoubt.ParseCluster(n.cluster)
		if err != nil {
			return cfg, fmt.Errorf("--cluster: %w", err)
		}
		if !cfg.Founder() && len(cfg.Join) == 0 { // the address of a founder overrules the id in a restored directory
			cfg.ID = datadir.NodeIn(cfg.DataDir)
		}
	}
	err = n.addresses(&cfg)
	return cfg, err
}

// configureRestore reads the private keys only if a restore is requested, so that the files may be absent at other
// times.
func (n *Node) configureRestore(cfg *redoubt.Config) (err error) {
	if len(n.restoreKeyFiles) > 0 {
		cfg.ReadRestoreKeys = n.RestoreKeys
	}
	if cfg.Recovery == "" {
		return nil
	}
	cfg.RestoreIdentities, err = n.RestoreKeys()
	return err
}

// RestoreKeys reads the files of --restore-identity.
func (n *Node) RestoreKeys() ([]string, error) {
	return location.ReadKeys("--restore-identity", n.restoreKeyFiles)
}

// addresses checks the addresses for clients, and derives the defaults of others from them.
func (n *Node) addresses(cfg *redoubt.Config) error {
	for name, addr := range map[string]string{"--listen": n.Server.Listen, "--tls-listen": n.Server.TLS.Listen} {
		_, port, err := net.SplitHostPort(addr)
		if _, portErr := strconv.ParseUint(port, 10, 16); addr != "" && (err != nil || portErr != nil) {
			return fmt.Errorf("%s: %q is not host:port", name, addr)
		}
	}
	cfg.ClientListen = n.Server.Listen
	cfg.ClientTLSListen = n.Server.TLS.Listen
	cfg.ClientTLSAdvertise = cmp.Or(n.Server.TLS.Advertise, n.Server.TLS.Listen)
	cfg.ClientAdvertise = cmp.Or(n.Server.Advertise, n.Server.Listen, cfg.ClientTLSAdvertise)
	// identified by its advertised address, which may not be local
	isNamed := n.Config.ID == 0 && n.Config.RaftAdvertise != ""
	if cfg.RaftListen == "" && (isNamed || cfg.Cluster[cfg.ID] == "") {
		host, port, _ := net.SplitHostPort(cmp.Or(n.Server.Listen, n.Server.TLS.Listen))
		n, _ := strconv.ParseUint(port, 10, 16)
		cfg.RaftListen = net.JoinHostPort(host, strconv.FormatUint(n+10000, 10))
	}
	return nil
}

// RaftAddr returns the Raft address by which others know the node of a NodeConfig, and whether a setting states it.
func (n *Node) RaftAddr(cfg redoubt.Config) (addr string, isStated bool) {
	addr = dial.Advertised(cmp.Or(cfg.RaftAdvertise, cfg.Cluster[cfg.ID], cfg.RaftListen))
	return addr, cmp.Or(n.Config.RaftAdvertise, cfg.Cluster[cfg.ID], n.Config.RaftListen) != ""
}

// ServerConfig returns the part of the server's configuration that derives from the settings.
func (n *Node) ServerConfig() server.Config {
	cfg := n.Server
	cfg.DataDir = n.Config.DataDir
	cfg.RequestTimeout = n.Config.RequestTimeout
	cfg.TrackingMaxLag = 2 * n.Config.ElectionTimeout
	cfg.RequirePass = n.defaultPassword()
	if cfg.MaxMemoryClients == 0 { // the default leaves enough memory for the caches and buffers of the node
		cfg.MaxMemoryClients = memory.ForClients(n.Config.MemoryBytes())
	}
	return cfg
}

// defaultPassword returns the default user's password. convert-config may have written a random password that nobody
// knows, so that one is only used on first startup, and only without an ACL file. A configured but missing ACL file
// already locks clients out.
func (n *Node) defaultPassword() string {
	if !n.Server.ResetPassword && n.Server.RequirePass == n.file.fallback &&
		(n.Server.ACLFile != "" || datadir.NodeIn(n.Config.DataDir) != 0) {
		return ""
	}
	return n.Server.RequirePass
}
