package server

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

const certificateUsers = `user default on >root ~* +@all
user alice on ~* +@all
user disabled off ~* +@all
user urn:disabled off ~* +@all
user urn:first on ~* +@all
user urn:second on ~* +@all
`

// certificateServer has certificateUsers, and logs clients in by their certificates.
type certificateServer struct {
	*testServer
	ca     *x509.Certificate // also that of the server
	roots  *x509.CertPool
	secure string
}

func startCertificateServer(t *testing.T, field string) certificateServer {
	disableTLS(t)
	s := certificateServer{ca: &x509.Certificate{
		Subject:               pkix.Name{CommonName: "ca"},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}}
	s.roots = x509.NewCertPool()
	security := s.issue(t, s.ca)
	s.roots.AddCert(security.Certificates[0].Leaf)
	security.ClientAuth = tls.RequireAndVerifyClientCert
	cfg := Config{Parameters: map[string]string{"tls-auth-clients-user": field}}
	s.testServer, s.secure = startServerWithTLS(t, cfg, security)
	s.setUsers(t, 1, certificateUsers)
	return s
}

// issue signs a certificate. Package certs has no way to set its URIs.
func (s certificateServer) issue(t *testing.T, template *x509.Certificate) *tls.Config {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template.NotAfter = time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, s.ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}},
		RootCAs:      s.roots,
		ClientCAs:    s.roots,
	}
}

func (s certificateServer) dialAs(t *testing.T, name string, urns ...string) *client {
	var uris []*url.URL
	for _, urn := range urns {
		uris = append(uris, &url.URL{Scheme: "urn", Opaque: urn})
	}
	return dialWithTLS(t, s.secure, s.issue(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: name},
		URIs:    uris,
	}))
}

func wantInReply(t *testing.T, c *client, call, want string) {
	t.Helper()
	if got := c.call(strings.Fields(call)...); !strings.Contains(got, want) {
		t.Errorf("%s: %q lacks %q", call, got, want)
	}
}

// The users and the entries of ACL LOG are those of Valkey 9.1.
func TestCertificateNamesTheUser(t *testing.T) {
	for _, c := range []struct{ field, name, urns, whoami, logged string }{
		{"CN", "alice", "first", "alice", ""},
		{"CN", "Alice", "first", "-NOAUTH", "Alice"},
		{"CN", "disabled", "", "-NOAUTH", "tls-cert"},
		{"CN", "", "first", "-NOAUTH", ""},
		{"URI", "alice", "unknown disabled first second", "urn:first", ""},
		{"URI", "alice", "disabled unknown", "-NOAUTH", "urn:unknown"},
		{"URI", "alice", "", "-NOAUTH", ""},
		{"off", "alice", "first", "-NOAUTH", ""},
	} {
		t.Run(c.field+" "+c.name+" "+c.urns, func(t *testing.T) {
			client := startCertificateServer(t, c.field).dialAs(t, c.name, strings.Fields(c.urns)...)
			wantInReply(t, client, "ACL WHOAMI", c.whoami)
			client.call("RESET")
			wantInReply(t, client, "ACL WHOAMI", "-NOAUTH")
			wantInReply(t, client, "AUTH alice anything", "-WRONGPASS")
			wantInReply(t, client, "AUTH root", "+OK")
			if c.logged == "" {
				wantInReply(t, client, "INFO stats", "acl_access_denied_tls_cert:0\r")
			} else {
				wantInReply(t, client, "INFO stats", "acl_access_denied_tls_cert:1\r")
				wantInReply(t, client, "ACL LOG", c.logged)
			}
		})
	}
}

func TestCertificateLoginFollowsTheUsers(t *testing.T) {
	s := startCertificateServer(t, "CN")
	c := s.dialAs(t, "alice")
	wantInReply(t, c, "ACL WHOAMI", "alice")
	s.setUsers(t, 2, certificateUsers+"user other on")
	wantInReply(t, c, "ACL WHOAMI", "alice")
	s.setUsers(t, 3, strings.Replace(certificateUsers, "alice on", "alice off", 1))
	wantInReply(t, c, "ACL WHOAMI", "-NOAUTH")
	s.setUsers(t, 4, "user default on >root")
	c.wantClosed()
}

func TestCertificateAtLoadingNode(t *testing.T) {
	s := startCertificateServer(t, "CN")
	s.engine.behind.Store(true)
	c := s.dialAs(t, "late")
	wantInReply(t, c, "HELLO 2", "-LOADING")
	wantInReply(t, c, "GET k", "-LOADING")
	s.setUsers(t, 2, certificateUsers+"user late on +@all")
	s.engine.behind.Store(false)
	wantInReply(t, c, "ACL WHOAMI", "late")
}

func TestRelayKeepsCertificateLoginAndCapability(t *testing.T) {
	behind := startCertificateServer(t, "CN")
	current := startServer(t, Config{})
	current.setUsers(t, 1, certificateUsers)
	behind.relayTo(t, current)
	active, silent := behind.dialWhileBehind(t), behind.dialWhileBehind(t)
	reset := behind.dialWhileBehind(t)
	wantInReply(t, active, "ACL WHOAMI", "alice")
	wantInReply(t, active, "CLIENT CAPA unknown Redirect", "+OK")
	wantInReply(t, reset, "RESET", "+RESET")
	eventually(t, "all are relayed", func() bool { return behind.Figures().Relayed >= 3 })
	behind.engine.behind.Store(false)
	eventually(t, "all have returned", func() bool { return behind.Figures().Relayed == 0 })
	wantInReply(t, active, "ACL WHOAMI", "alice")
	wantInReply(t, silent, "ACL WHOAMI", "alice")
	wantInReply(t, reset, "ACL WHOAMI", "-NOAUTH")
	wantInReply(t, silent, "CLIENT CAPA unknown", "+OK")
	wantInReply(t, silent, "CLIENT KILL CAPA r SKIPME no", ":1\r")
	active.wantClosed()
}

func TestOlderReleaseCannotDecodeClientWithCertificate(t *testing.T) {
	s := startCertificateServer(t, "CN")
	described := make(chan []byte, 1)
	s.engine.set(func(*nodeinfo.Status) {
		s.engine.relay = func(_ uint64, about []byte) (func(net.Conn), error) {
			if strings.Contains(string(about), `"TLS":true`) {
				described <- about
			}
			return nil, errors.New("refused")
		}
	})
	s.dialWhileBehind(t)
	if about := <-described; json.Valid(about) {
		t.Errorf("an older release would serve %s as the default user", about)
	}
}

func (s certificateServer) dialWhileBehind(t *testing.T) *client {
	s.engine.behind.Store(true)
	return s.dialAs(t, "alice")
}
