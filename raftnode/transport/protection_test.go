package transport_test

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/raftnode/transport"
	"redoubt/test/certs"
	"redoubt/wire"
)

const (
	secretA = "the first secret of the cluster"
	secretB = "the second secret of the cluster"
)

func secrets(t testing.TB, lines ...string) *wire.Secrets {
	t.Helper()
	if len(lines) == 0 {
		return nil
	}
	s, err := wire.ParseSecrets(strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func loadCerts(t testing.TB, ca *certs.CA, p certs.Pair) *wire.Certs {
	t.Helper()
	c, err := wire.LoadCerts(wire.Files{Cert: p.Cert, Key: p.Key, CA: ca.File}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// shielded is an endpoint with its transport.
type shielded struct {
	*endpoint
	*transport.TCP
	addr   string
	logged *observer.ObservedLogs
}

func startNode(t testing.TB, id uint64, p transport.Protection) *shielded {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	core, logged := observer.New(zap.WarnLevel)
	p.Logger = zap.New(core)
	n := &shielded{&endpoint{id: id, cluster: 9}, transport.NewTCP(ln, p), ln.Addr().String(), logged}
	n.RelayAs(n.Hello(0), nil)
	if err := n.TCP.Start(n.endpoint); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.TCP.Close() })
	return n
}

// awaitFrame waits until a frame gets from n to other through addr, which may be that of a proxy.
func (n *shielded) awaitFrame(t *testing.T, other *shielded, addr string) {
	t.Helper()
	n.SetPeers(map[uint64]string{other.id: addr})
	before := other.received()
	until(t, "a frame", func() bool {
		n.Send(other.id, transport.Control, []byte("frame"))
		return other.received() > before
	})
}

// awaitRefusal waits until n and the node at addr refuse each other, and checks that nothing was delivered.
func (n *shielded) awaitRefusal(
	t *testing.T, other *shielded, addr string, code transport.RefusedCode, of uint64,
) *transport.RefusedError {
	t.Helper()
	n.SetPeers(map[uint64]string{other.id: addr})
	until(t, "a refusal", func() bool {
		n.Send(other.id, transport.Control, []byte("frame"))
		return n.refusal() != nil
	})
	refused := n.refusal()
	if refused.Code != code || refused.Node != of {
		t.Errorf("refused: code %d, node %d: %v; not code %d, node %d", refused.Code, refused.Node, refused, code, of)
	}
	if err := n.SendSnapshot(other.id, func(emit func([]byte) error) error { return emit([]byte("x")) }); err == nil {
		t.Error("a snapshot was accepted")
	}
	if other.received() != 0 || len(other.chunks) != 0 || n.up != 0 {
		t.Error("something was accepted")
	}
	return refused
}

// TestSecretMatrix tries all pairs of secrets, including those that occur while a secret is being changed.
func TestSecretMatrix(t *testing.T) {
	none := []string{}
	for _, c := range []struct {
		opener, accepter []string
		refused          uint64 // the refused node; 0: none
	}{
		{none, none, 0},
		{[]string{secretA}, []string{secretA}, 0},
		{[]string{secretA, "none"}, none, 0},
		{none, []string{secretA, "none"}, 0},
		{[]string{secretA, "none"}, []string{secretA, "none"}, 0},
		{[]string{secretA, "none"}, []string{secretA}, 0},
		{[]string{secretA}, []string{secretA, "none"}, 0},
		{[]string{secretA, secretB}, []string{secretA}, 0},
		{[]string{secretA, secretB}, []string{secretB, secretA}, 0},
		{[]string{secretB}, []string{secretA, secretB}, 0},
		{none, []string{secretA}, 1},
		{[]string{secretA}, none, 2},
		{[]string{secretB}, []string{secretA}, 1},
		{[]string{secretB, "none"}, []string{secretA}, 1},
		{[]string{secretB}, []string{secretA, "none"}, 1},
		{[]string{secretA, secretB}, []string{secretB}, 1},
	} {
		t.Run(fmt.Sprint(c.opener, "to", c.accepter), func(t *testing.T) {
			a := startNode(t, 1, transport.Protection{Secrets: secrets(t, c.opener...)})
			b := startNode(t, 2, transport.Protection{Secrets: secrets(t, c.accepter...)})
			if c.refused == 0 {
				a.awaitFrame(t, b, b.addr)
				return
			}
			err := a.awaitRefusal(t, b, b.addr, transport.RefusedSecret, c.refused)
			if !strings.Contains(err.Error(), "Config.Secrets") {
				t.Errorf("the error does not say what to do: %v", err)
			}
			if c.refused == 1 {
				until(t, "the refusal in the other's log", func() bool { return b.logged.Len() > 0 })
				for _, entry := range b.logged.All() {
					if text := fmt.Sprint(entry.ContextMap()); !strings.Contains(text, "Config.Secrets") ||
						strings.Contains(text, secretA) {
						t.Errorf("logged: %s", text)
					}
				}
			}
			if n := b.logged.Len(); n > 5 { // the log must be limited
				t.Errorf("%d lines were logged", n)
			}
		})
	}
}

// TestPeerTLSMatrix does the same for TLS.
func TestPeerTLSMatrix(t *testing.T) {
	later := time.Now().Add(time.Hour)
	ca, other := certs.NewCA(t, "nodes"), certs.NewCA(t, "clients")
	mine, foreign := loadCerts(t, ca, ca.Issue("node", later)), loadCerts(t, ca, other.Issue("client", later))
	for _, c := range []struct {
		opener, accepter transport.TLSMode
		certs            *wire.Certs // the opener's
		refused          uint64
		byTLS            bool
	}{
		{transport.TLSOff, transport.TLSOff, mine, 0, false},
		{transport.TLSOff, transport.TLSAllow, mine, 0, false},
		{transport.TLSAllow, transport.TLSOff, mine, 0, false},
		{transport.TLSAllow, transport.TLSAllow, mine, 0, true},
		{transport.TLSAllow, transport.TLSRequire, mine, 0, true},
		{transport.TLSRequire, transport.TLSAllow, mine, 0, true},
		{transport.TLSRequire, transport.TLSRequire, mine, 0, true},
		{transport.TLSAllow, transport.TLSAllow, foreign, 0, false},
		{transport.TLSOff, transport.TLSRequire, mine, 1, false},
		{transport.TLSRequire, transport.TLSOff, mine, 2, false},
		{transport.TLSRequire, transport.TLSRequire, foreign, 2, false},
		{transport.TLSRequire, transport.TLSAllow, foreign, 2, false},
		{transport.TLSAllow, transport.TLSRequire, foreign, 1, false},
	} {
		for _, secret := range [][]string{{}, {secretA}} {
			t.Run(fmt.Sprint(c.opener, " to ", c.accepter, c.certs == foreign, secret), func(t *testing.T) {
				a := startNode(t, 1, transport.Protection{
					TLS:     c.opener,
					Certs:   c.certs,
					Secrets: secrets(t, secret...),
				})
				b := startNode(t, 2, transport.Protection{TLS: c.accepter, Certs: mine, Secrets: secrets(t, secret...)})
				between := listenBetween(t, b.addr, nil)
				if c.refused != 0 {
					code := transport.RefusedTLS
					if len(secret) > 0 && c.refused == 1 {
						// Without a proof, the opener does not believe the reason of the refusal.
						code = transport.RefusedSecret
					}
					a.awaitRefusal(t, b, between.addr, code, c.refused)
					return
				}
				a.awaitFrame(t, b, between.addr)
				if plain := between.saw("frame"); plain == c.byTLS {
					t.Errorf("frames are readable in transit: %v", plain)
				}
				if c.opener == transport.TLSAllow && !c.byTLS &&
					a.logged.FilterMessageSnippet("without TLS").Len() == 0 {
					t.Error("a connection without TLS is not logged")
				}
			})
		}
	}
}

// TestPeerCertificates: neither side accepts an expired certificate, or one of another CA.
func TestPeerCertificates(t *testing.T) {
	t.Parallel()
	ca, other := certs.NewCA(t, "nodes"), certs.NewCA(t, "clients")
	later := time.Now().Add(time.Hour)
	mine, foreign := loadCerts(t, ca, ca.Issue("node", later)), loadCerts(t, other, other.Issue("node", later))
	// An expired certificate cannot be loaded, so it is loaded on a fake clock, which starts in the year 2000.
	files := ca.Issue("node", later)
	var ending *wire.Certs
	synctest.Test(t, func(t *testing.T) {
		ca.RenewFrom(files, "node", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
		ending = loadCerts(t, ca, files)
	})
	for name, pair := range map[string][2]*wire.Certs{"ended opener": {ending, mine}, "ended accepter": {mine, ending},
		"foreign opener": {foreign, mine}, "foreign accepter": {mine, foreign}} {
		t.Run(name, func(t *testing.T) {
			a := startNode(t, 1, transport.Protection{TLS: transport.TLSRequire, Certs: pair[0]})
			b := startNode(t, 2, transport.Protection{TLS: transport.TLSRequire, Certs: pair[1]})
			err := a.awaitRefusal(t, b, b.addr, transport.RefusedTLS, 2)
			if !strings.Contains(err.Error(), "certificate") {
				t.Errorf("the reason is missing: %v", err)
			}
		})
	}
}

// between is a proxy between two nodes that records their traffic.
type between struct {
	addr string
	mu   sync.Mutex
	all  [][]byte // by connection: from the opener
	back [][]byte // and to it
}

func (b *between) saw(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, sent := range b.all {
		if bytes.Contains(sent, []byte(text)) {
			return true
		}
	}
	return false
}

// listenBetween starts a proxy to addr. change may wrap the writer for the opener's data.
func listenBetween(t *testing.T, addr string, change func(io.Writer) io.Writer) *between {
	t.Helper()
	ln := listen(t, "127.0.0.1:0")
	t.Cleanup(func() { ln.Close() })
	b := &between{addr: ln.Addr().String()}
	go func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", addr)
			if err != nil {
				from.Close()
				continue
			}
			b.mu.Lock()
			n := len(b.all)
			b.all = append(b.all, nil)
			b.back = append(b.back, nil)
			b.mu.Unlock()
			var out io.Writer = to
			if change != nil {
				out = change(to)
			}
			go func() {
				defer to.Close()
				_, _ = io.Copy(out, io.TeeReader(from, &recorder{b, &b.all, n}))
			}()
			go func() {
				defer from.Close()
				_, _ = io.Copy(from, io.TeeReader(to, &recorder{b, &b.back, n}))
			}()
		}
	}()
	return b
}

type recorder struct {
	b    *between
	into *[][]byte
	n    int
}

func (r *recorder) Write(p []byte) (int, error) {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	(*r.into)[r.n] = append((*r.into)[r.n], p...)
	return len(p), nil
}

// TestReplayIsRefused replays recorded streams, from either side.
func TestReplayIsRefused(t *testing.T) {
	p := transport.Protection{Secrets: secrets(t, secretA)}
	a, b := startNode(t, 1, p), startNode(t, 2, p)
	between := listenBetween(t, b.addr, nil)
	a.awaitFrame(t, b, between.addr)
	err := a.SendSnapshot(2, func(emit func([]byte) error) error { return emit([]byte("a chunk of a snapshot")) })
	if err != nil {
		t.Fatal(err)
	}
	// A frame that is still on its way would later count as a replayed one.
	until(t, "all streams are open, and all frames have arrived", func() bool {
		stats := a.Peers()[2]
		return stats.Connects >= uint64(transport.Classes) && uint64(b.received()) == stats.SentFrames
	})
	a.TCP.Close()
	before, chunks := b.received(), len(b.chunks)
	between.mu.Lock()
	streams := append(append([][]byte{}, between.all...), between.back...)
	between.mu.Unlock()
	for i, stream := range streams {
		conn, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write(stream) // b may have closed it already
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
		answer, _ := io.ReadAll(conn)
		conn.Close()
		if bytes.Contains(answer, []byte(`"From":2`)) {
			t.Errorf("stream %d gets a hello when it is replayed: %q", i, answer)
		}
	}
	if b.received() != before || len(b.chunks) != chunks {
		t.Error("replayed data was accepted")
	}
	if len(streams) < 8 {
		t.Errorf("only %d streams were recorded", len(streams))
	}
}

// TestReflectionIsRefused connects a node to a mirror instead of a peer.
func TestReflectionIsRefused(t *testing.T) {
	a := startNode(t, 1, transport.Protection{Secrets: secrets(t, secretA)})
	mirror := listen(t, "127.0.0.1:0")
	defer mirror.Close()
	go func() { // returns everything to its sender
		for {
			conn, err := mirror.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	a.SetPeers(map[uint64]string{2: mirror.Addr().String()})
	until(t, "a refusal", func() bool { return a.refusal() != nil })
	if refused := a.refusal(); a.up != 0 || refused.Code != transport.RefusedSecret {
		t.Errorf("a mirror is accepted, or refused for another reason: %v", refused)
	}
}

// meddler changes complete records on their way.
type meddler struct {
	w      io.Writer
	buf    []byte
	meddle func(record []byte, n int) [][]byte // returns what is sent instead of record n, counted from 0
	n      int
}

func (m *meddler) Write(p []byte) (int, error) {
	m.buf = append(m.buf, p...)
	for len(m.buf) >= 4 {
		head := recordHead
		if m.n >= sealedFrom {
			head = sealedHead
		}
		size := head + int(binary.BigEndian.Uint32(m.buf))
		if len(m.buf) < size {
			break
		}
		for _, r := range m.meddle(bytes.Clone(m.buf[:size]), m.n) {
			if _, err := m.w.Write(r); err != nil {
				return 0, err
			}
		}
		m.buf = m.buf[size:]
		m.n++
	}
	return len(p), nil
}

const (
	recordHead, sealedHead = 8, 20
	sealedFrom             = 2 // the opener's first two records have no MAC
)

// TestChangedRecordsEndTheStream: changed, missing, repeated and reordered records are never delivered, and the
// stream ends.
func TestChangedRecordsEndTheStream(t *testing.T) {
	var held []byte
	for name, meddle := range map[string]func(r []byte, n int) [][]byte{
		"a bit of a body": func(r []byte, n int) [][]byte {
			r[len(r)-1] ^= 1
			return [][]byte{r}
		},
		"a bit of a tag": func(r []byte, n int) [][]byte {
			r[5] ^= 1
			return [][]byte{r}
		},
		"a shorter length": func(r []byte, n int) [][]byte {
			r[3]--
			return [][]byte{r[:len(r)-1]}
		},
		"left out":         func(r []byte, n int) [][]byte { return nil },
		"repeated":         func(r []byte, n int) [][]byte { return [][]byte{r, r} },
		"one of their own": func(r []byte, n int) [][]byte { return [][]byte{forged("a frame of mine"), r} },
		"exchanged": func(r []byte, n int) [][]byte {
			held = r
			return nil
		},
		"without their tag": func(r []byte, n int) [][]byte { return [][]byte{checksummed(r[sealedHead:])} },
	} {
		t.Run(name, func(t *testing.T) {
			p := transport.Protection{Secrets: secrets(t, secretA)}
			a, b := startNode(t, 1, p), startNode(t, 2, p)
			var streams atomic.Int32
			var first atomic.Int32 // frames of the first bulk stream before the manipulation
			between := listenBetween(t, b.addr, func(w io.Writer) io.Writer {
				streams.Add(1)
				return &meddler{w: w, meddle: func(r []byte, n int) [][]byte {
					if len(held) > 0 && n == sealedFrom+6 {
						r, held = append(r, held...), nil
						return [][]byte{r}
					}
					if n == sealedFrom+5 && bytes.Contains(r, []byte("frame")) {
						first.Add(1)
						return meddle(r, n)
					}
					return [][]byte{r}
				}}
			})
			a.SetPeers(map[uint64]string{2: between.addr})
			until(t, "the manipulation, and a new stream", func() bool {
				a.Send(2, transport.Bulk, fmt.Appendf(nil, "frame"))
				return first.Load() > 0 && streams.Load() > int32(transport.Classes)
			})
			b.mu.Lock()
			defer b.mu.Unlock()
			// Each stream has delivered five frames before the manipulation, and possibly the repeated one.
			allowed := int(streams.Load()) * 6
			for _, frame := range b.frames {
				if string(frame) != "\x01frame" {
					t.Errorf("delivered: %q", frame)
				}
			}
			if len(b.frames) > allowed {
				t.Errorf("%d frames were delivered by %d streams", len(b.frames), streams.Load())
			}
		})
	}
}

// checksummed returns a record with only a checksum.
func checksummed(body []byte) []byte {
	r := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	r = binary.BigEndian.AppendUint32(r, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	return append(r, body...)
}

// forged returns a record with an invalid tag.
func forged(body string) []byte {
	r := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	return append(append(r, make([]byte, wire.TagBytes)...), body...)
}

// TestPeersWithoutSecretAreRefused sends valid ids without the secret, and invalid proofs.
func TestPeersWithoutSecretAreRefused(t *testing.T) {
	b := startNode(t, 2, transport.Protection{Secrets: secrets(t, secretA)})
	hello := func(change func(h *transport.Hello), nonce []byte, snapshot bool) []byte {
		h := transport.Hello{Version: 1, VersionMin: 1, ClusterID: 9, From: 1, To: 2, Incarnation: 1}
		if change != nil {
			change(&h)
		}
		body, err := json.Marshal(map[string]any{"Hello": h, "Nonce": nonce, "Snapshot": snapshot})
		if err != nil {
			t.Fatal(err)
		}
		return checksummed(body)
	}
	nonce := wire.NewNonce()
	frame := checksummed([]byte("a frame"))
	for name, said := range map[string][][]byte{
		"no proof":             {hello(nil, nil, false), frame},
		"no proof, a snapshot": {hello(nil, nil, true), frame, checksummed(nil)},
		"an empty proof":       {hello(nil, nonce, false), checksummed(nil), frame},
		"a proof of zeroes":    {hello(nil, nonce, false), checksummed(make([]byte, wire.ProofBytes)), frame},
		"a snapshot, zeroes":   {hello(nil, nonce, true), checksummed(make([]byte, wire.ProofBytes)), frame},
		"a short nonce":        {hello(nil, nonce[:31], false), checksummed(make([]byte, wire.ProofBytes)), frame},
		"another cluster": {hello(func(h *transport.Hello) { h.ClusterID = 8 }, nonce, false),
			checksummed(nonce), frame},
		"another incarnation": {hello(func(h *transport.Hello) { h.Incarnation = 8 }, nonce, false),
			checksummed(nonce), frame},
		"the challenge as proof":  {hello(nil, nonce, false), hello(nil, nonce, false), frame},
		"an oversized hello":      {checksummed(bytes.Repeat([]byte(" "), 5000)), frame},
		"a hello that is no JSON": {checksummed([]byte("{")), frame},
	} {
		conn, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range said {
			_, _ = conn.Write(part)
		}
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
		answer, err := io.ReadAll(conn)
		if ne := (net.Error)(nil); err != nil && asTimeout(err, &ne) {
			t.Errorf("%s: the connection is left open", name)
		}
		conn.Close()
		if bytes.Contains(answer, []byte(`"From":2`)) || bytes.Contains(answer, []byte("Incarnation\":2")) {
			t.Errorf("%s: the node identifies itself: %q", name, answer)
		}
	}
	if b.received() != 0 || len(b.chunks) != 0 {
		t.Error("a stranger's frame was accepted")
	}
}

func asTimeout(err error, as *net.Error) bool {
	ne, ok := err.(net.Error)
	*as = ne
	return ok && ne.Timeout()
}

// TestDowngradeIsRefused: an attacker who removes the nonces, or answers instead of the node, can't make
// either side continue without the secret. Neither side believes a forged refusal.
func TestDowngradeIsRefused(t *testing.T) {
	p := transport.Protection{Secrets: secrets(t, secretA)}
	t.Run("nonces taken away", func(t *testing.T) {
		a, b := startNode(t, 1, p), startNode(t, 2, p)
		between := listenBetween(t, b.addr, func(w io.Writer) io.Writer {
			return &meddler{w: w, meddle: func(r []byte, n int) [][]byte {
				var said map[string]any
				if n > 0 || json.Unmarshal(r[recordHead:], &said) != nil {
					return [][]byte{r}
				}
				delete(said, "Nonce")
				body, _ := json.Marshal(said)
				return [][]byte{checksummed(body)}
			}}
		})
		a.awaitRefusal(t, b, between.addr, transport.RefusedSecret, 1)
	})
	for name, answer := range map[string]any{
		"a greeting": map[string]any{
			"Hello": transport.Hello{Version: 1, ClusterID: 9, From: 2, To: 1, Incarnation: 2},
		},
		"a refusal for removal": map[string]any{
			"Refused": transport.RefusedError{Code: transport.RefusedRemoved, Node: 1, Detail: "gone"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNode(t, 1, p), startNode(t, 2, p)
			body, err := json.Marshal(answer)
			if err != nil {
				t.Fatal(err)
			}
			impostor := listen(t, "127.0.0.1:0")
			defer impostor.Close()
			go func() {
				for {
					conn, err := impostor.Accept()
					if err != nil {
						return
					}
					go func() {
						defer conn.Close()
						_, _ = conn.Write(checksummed(body))
						_, _ = io.Copy(io.Discard, conn)
					}()
				}
			}()
			a.SetPeers(map[uint64]string{2: impostor.Addr().String()})
			until(t, "a refusal", func() bool { return a.refusal() != nil })
			if refused := a.refusal(); refused.Code != transport.RefusedSecret || a.up != 0 {
				t.Errorf("the forged answer counts as %v", refused)
			}
			_ = b
		})
	}
}

// TestSlowHandshakesDelayNobody opens more connections than the limit of handshakes, and sends little or
// nothing on them.
func TestSlowHandshakesDelayNobody(t *testing.T) {
	ca := certs.NewCA(t, "nodes")
	p := transport.Protection{
		TLS:     transport.TLSRequire,
		Certs:   loadCerts(t, ca, ca.Issue("node", time.Now().Add(time.Hour))),
		Secrets: secrets(t, secretA),
	}
	a, b := startNode(t, 1, p), startNode(t, 2, p)
	stop := make(chan struct{})
	var opened, ended atomic.Int32
	var strangers sync.WaitGroup
	for i := range 8 {
		strangers.Go(func() {
			var conns []net.Conn
			for range 100 {
				conn, err := net.Dial("tcp", b.addr)
				if err != nil {
					return
				}
				opened.Add(1)
				conns = append(conns, conn)
				if i%2 == 0 {
					_, _ = conn.Write([]byte{0x16, 3, 1})
				}
			}
			for _, conn := range conns {
				_ = conn.SetReadDeadline(time.Now().Add(timeout))
				if _, err := conn.Read(make([]byte, 1)); err != nil {
					if ne := (net.Error)(nil); !asTimeout(err, &ne) {
						ended.Add(1)
					}
				}
				conn.Close()
			}
			<-stop
		})
	}
	until(t, "the strangers", func() bool { return opened.Load() > 400 })
	a.awaitFrame(t, b, b.addr)
	until(t, "the end of every stranger's connection", func() bool { return ended.Load() == 800 })
	close(stop)
	strangers.Wait()
	if n := b.logged.Len(); n > 50 {
		t.Errorf("%d lines were logged", n)
	}
}

// TestTLSVersionsOfPeers: all nodes run this program, so old TLS versions are not accepted.
func TestTLSVersionsOfPeers(t *testing.T) {
	ca := certs.NewCA(t, "nodes")
	pair := ca.Issue("node", time.Now().Add(time.Hour))
	b := startNode(t, 2, transport.Protection{TLS: transport.TLSRequire, Certs: loadCerts(t, ca, pair)})
	cfg := ca.Client(pair)
	cfg.MaxVersion = tls.VersionTLS12
	if conn, err := tls.Dial("tcp", b.addr, cfg); err == nil {
		conn.Close()
		t.Error("TLS 1.2 is accepted")
	}
}

// FuzzHandshake: no input from a stranger causes a panic or is delivered.
func FuzzHandshake(f *testing.F) {
	opening := []byte(`{"Hello":{"Version":1,"VersionMin":1,"ClusterID":9,"From":1,"To":2,"Incarnation":1},"Nonce":"` +
		`AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}`)
	f.Add(opening, make([]byte, wire.ProofBytes), []byte("frame"))
	f.Add(opening[:len(opening)-1], []byte{}, []byte{})
	f.Add([]byte(`{"Hello":{"From":18446744073709551615},"Snapshot":true}`), []byte("x"), []byte("chunk"))
	f.Add([]byte("\x16\x03\x01"), []byte{}, []byte{})
	f.Add([]byte(`{"Nonce":"AA=="}`), bytes.Repeat([]byte{0xff}, 64), []byte{})
	s, err := wire.ParseSecrets(secretA)
	if err != nil {
		f.Fatal(err)
	}
	b := startNode(f, 2, transport.Protection{Secrets: s})
	f.Fuzz(func(t *testing.T, opening, proof, frame []byte) {
		conn, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, body := range [][]byte{opening, proof, frame} {
			_, _ = conn.Write(checksummed(body))
		}
		_ = conn.(*net.TCPConn).CloseWrite()
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
		answer, _ := io.ReadAll(conn)
		if bytes.Contains(answer, []byte(`"From":2`)) || b.received() != 0 || len(b.chunks) != 0 {
			t.Fatalf("the stranger got in: %q", answer)
		}
	})
}

// fullListener can't accept connections, as if too many files were open.
type fullListener struct{ net.Listener }

func (fullListener) Accept() (net.Conn, error) { return nil, syscall.EMFILE }

// TestAcceptFails: peers that nobody hears must not be the only sign of it.
func TestAcceptFails(t *testing.T) {
	core, logged := observer.New(zap.WarnLevel)
	tr := transport.NewTCP(fullListener{listen(t, "127.0.0.1:0")}, transport.Protection{Logger: zap.New(core)})
	if err := tr.Start(&endpoint{id: 1, cluster: 9}); err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	until(t, "the reason is logged", func() bool {
		return len(logged.FilterField(zap.Error(syscall.EMFILE)).All()) > 0
	})
}
