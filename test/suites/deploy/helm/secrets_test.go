//go:build linux

package helm_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"redoubt/test/certs"
)

const (
	newPassword      = "p$(POD): #"
	newClusterSecret = "nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn"
)

func (s *site) expectPassword(accepted, refused string) {
	s.t.Helper()
	_, err := plain(accepted).do(s.ServiceAddr("redoubt"), "PING")
	s.must(err)
	_, err = plain(refused).do(s.ServiceAddr("redoubt"), "PING")
	s.expectError(err, "WRONGPASS")
	if out := s.exec(pod0, "call", "PING"); !strings.Contains(out, "PONG") {
		s.t.Errorf("redoubt call PING prints %q", out)
	}
}

func TestNewPasswordAndClusterSecret(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.access = plain(password, newPassword, password)
		s.upgrade(auth(password, clusterSecret))
		clients := s.startWriters()
		s.upgrade(auth(newPassword, newClusterSecret))
		s.expectPassword(newPassword, password)
		s.DeletePods(pod1)
		s.must(s.AwaitRollout())
		s.complete(s.helm.Rollback(1))
		s.expectPassword(password, newPassword)
		clients.expectUndisturbed()
	})
}

// A pod starts with the new cluster secret while the others have only the former one.
func TestReplacedSecret(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.access = plain(password, newPassword)
		s.helm.Wait = true
		s.upgrade("")
		clients := s.startWriters()
		s.setAuth(newPassword, newClusterSecret)
		s.DeletePods(pod1)
		s.upgrade(changed)
		s.expectPassword(newPassword, password)
		clients.expectUndisturbed()
	})
}

func TestInstallOverKeptVolumes(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.access = plain(password, newPassword)
		s.upgrade(auth(password, clusterSecret))
		keys := s.writeKeys()
		s.must(s.helm.Uninstall())
		s.eventually("the pods are gone", func() bool {
			return !s.Pod(pod0).Exists && !s.Pod(pod1).Exists && !s.Pod(pod2).Exists
		})
		if !s.hasSecret() {
			t.Error("the Secret has not outlived the release")
		}
		s.upgrade(auth(newPassword, newClusterSecret))
		s.expectPassword(newPassword, password)
		s.expectKeys(keys)
	})
}

func TestPeerTLSOnAndOff(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		s.upgrade("tls: {peers: {existingSecret: tls}}")
		s.issue("foreign", certs.NewCA(t, "foreign"), "node")
		s.expectError(s.tryUpgrade(impatient+"tls: {peers: {existingSecret: foreign}}"), "certificate")
		s.complete(s.helm.Rollback(1))
		clients.expectUndisturbed()
	})
}

func TestClientsMoveToTLS(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "tls:\n  clients:\n    existingSecret: tls\n    serverName: localhost\n    port: 6380\n"
		s.upgrade("")
		clients := s.startWriters()
		s.upgrade(values + "    keepPlain: true")
		clients.expectUndisturbed()
		s.access = s.encrypted(6380)
		clients = s.startWriters()
		s.upgrade(values)
		clients.expectUndisturbed()
		_, err := plain(password).do(s.Pod(pod0).Addr, "PING")
		s.expectError(err, "refused")
	})
}

func TestTLSAtOnceAndNewCertificate(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		s.upgrade(withTLS)
		s.access = s.encrypted(6379)
		s.expectKeys(keys)

		clients := s.startWriters()
		expectNoRestart := s.watchRestarts()
		s.issue("tls", s.ca, "renewed")
		for _, pod := range []string{pod0, pod1, pod2} {
			s.eventually(pod+" presents the new certificate", func() bool {
				conn, err := s.access.dial(s.Pod(pod).Addr)
				s.must(err)
				defer conn.Close()
				return conn.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName == "renewed"
			})
		}
		s.must(s.helm.Test())
		expectNoRestart()
		clients.expectUndisturbed()
	})
}
