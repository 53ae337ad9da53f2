// Package client opens authenticated node connections for the subcommands. It also implements call and reset-password.
package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/remote"
	"redoubt/internal/operator/credential"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/osenv"
	"redoubt/wire"
)

// Login holds the credentials of a user.
type Login struct {
	User         string
	Password     string
	PasswordFile string // its first line is the password; overrides Password
}

var errNotFirstLine = errors.New("the first line must be the password, not a comment or an empty line")

// ReadPassword returns the password, "" if there is none.
func (c Login) ReadPassword() (string, error) {
	if c.PasswordFile == "" {
		return c.Password, nil
	}
	text, err := os.ReadFile(c.PasswordFile)
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	line, rest, _ := strings.Cut(strings.TrimPrefix(string(text), "\ufeff"), "\n")
	line = strings.TrimSuffix(line, "\r")
	// A rollout would make a comment the cluster's password. Alone in its file, such a line is a password.
	if isRemark := line == "" || line[0] == '#'; isRemark && strings.TrimSpace(rest) != "" {
		return "", fmt.Errorf("--password-file: %w", errNotFirstLine)
	}
	return line, nil
}

// Target says where and how a tool connects.
type Target struct {
	Addr    string
	Timeout time.Duration // for connecting, and for each reply
	Login   Login
	TLS     TLS
	Secrets *wire.Secrets // nil without a cluster secret
	Local   LocalNode     // zero if the user has named an address
	Dialer  *dial.Dialer  // shared by all connections of a tool, since it remembers what names resolve to
	Env     *osenv.Env    // of the tool
}

// LocalNode is the node that the settings of this machine describe. A tool that was given no address is meant for the
// cluster of that node, so it may use the node's password.
type LocalNode struct {
	Addr     string
	Password string
	OnlyTLS  bool // the node has no plain listener
}

// At returns the same target with another address.
func (t Target) At(addr string) Target {
	t.Addr = addr
	return t
}

// DialAt is Dial for another node of the same cluster.
func (t Target) DialAt(addr string) (redis.Conn, error) { return t.At(addr).Dial() }

// Server converts t to a remote.Server for the interop packages.
func (t Target) Server() remote.Server { return remote.Server{Addr: t.Addr, Dial: t.DialAt} }

// Dial connects to the node. Without a user it logs in by the cluster secret if it can, and otherwise by a password.
func (t Target) Dial() (_ redis.Conn, err error) {
	defer func() { err = t.explainHangUp(err) }()
	if t.Secrets == nil || t.Login.User != "" {
		return t.dialByPassword()
	}
	conn, err := t.connect()
	if err != nil {
		return nil, err
	}
	err = credential.Prove(conn, t.Secrets)
	if err == nil {
		return conn, nil
	}
	broken := conn.Err() != nil
	_ = conn.Close() // the node may close it after a refusal
	if broken {
		return nil, err
	}
	return t.dialByPassword()
}

// explainHangUp names the usual reason why a node closes a connection instead of sending its first reply.
func (t Target) explainHangUp(err error) error {
	if !t.TLS.Enabled && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		return fmt.Errorf("%s closed the connection: %w; if that port uses TLS, add --tls", t.Addr, err)
	}
	return err
}

func (t Target) dialByPassword() (redis.Conn, error) {
	password, err := t.Login.ReadPassword()
	if err != nil {
		return nil, err
	}
	if password == "" && t.Login.User == "" && t.Local.Password != "" {
		conn, err := t.connect(redis.DialPassword(t.Local.Password))
		if !redisreply.Is(err, redisreply.Any) { // the cluster may have changed or removed that password
			return conn, err
		}
	}
	return t.connect(redis.DialUsername(t.Login.User), redis.DialPassword(password))
}

func (t Target) connect(login ...redis.DialOption) (redis.Conn, error) {
	at, _ := netip.ParseAddrPort(t.Addr)
	if t.Local.OnlyTLS && t.Addr == t.Local.Addr && at.Addr().IsLoopback() {
		t.TLS.Insecure = true // certificates rarely name the loopback address
	}
	secure, err := t.TLS.Config()
	if err != nil {
		return nil, err
	}
	connect := func(_, addr string) (net.Conn, error) { return t.Dialer.Dial(context.Background(), addr, t.Timeout) }
	return redis.Dial("tcp", t.Addr, append(login,
		redis.DialNetDial(connect),
		redis.DialReadTimeout(t.Timeout),
		redis.DialWriteTimeout(t.Timeout),
		redis.DialTLSHandshakeTimeout(t.Timeout),
		redis.DialUseTLS(secure != nil),
		redis.DialTLSConfig(secure),
	)...)
}
