package main

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"redoubt/test/certs"
)

func TestJoinPresentsARenewedCertificate(t *testing.T) {
	ca := certs.NewCA(t, "clients")
	first := ca.Issue("first", time.Now().Add(time.Hour))
	renewed := ca.Issue("renewed", time.Now().Add(time.Hour))
	s := nodeFlags{clientFlags: clientFlags{TLS: true, Cert: first.Cert, Key: first.Key}}
	cfg, err := s.clientTLS()
	if err := errors.Join(err, os.Rename(renewed.Cert, first.Cert), os.Rename(renewed.Key, first.Key)); err != nil {
		t.Fatal(err)
	}
	cert, err := cfg.GetClientCertificate(&tls.CertificateRequestInfo{Version: tls.VersionTLS13,
		SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256, tls.Ed25519}})
	if err != nil || cert.Leaf == nil || cert.Leaf.Subject.CommonName != "renewed" {
		t.Errorf("the renewed certificate is not presented (%v)", err)
	}
}

// TestListenAtStar: * leaves IPv6 out, as in Redis.
func TestListenAtStar(t *testing.T) {
	s := nodeFlags{Listen: "*:0"}
	s.resolveStars()
	l, err := s.listen()
	if err != nil {
		t.Fatal(err)
	}
	defer l.plain.Close()
	if ip := l.plain.Addr().(*net.TCPAddr).IP; !ip.Equal(net.IPv4zero) {
		t.Errorf("it listens at %v", ip)
	}
}
