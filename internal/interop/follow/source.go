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

	"redoubt/internal/command/following"
	"redoubt/internal/redis/redisreply"
)

const (
	// dialTimeout is the timeout of a connection attempt, and commandTimeout that of a command.
	dialTimeout, commandTimeout = 3 * time.Second, 15 * time.Second
)

// ErrRedoubt means that the source is a Redoubt node. It is rejected because it could be a member of this cluster under
// another address.
var ErrRedoubt = errors.New("it is a node of Redoubt, and only Redis and Valkey can be followed")

// source is a connection to a server, after authentication.
type source struct {
	net.Conn
	client            redis.Conn
	password          string
	cluster           bool // it is a node of a Redis Cluster
	major             int  // major version; 0 if unknown
	clampsEntriesRead bool // it caps the ENTRIESREAD of XGROUP, as Redis does since 8.2.2
}

// Check returns an error if this node cannot follow the server at addr.
func (f *Follower) Check(ctx context.Context, addr string) error {
	masters, err := f.masters(ctx, addr)
	for i := 0; err == nil && i < len(masters); i++ {
		err = f.visit(ctx, masters[i].Addr, (*source).checkTakesReplica)
	}
	return err
}

// checkTakesReplica returns an error if the server would reject the commands of a replica, as managed services do. It
// sends them with arguments that have no effect.
func (s *source) checkTakesReplica() error {
	var psync []any
	if s.major >= 7 {
		// Permissions are checked only if the arity is valid. Older servers would start a full sync on these arguments.
		psync = []any{"?", "no-offset"}
	}
	refusals := []redisreply.Cause{redisreply.NoPerm, redisreply.NoMasterLink, redisreply.UnknownCommand}
	_, err := s.do("REPLCONF")
	if !redisreply.Is(err, refusals...) {
		_, err = s.do("PSYNC", psync...)
	}
	if redisreply.Is(err, refusals...) {
		return fmt.Errorf("it does not take this node as a replica: %w", err)
	}
	return nil
}

// masters returns the server at an address, or all masters of its cluster.
func (f *Follower) masters(ctx context.Context, addr string) (masters []following.Master, err error) {
	err = f.visit(ctx, addr, func(s *source) (err error) {
		if s.cluster {
			masters, err = s.clusterMasters(addr)
			return err
		}
		info, _ := redisreply.ToInfo(s.do("INFO", "replication")) // there are no fields after an error
		masters = []following.Master{{Addr: addr, Peers: replicasOf(info)}}
		return nil
	})
	return masters, err
}

// visit calls use with a connection to a server, and adds the address to an error.
func (f *Follower) visit(ctx context.Context, addr string, use func(s *source) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := f.open(ctx, addr)
	if err == nil {
		err = use(s)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", addr, err)
	}
	return nil
}

// open connects to a server that can be followed. The connection is closed when ctx ends.
func (f *Follower) open(ctx context.Context, addr string) (*source, error) {
	return f.openWith(ctx, addr, (*source).logIn)
}

func (f *Follower) openWith(ctx context.Context, addr string, logIn func(*source, Login) error) (*source, error) {
	conn, err := f.Dialer.Dial(ctx, addr, dialTimeout)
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
	s.client = redis.NewConn(s.Conn, commandTimeout, commandTimeout)
	// Bound the TLS handshake. SetDeadline fails only if the connection is closed.
	_ = conn.SetDeadline(time.Now().Add(commandTimeout))
	if err = logIn(s, login); err == nil {
		err = s.identify()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

// do sends a command and returns its reply. It redacts the password from errors, since a server may echo it.
func (s *source) do(name string, args ...any) (any, error) {
	reply, err := s.client.Do(name, args...)
	var refusal redis.Error
	switch {
	case errors.As(err, &refusal) && s.password != "":
		return nil, redis.Error(strings.ReplaceAll(string(refusal), s.password, "(redacted)"))
	case err != nil && refusal == "":
		return nil, fmt.Errorf("no answer to %s (see tls-replication if the server requires TLS): %w", name, err)
	}
	return reply, err
}

const unknownCommand = "ERR unknown command"

func (s *source) logIn(login Login) (err error) {
	switch {
	case login.User != "":
		_, err = s.do("AUTH", login.User, login.Password)
	case login.Password != "":
		_, err = s.do("AUTH", login.Password)
	}
	if redisreply.Is(err, redisreply.UnknownCommand) { // it quotes a part of the password
		err = redis.Error(unknownCommand)
	}
	if redisreply.Is(err, redisreply.Any) {
		return fmt.Errorf("it rejects this node's masteruser and masterauth: %w", err)
	}
	return err
}

// logInIfAsked sends the password only to a server that demands it for an inspection. The address that a replica
// announces may lead to an unrelated program, for example behind NAT.
func (s *source) logInIfAsked(login Login) error {
	_, err := s.do("INFO", "replication")
	if err == nil {
		_, err = s.do("CONFIG", "GET", "min-replicas-*")
	}
	if redisreply.Is(err, redisreply.NoAuth, redisreply.NoPerm) {
		return s.logIn(login)
	}
	return s.client.Err()
}

// identify detects the server's type.
func (s *source) identify() error {
	info, err := redisreply.ToInfo(s.do("INFO", "server"))
	mode := info.Text("redis_mode") + info.Text("server_mode")
	version := info.Text("redis_version")
	valkey := false // Valkey reports itself as Redis 7.2 in INFO
	if redisreply.Is(err, redisreply.NoPerm, redisreply.UnknownCommand) {
		// A replication user may lack permission to run INFO.
		if _, err = s.do("RAFT"); !redisreply.Is(err, redisreply.UnknownCommand) &&
			redisreply.Is(err, redisreply.Any) {
			return ErrRedoubt
		}
		var hello redisreply.Fields
		hello, err = redisreply.ToFields(s.do("HELLO", 2))
		mode = hello.Text("mode")
		version = hello.Text("version")
		valkey = hello.Text("server") == "valkey"
	}
	switch {
	case redisreply.Is(err, redisreply.NoAuth):
		return errors.New("it requires a password: set masterauth on all nodes")
	case err != nil:
		return err
	case info.Text("redoubt_version") != "":
		return ErrRedoubt
	case mode == "sentinel":
		return errors.New("it is a Sentinel: give the address of its master")
	}
	s.cluster = strings.Contains(mode, "cluster")
	var minor, patch int
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &s.major, &minor, &patch) // what is missing stays 0
	s.clampsEntriesRead = !valkey && slices.Compare([]int{s.major, minor, patch}, []int{8, 2, 2}) >= 0
	return nil
}
