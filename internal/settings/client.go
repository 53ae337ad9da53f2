package settings

import (
	"cmp"
	"net"
	"net/netip"
	"time"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/location"
	"redoubt/internal/system/dial"
	"redoubt/raftnode/transport"
)

// Client returns the settings that a tool uses to connect to nodes. The address is left unset.
func (n *Node) Client(timeout time.Duration, login client.Login) client.Target {
	t := client.Target{
		Timeout: timeout,
		Login:   login,
		TLS:     n.ClientTLS(),
		Dialer:  &dial.Dialer{Network: n.Env.Network},
		Env:     n.Env,
	}
	if secrets, err := n.Secrets(nil); err == nil { // the file may be readable only by the node
		t.Secrets = secrets
	}
	return t
}

// Target is Client with an address. The empty address stands for the node that these settings describe.
func (n *Node) Target(addr string, timeout time.Duration, login client.Login) client.Target {
	t := n.Client(timeout, login)
	if addr != "" {
		return t.At(addr)
	}
	t.Addr = n.Server.Listen
	if n.Server.TLS.Listen != "" && (n.Server.Listen == "" || t.TLS.Enabled) {
		t.Addr = n.Server.TLS.Listen
		t.TLS.Enabled = true
	}
	host, port, err := net.SplitHostPort(t.Addr)
	if at, _ := netip.ParseAddr(host); err == nil && (host == "" || at.IsUnspecified()) {
		t.Addr = net.JoinHostPort("127.0.0.1", port)
	}
	t.Local = client.LocalNode{
		Addr:     t.Addr,
		Password: n.Server.RequirePass,
		OnlyTLS:  n.Server.Listen == "",
	}
	return t
}

// Inquirer returns the means to ask the nodes of the target's cluster what they hold.
func (n *Node) Inquirer(t client.Target) (client.Inquirer, error) {
	certs, err := n.PeerCerts(nil)
	if err != nil {
		return client.Inquirer{}, err
	}
	return t.Inquirer(transport.Protection{TLS: transport.TLSMode(n.PeerTLS), Certs: certs})
}

// ClientTLS returns how this process connects to the client ports of nodes. The files default to the node's own.
func (n *Node) ClientTLS() client.TLS {
	t := n.clientTLS
	t.CACert = cmp.Or(t.CACert, n.Server.TLS.Files.CA)
	t.Cert = cmp.Or(t.Cert, n.Server.TLS.Files.Cert)
	t.Key = cmp.Or(t.Key, n.Server.TLS.Files.Key)
	return t
}

// Store returns the service behind s3:// names.
func (n *Node) Store() location.Store {
	return location.Store{
		Env: n.Env,
		S3:  objectstore.S3Options{Endpoint: n.Config.S3Endpoint, Region: n.Config.S3Region},
	}
}
