package follow

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/command"
)

const (
	// connectTime is how long a connection may take, and askTime the answer to a question.
	connectTime, askTime = 3 * time.Second, 15 * time.Second
)

// ErrRedoubt is why a node of Redoubt is not followed: it may be one of this cluster, under another address.
var ErrRedoubt = errors.New("it is a node of Redoubt, and only Redis and Valkey can be followed")

// source is a connection to a server at which the node has logged in.
type source struct {
	net.Conn
	client   redis.Conn
	password string
	cluster  bool // it is a node of a Redis Cluster
}

// Check returns why the server at an address can't be followed by this node.
func (f *Follower) Check(ctx context.Context, addr string) error {
	if _, err := f.masters(ctx, addr); err != nil {
		return err
	}
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	s, err := f.open(ctx, addr)
	if err != nil {
		return err
	}
	// Without their arguments these do nothing. Managed services take them away.
	for _, name := range []string{"REPLCONF", "PSYNC"} {
		if _, err := s.ask(name); isRefusal(err, "NOPERM", unknownCommand) {
			return fmt.Errorf("%s does not take this node as a replica: %w", addr, err)
		}
	}
	return nil
}

// masters returns the server at an address, or all masters of its cluster.
func (f *Follower) masters(ctx context.Context, addr string) ([]command.Master, error) {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	s, err := f.open(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	if !s.cluster {
		return []command.Master{{Addr: addr}}, nil
	}
	masters, err := s.clusterMasters(addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	return masters, nil
}

// open connects to a server that can be followed. The connection is closed when ctx ends.
func (f *Follower) open(ctx context.Context, addr string) (*source, error) {
	conn, err := f.dialer.Dial(ctx, addr, connectTime)
	if err != nil {
		return nil, err
	}
	login := f.Login()
	s := &source{Conn: conn, password: login.Password}
	context.AfterFunc(ctx, func() { conn.Close() })
	if cfg := login.TLS; cfg != nil {
		if cfg.ServerName == "" {
			cfg = cfg.Clone()
			cfg.ServerName, _, _ = net.SplitHostPort(addr)
		}
		s.Conn = tls.Client(conn, cfg)
	}
	s.client = redis.NewConn(s.Conn, askTime, askTime)
	_ = conn.SetDeadline(time.Now().Add(askTime)) // for the handshake of TLS; it fails only if the connection is closed
	if err = s.logIn(login); err == nil {
		err = s.identify()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

// ask sends a command and returns its reply. An error does not have the password, which a server may repeat.
func (s *source) ask(name string, args ...any) (any, error) {
	reply, err := s.client.Do(name, args...)
	var refusal redis.Error
	switch {
	case errors.As(err, &refusal) && s.password != "":
		return nil, redis.Error(strings.ReplaceAll(string(refusal), s.password, "(redacted)"))
	case err != nil && refusal == "":
		return nil, fmt.Errorf("no answer to %s (see tls-replication if the server wants TLS): %w", name, err)
	}
	return reply, err
}

// isRefusal says whether the server has answered with an error that begins with one of these texts.
func isRefusal(err error, texts ...string) bool {
	var refusal redis.Error
	return errors.As(err, &refusal) && slices.ContainsFunc(texts, func(text string) bool { return strings.HasPrefix(string(refusal), text) })
}

const unknownCommand = "ERR unknown command"

func (s *source) logIn(login Login) (err error) {
	switch {
	case login.User != "":
		_, err = s.ask("AUTH", login.User, login.Password)
	case login.Password != "":
		_, err = s.ask("AUTH", login.Password)
	}
	if isRefusal(err, unknownCommand) { // it quotes a part of the password
		err = redis.Error(unknownCommand)
	}
	if isRefusal(err, "") {
		return fmt.Errorf("it refuses masteruser and masterauth of this node: %w", err)
	}
	return err
}

// identify finds out what kind of server it is.
func (s *source) identify() error {
	info, err := s.info("server")
	mode := info["redis_mode"] + info["server_mode"]
	if isRefusal(err, "NOPERM", unknownCommand) { // a user for replicas need not have the right to INFO
		if _, err = s.ask("RAFT"); !isRefusal(err, unknownCommand) && isRefusal(err, "") {
			return ErrRedoubt
		}
		var hello []any
		hello, err = redis.Values(s.ask("HELLO", 2))
		for i := 0; i+1 < len(hello); i += 2 {
			if name, _ := redis.String(hello[i], nil); name == "mode" {
				mode, _ = redis.String(hello[i+1], nil)
			}
		}
	}
	switch {
	case isRefusal(err, "NOAUTH"):
		return errors.New("it wants a password: set masterauth on all nodes")
	case err != nil:
		return err
	case info["redoubt_version"] != "":
		return ErrRedoubt
	case mode == "sentinel":
		return errors.New("it is a Sentinel: give the address of its master")
	}
	s.cluster = strings.Contains(mode, "cluster")
	return nil
}

// info returns the fields of a section of INFO.
func (s *source) info(section string) (map[string]string, error) {
	text, err := redis.String(s.ask("INFO", section))
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields, err
}
