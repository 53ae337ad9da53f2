package transport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/internal/system/await"
	"redoubt/internal/system/network"
	"redoubt/wire"
)

// TLSMode controls whether nodes use TLS with each other. Change it one step at a time (off, allow, require, or the
// reverse), and complete each step on all nodes before starting the next.
type TLSMode string

// The values of TLSMode.
const (
	TLSOff     TLSMode = "off"     // TLS is neither used nor accepted
	TLSAllow   TLSMode = "allow"   // TLS is used with nodes that support it; others are connected without
	TLSAuto    TLSMode = "auto"    // as TLSAllow until SettleTLS, and then as TLSRequire
	TLSRequire TLSMode = "require" // connections without TLS are refused
)

// Protection indicates how the streams between nodes are protected. The zero value means no protection.
type Protection struct {
	TLS TLSMode // "" means TLSOff
	// Certs holds the node's certificate, which it shows as client and as server, and the CA of all nodes. That CA must
	// not sign anything else. Certs is required unless TLS is off.
	Certs *wire.Certs
	// Secrets holds the secrets of the cluster. If it is nil no proof is required.
	Secrets *wire.Secrets
	// Logger receives rejected connections, at a limited rate. It may be nil.
	Logger *zap.Logger
}

const (
	// At most refusedLogMax rejected connections of each kind are logged per refusedLogEvery.
	refusedLogEvery, refusedLogMax = 10 * time.Second, 3
)

func (p Protection) withDefaults() Protection {
	if p.TLS == "" {
		p.TLS = TLSOff
	}
	if p.Logger == nil {
		p.Logger = zap.NewNop()
	}
	p.Logger = p.Logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, refusedLogEvery, refusedLogMax, 0)
	}))
	return p
}

// tlsRecord is the first byte of a TLS connection. A plaintext stream cannot start with it, since the record length
// would exceed helloMax.
const tlsRecord = 0x16

// secureAccepted detects whether an incoming connection uses TLS, checks that against the mode, and performs the TLS
// handshake if needed.
func (t *TCP) secureAccepted(s *stream) error {
	first, err := s.r.Peek(1)
	if err != nil {
		return err
	}
	isTLS := first[0] == tlsRecord
	switch mode := t.tls.currentMode(); {
	case isTLS && mode == TLSOff:
		if hello, _ := s.r.Peek(s.r.Buffered()); bytes.Contains(hello, []byte(network.ProbeName)) {
			return io.EOF // like a port scan
		}
		return t.refuseTLS("has Config.PeerTLS off, but received a TLS connection: set it to allow on all nodes first")
	case !isTLS && mode == TLSRequire:
		return t.refuseTLS("has Config.PeerTLS require, but received a connection without TLS: " +
			"set it to allow or require on the others, too")
	case !isTLS && t.tls.required():
		return t.refuseTLS("has Config.PeerTLS auto and has seen TLS at all nodes, but received a connection " +
			"without TLS: CONFIG SET peer-tls allow admits it")
	case !isTLS:
		return nil
	}
	return s.startTLS(t.ctx, func(conn net.Conn) *tls.Conn {
		return tls.Server(conn, t.protect.Certs.Server(wire.AuthYes, tls.VersionTLS13))
	})
}

// refuseTLS rejects a peer that has not identified itself.
func (t *TCP) refuseTLS(why string) error {
	if !await.IsClosed(t.started) {
		return Refuse(RefusedTLS, 0, "a starting node %s", why)
	}
	return Refuse(RefusedTLS, 0, "node %d %s", t.handler.Hello(0).From, why)
}

// logRefused logs a rejected connection.
func (t *TCP) logRefused(addr net.Addr, err error) {
	// Port scans and health checks close without sending anything.
	if t.ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, errNotStarted) {
		return
	}
	t.protect.Logger.Warn("incoming connection rejected", zap.Stringer("from", addr), zap.Error(err))
}
