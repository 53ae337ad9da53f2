package wire_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/test/certs"
	"redoubt/wire"
)

const secretA, secretB = "the first secret of them all", "another secret, which comes later"

func parse(t *testing.T, text string) *wire.Secrets {
	t.Helper()
	s, err := wire.ParseSecrets(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSecretsAreRead(t *testing.T) {
	for text, want := range map[string]string{
		"": "there is none", "short": "fewer than 16 bytes",
		"# not short, and private\n" + secretA: "comment", secretA + "\n  #" + secretB: "comment",
		secretA + " # short note": "comment", "\ufeff# saved by an editor\n" + secretA: "comment",
		"\xff\xfe#" + strings.Repeat("\x00a", 16): "comment", "// the secret of the cluster": "comment",
		"-----BEGIN PRIVATE KEY-----\n" + secretA: "PEM",
		strings.Repeat(secretA+"\n", 9):           "more than 8", secretA + "\nshort\n": "fewer than 16 bytes",
	} {
		if _, err := wire.ParseSecrets(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		} else if strings.Contains(err.Error(), "short") {
			t.Errorf("%q: the error contains the secret: %v", text, err)
		}
	}
	if s := parse(t, "  "+secretA+" \r\n\nnone\n"); !s.Optional() {
		t.Error("the line none is ignored")
	}
	if s := parse(t, "none\n"); !s.Optional() || s.HasSecret() {
		t.Error("none alone counts as a secret")
	}
	if parse(t, "//"+secretA+"#").Optional() {
		t.Error("nodes without a proof are admitted without the line none")
	}
}

// TestProofs: a proof is valid only for its secret, exchange and side.
func TestProofs(t *testing.T) {
	said := wire.Exchange{[]byte("peer"), []byte("hello"), []byte("challenge")}
	a := parse(t, secretA)
	ab := parse(t, secretB+"\n"+secretA)
	b := parse(t, secretB)
	proof := a.Keys(said).Proof(wire.Opener)
	if a.Check(said, proof) == nil || ab.Check(said, proof) == nil {
		t.Error("a proof of an accepted secret is refused")
	}
	if b.Check(said, proof) != nil {
		t.Error("a proof of another secret is accepted")
	}
	for name, other := range map[string]wire.Exchange{
		"another part":          {[]byte("peer"), []byte("hello"), []byte("challengf")},
		"another purpose":       {[]byte("join"), []byte("hello"), []byte("challenge")},
		"parts split elsewhere": {[]byte("peer"), []byte("hellochallenge"), nil},
		"fewer parts":           {[]byte("peer"), []byte("hello")},
		"an empty part more":    append(said[:3:3], nil),
	} {
		if a.Check(other, proof) != nil {
			t.Errorf("%s: the proof is accepted", name)
		}
	}
	keys := a.Check(said, proof)
	if keys.Proves(wire.Accepter, proof) || a.Check(said, keys.Proof(wire.Accepter)) != nil {
		t.Error("the proof of one side is valid for the other")
	}
	if !a.Keys(said).Proves(wire.Accepter, keys.Proof(wire.Accepter)) {
		t.Error("the two sides derive different keys")
	}
	for _, short := range [][]byte{nil, proof[:31], append(bytes.Clone(proof), 0)} {
		if a.Check(said, short) != nil {
			t.Errorf("a proof of %d bytes is accepted", len(short))
		}
	}
}

func TestMAC(t *testing.T) {
	keys := parse(t, secretA).Keys(wire.Exchange{[]byte("x")})
	records := []string{"", "one", "two", strings.Repeat("long", 1000), "one"}
	tagged := func() (tags [][]byte) {
		m := keys.MAC(wire.Opener)
		for _, r := range records {
			tags = append(tags, bytes.Clone(m.Tag([]byte(r))))
		}
		return tags
	}()
	in := keys.MAC(wire.Opener)
	for i, r := range records {
		if !in.Check(tagged[i], []byte(r)) {
			t.Fatalf("record %d is refused", i)
		}
	}
	if bytes.Equal(tagged[1], tagged[4]) {
		t.Error("equal records have equal tags and could be reordered")
	}
	for name, check := range map[string]func() bool{
		"a record left out": func() bool { return keys.MAC(wire.Opener).Check(tagged[1], []byte(records[1])) },
		"of the other side": func() bool { return keys.MAC(wire.Accepter).Check(tagged[0], nil) },
		"another body":      func() bool { return keys.MAC(wire.Opener).Check(tagged[0], []byte("x")) },
		"a bit of the tag": func() bool {
			tagged[0][3] ^= 1
			return keys.MAC(wire.Opener).Check(tagged[0], nil)
		},
		"the same twice": func() bool {
			m := keys.MAC(wire.Opener)
			first := bytes.Clone(keys.MAC(wire.Opener).Tag([]byte("x")))
			fresh := m.Check(first, []byte("x"))
			return !fresh || m.Check(first, []byte("x"))
		},
	} {
		if check() {
			t.Errorf("%s: accepted", name)
		}
	}
}

// pipeEnd records that Close was called.
type pipeEnd struct{ closed bool }

func (p *pipeEnd) Close() error {
	p.closed = true
	return nil
}

func TestGateClosesOldestConnection(t *testing.T) {
	g := wire.NewGate(2)
	a := &pipeEnd{}
	b := &pipeEnd{}
	c := &pipeEnd{}
	d := &pipeEnd{}
	leaveA := g.Enter(a)
	leaveB := g.Enter(b)
	leaveB()
	g.Enter(c)
	if a.closed || b.closed || c.closed {
		t.Error("a connection was closed below the limit")
	}
	g.Enter(d)
	leaveA()
	leaveA()
	if !a.closed || b.closed || c.closed || d.closed {
		t.Errorf("closed: %v %v %v %v; the oldest should have been", a.closed, b.closed, c.closed, d.closed)
	}
	g.Close()
	if !c.closed || !d.closed || b.closed {
		t.Error("Close must close exactly the connections in the handshake")
	}
}

// shake performs a handshake, and returns the server's certificate as seen by the client.
func shake(t *testing.T, server, client *tls.Config) (string, error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(tls.Server(conn, server), "hello")
	}()
	conn, err := tls.Dial("tcp", ln.Addr().String(), client)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := io.ReadFull(conn, make([]byte, 5)); err != nil {
		// With TLS 1.3 the client sees here whether the server accepts its certificate.
		return "", err
	}
	return conn.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func TestPeerCertificateMustMatchOwnCA(t *testing.T) {
	later := time.Now().Add(time.Hour)
	old, next := certs.NewCA(t, "old"), certs.NewCA(t, "next")
	pair := old.Issue("one", later)
	files := wire.Files{Cert: pair.Cert, Key: pair.Key, CA: filepath.Join(t.TempDir(), "ca.crt")}
	trust := func(cas ...*certs.CA) {
		var bundle []byte
		for _, ca := range cas {
			text, err := os.ReadFile(ca.File)
			if err != nil {
				t.Fatal(err)
			}
			bundle = append(bundle, text...)
		}
		writeFile(t, files.CA, string(bundle))
	}
	core, logged := observer.New(zapcore.WarnLevel)
	var c *wire.Certs
	start := func(ca *certs.CA) {
		trust(ca)
		var err error
		c, err = wire.LoadCerts(files, zap.New(core))
		if err != nil {
			t.Fatal(err)
		}
		c.UseForPeers()
	}
	for i, step := range []struct {
		change    func()
		shown     string
		complains bool
	}{
		{func() { start(old) }, "one", false},
		{func() { next.Renew(pair, "two", later) }, "one", true},
		{func() { trust(old, next) }, "two", false},
		{func() { trust(old) }, "two", true},
		{func() { trust(next) }, "two", false},
		// Each node may trust only the CAs of the others.
		{func() { start(old) }, "two", true},
		{func() { next.Renew(pair, "three", later) }, "three", true},
	} {
		step.change()
		c.Reload()
		shown, err := shake(t, c.Server(wire.AuthNo, tls.VersionTLS12), &tls.Config{InsecureSkipVerify: true})
		complains := logged.Filter(func(e observer.LoggedEntry) bool {
			return strings.Contains(fmt.Sprint(e.ContextMap()), "is not trusted by the CA file")
		}).Len() > 0
		if shown != step.shown || complains != step.complains {
			t.Errorf("step %d: shows %q (%v), and logs %v", i, shown, err, logged.All())
		}
		logged.TakeAll()
	}
}

func TestCertsAreReadAgain(t *testing.T) {
	later := time.Now().Add(time.Hour)
	ca, other := certs.NewCA(t, "ca"), certs.NewCA(t, "other")
	pair := ca.Issue("one", later)
	core, logged := observer.New(zapcore.InfoLevel)
	files := wire.Files{Cert: pair.Cert, Key: pair.Key, CA: filepath.Join(t.TempDir(), "ca.crt")}
	copyFile(t, ca.File, files.CA)
	c, err := wire.LoadCerts(files, zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	server := c.Server(wire.AuthYes, tls.VersionTLS12)
	mine, foreign := ca.Client(ca.Issue("client", later)), ca.Client(other.Issue("foreigner", later))
	expect := func(name string) {
		t.Helper()
		if got, err := shake(t, server, mine); got != name {
			t.Fatalf("the server shows %q (%v), not %q", got, err, name)
		}
	}
	expect("one")
	ca.Renew(pair, "two", later)
	c.Reload()
	expect("two")

	for name, damage := range map[string]func(){
		"ended":    func() { ca.Renew(pair, "ended", time.Now().Add(-time.Minute)) },
		"half":     func() { writeFile(t, pair.Cert, "-----BEGIN CERTIFICATE-----\nAAAA") },
		"no match": func() { copyFile(t, ca.Issue("x", later).Key, pair.Key) },
		"missing":  func() { _ = os.Remove(pair.Key) },
	} {
		damage()
		c.Reload()
		c.Reload()
		expect("two")
		if n := logged.FilterMessageSnippet("can't be used").Len(); n != 1 {
			t.Errorf("%s: logged %d times", name, n)
		}
		logged.TakeAll()
		ca.Renew(pair, "two", later)
		c.Reload()
	}

	if _, err := shake(t, server, foreign); err == nil {
		t.Error("a certificate of another CA is accepted")
	}
	copyFile(t, other.File, files.CA)
	c.Reload()
	if _, err := shake(t, server, foreign); err != nil {
		t.Errorf("the new CA's certificate is refused: %v", err)
	}
	if _, err := shake(t, server, mine); err == nil {
		t.Error("a certificate of the withdrawn CA is accepted")
	}
	if _, err := shake(t, server, ca.Client(certs.Pair{})); err == nil {
		t.Error("no certificate is accepted")
	}
	if _, err := shake(t, c.Server(wire.AuthOptional, tls.VersionTLS12), ca.Client(certs.Pair{})); err != nil {
		t.Errorf("no certificate is refused where it is optional: %v", err)
	}
	if _, err := shake(t, c.Server(wire.AuthOptional, tls.VersionTLS12), mine); err == nil {
		t.Error("a wrong certificate is accepted where it is optional")
	}
	if _, err := shake(t, c.Server(wire.AuthNo, tls.VersionTLS12), mine); err != nil {
		t.Errorf("a certificate is checked where none is required: %v", err)
	}
	if _, err := shake(t, server, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS11}); err == nil {
		t.Error("TLS 1.1 is accepted")
	}
}

// A certificate may be installed before it is valid.
func TestCertificateBecomesValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		later := time.Now().Add(10 * time.Hour)
		ca := certs.NewCA(t, "ca")
		pair := ca.Issue("now", later)
		core, logged := observer.New(zapcore.InfoLevel)
		c, err := wire.LoadCerts(wire.Files{Cert: pair.Cert, Key: pair.Key}, zap.New(core))
		if err != nil {
			t.Fatal(err)
		}
		ca.RenewFrom(pair, "soon", time.Now().Add(time.Hour), later)
		for _, want := range []string{"now", "now", "soon", "soon"} {
			c.Reload()
			cfg, err := c.Server(wire.AuthNo, tls.VersionTLS12).GetConfigForClient(nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := cfg.Certificates[0].Leaf.Subject.CommonName; got != want {
				t.Errorf("%v: the server shows %q, not %q", time.Now(), got, want)
			}
			time.Sleep(31 * time.Minute)
		}
		if logged.FilterMessageSnippet("can't be used").Len() != 1 ||
			logged.FilterMessageSnippet("new connections use").Len() != 1 {
			t.Errorf("logged %v", logged.All())
		}
	})
}

// TestClientChecksTheServer: clients accept a server only by its CA.
func TestClientChecksTheServer(t *testing.T) {
	later := time.Now().Add(time.Hour)
	ca, other := certs.NewCA(t, "ca"), certs.NewCA(t, "other")
	load := func(ca *certs.CA, p certs.Pair) *wire.Certs {
		c, err := wire.LoadCerts(wire.Files{Cert: p.Cert, Key: p.Key, CA: ca.File}, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	node, stranger := load(ca, ca.Issue("node", later)), load(other, other.Issue("stranger", later))
	if name, err := shake(t, node.Server(wire.AuthYes, tls.VersionTLS13),
		node.Client(tls.VersionTLS13)); name != "node" {
		t.Error(err)
	}
	if _, err := shake(t, stranger.Server(wire.AuthNo, tls.VersionTLS13), node.Client(tls.VersionTLS13)); err == nil {
		t.Error("a server with a certificate of another CA is accepted")
	}
	expired := ca.Issue("expired", time.Now().Add(-time.Minute))
	pair, err := tls.LoadX509KeyPair(expired.Cert, expired.Key) // LoadCerts would refuse it
	if err != nil {
		t.Fatal(err)
	}
	_, err = shake(t, &tls.Config{Certificates: []tls.Certificate{pair}}, node.Client(tls.VersionTLS13))
	if err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("an expired certificate is accepted: %v", err)
	}
}

func TestSecretsAreReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	writeFile(t, file, secretA)
	core, logged := observer.New(zapcore.InfoLevel)
	s, err := wire.LoadSecrets(file, zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	said := wire.Exchange{[]byte("x")}
	proofB := parse(t, secretB).Keys(said).Proof(wire.Opener)
	if s.Check(said, proofB) != nil {
		t.Error("a missing file is accepted")
	}
	writeFile(t, file, secretA+"\n"+secretB)
	s.Reload()
	if s.Check(said, proofB) == nil {
		t.Error("the new secret is refused")
	}
	writeFile(t, file, "short")
	s.Reload()
	if s.Check(said, proofB) == nil {
		t.Error("a broken file removes the old secrets")
	}
	for _, entry := range logged.All() {
		for _, secret := range []string{secretA, secretB, "short"} {
			if strings.Contains(entry.Message, secret) ||
				strings.Contains(entry.ContextMap()["what"].(string), secret) {
				t.Errorf("the log contains a secret: %v", entry)
			}
		}
	}
	if logged.FilterMessageSnippet("can't be used").Len() != 1 {
		t.Error("a broken file is not logged")
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, to, string(text))
}

// TestEndingCertificates: the end of a CA, as that of a certificate, ends all connections, so both are announced.
func TestEndingCertificates(t *testing.T) {
	ca := certs.NewCA(t, "ca") // for a day
	pair := ca.Issue("node", time.Now().Add(48*time.Hour))
	core, logged := observer.New(zapcore.InfoLevel)
	c, err := wire.LoadCerts(wire.Files{Cert: pair.Cert, Key: pair.Key, CA: ca.File}, zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		c.Reload()
	}
	for _, file := range []string{pair.Cert, ca.File} {
		if n := logged.FilterField(zap.String("file", file)).Len(); n != 1 {
			t.Errorf("%s: %d warnings", file, n)
		}
	}
}
