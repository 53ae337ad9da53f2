package join

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strings"
	"time"

	"redoubt/internal/node/oneline"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/raftnode"
	"redoubt/wire"
)

const (
	// dialTimeout bounds the time to connect to one address.
	dialTimeout = 2 * time.Second
	// replyMax limits the size of a reply, which is a list of members, in bytes.
	replyMax = 1 << 20
)

// Client asks a running cluster to admit a node.
type Client struct {
	RaftAddr, ClientAddr string // the advertised addresses
	Commands             []byte // describes the application's custom commands
	Learner              bool   // the node is to remain a learner
	VersionLimit         uint32 // see raftnode.Config

	Network        network.Network // nil: network.System
	TLS            *tls.Config     // nil: plain TCP
	User, Password string
	Secrets        *wire.Secrets // nil: the cluster has no secret
	Timeout        time.Duration // for one attempt at one address
}

func (c *Client) network() network.Network { return cmp.Or(c.Network, network.System) }

// Join asks each address of the seeds, which are client addresses, to admit the incarnation as a new member. It returns
// the encoded membership. After an error the admission may still happen, so the next attempt must have the same
// incarnation.
func (c *Client) Join(ctx context.Context, seeds []string, incarnation uint64) ([]byte, error) {
	offer := func(version uint32) ([]byte, error) {
		request := c.request(incarnation, version)
		if c.Learner {
			request[3] += LearnerSuffix
		}
		return c.Ask(ctx, seeds, request)
	}
	members, err := offer(c.VersionLimit)
	if errors.Is(err, errPastVersion) && c.VersionLimit < raftnode.VersionMax {
		members, err = offer(raftnode.VersionMax)
	}
	if err != nil {
		return nil, err
	}
	_, _, err = raftnode.FindMember(members, incarnation)
	return members, err
}

// request returns the arguments of RAFT JOIN.
func (c *Client) request(incarnation uint64, version uint32) []string {
	return []string{
		c.RaftAddr, c.ClientAddr, fmt.Sprintf("%016x", incarnation), fmt.Sprint(version), string(c.Commands),
	}
}

// target is one address of a seed, and the host name that the seed's certificate must have.
type target struct{ host, addr string }

// resolve yields the addresses of the seeds, or an error for a seed that has none.
func (c *Client) resolve(ctx context.Context, seeds []string) iter.Seq2[target, error] {
	return func(yield func(target, error) bool) {
		for _, seed := range seeds {
			var addrs []string
			host, port, err := net.SplitHostPort(seed)
			if err == nil {
				addrs, err = c.network().LookupHost(ctx, host)
			}
			if err != nil && !yield(target{}, err) {
				return
			}
			for addr := range c.reachableFirst(ctx, addrs, port) {
				if !yield(target{host, addr}, nil) {
					return
				}
			}
		}
	}
}

// reachableFirst yields host:port addresses, with unreachable ones last. A service name may still resolve to deleted
// pods, each of which would cost dialTimeout.
func (c *Client) reachableFirst(ctx context.Context, ips []string, port string) iter.Seq[string] {
	return func(yield func(string) bool) {
		var rest []string
		for _, ip := range ips {
			rest = append(rest, net.JoinHostPort(ip, port))
		}
		for len(rest) > 1 {
			// The caller will see the errors when it dials.
			conn, i, _ := dial.First(ctx, c.network(), rest, dialTimeout)
			if i < 0 {
				break
			}
			_ = conn.Close()
			if !yield(rest[i]) {
				return
			}
			rest = slices.Concat(rest[:i], rest[i+1:])
		}
		slices.Values(rest)(yield)
	}
}

// Ask sends a RAFT JOIN to each address of the seeds in turn, and returns the first successful answer.
func (c *Client) Ask(ctx context.Context, seeds []string, request []string) ([]byte, error) {
	join := func(s seed) ([]byte, error) { return s.join(c.Secrets, request) }
	var errs []error
	for to, err := range c.resolve(ctx, seeds) {
		if err != nil {
			errs = append(errs, err)
			continue
		}
		members, err := c.talk(ctx, to.host, to.addr, join)
		if err == nil {
			return members, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", to.addr, err))
	}
	return nil, oneline.Error(errors.Join(errs...))
}

// talkWithAnyRight is like talk, but retries without the password. The cluster secret suffices if the password is
// outdated, and a node that has no users yet rejects every password.
func (c *Client) talkWithAnyRight(
	ctx context.Context, host, addr string, ask func(seed) ([]byte, error),
) ([]byte, error) {
	answer, err := c.talk(ctx, host, addr, ask)
	if c.Password == "" || !errors.As(err, new(refusal)) {
		return answer, err
	}
	anonymous := *c
	anonymous.Password = ""
	if answer, err := anonymous.talk(ctx, host, addr, ask); err == nil {
		return answer, nil
	}
	return nil, err
}

// talk connects to a node, logs in, and calls ask.
func (c *Client) talk(ctx context.Context, host, addr string, ask func(seed) ([]byte, error)) ([]byte, error) {
	conn, err := c.network().Dial(ctx, addr, dialTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := conn.SetDeadline(time.Now().Add(c.Timeout)); err != nil {
		return nil, err
	}
	if c.TLS != nil {
		named := c.TLS.Clone()
		named.ServerName = cmp.Or(named.ServerName, host)
		conn = tls.Client(conn, named)
	}
	seed := seed{conn: peer.New(conn, replyMax)}
	if err := seed.login(c.User, c.Password); err != nil {
		return nil, err
	}
	return ask(seed)
}

// seed is a connection to a node that may admit this one.
type seed struct{ conn *peer.Conn }

// login sends AUTH, unless the password is empty.
func (s seed) login(user, password string) error {
	if password == "" {
		return nil
	}
	_, err := s.call(resp.Simple, []string{"AUTH", cmp.Or(user, "default"), password})
	return err
}

// join sends RAFT JOIN, and returns the members. During a rollover it falls back on the former secrets.
func (s seed) join(secrets *wire.Secrets, request []string) (members []byte, err error) {
	for _, offer := range secrets.Offers() {
		if offer == nil {
			members, err = s.ask(append([]string{"RAFT", "JOIN"}, request...)...)
		} else {
			members, err = s.prove(offer, request)
		}
		if !errors.Is(err, ErrOtherSecret) {
			break
		}
	}
	return members, err
}

// ask sends a command that is answered with a string.
func (s seed) ask(words ...string) ([]byte, error) {
	reply, err := s.call(resp.Bulk, words)
	return reply.Bytes, err
}

// call sends a command. Any answer but one of the expected kind is a refusal.
func (s seed) call(expected resp.Kind, words []string) (resp.Reply, error) {
	reply, err := s.conn.Call(words...)
	if failure, ok := errors.AsType[peer.Error](err); ok {
		return resp.Reply{}, decodeRefusal(failure)
	}
	switch {
	case errors.Is(err, resp.ErrMalformed), errors.Is(err, resp.ErrTooLarge):
		return resp.Reply{}, refusal{text: err.Error()}
	case err == nil && reply.Kind != expected:
		line, _, _ := strings.Cut(string(reply.Append(nil, 2)), "\r\n")
		return resp.Reply{}, refusal{text: line}
	}
	return reply, err
}

// prove sends the request with a proof of the secret, and accepts the answer only from a node that proves the secret
// too. If the secret is optional, a seed without a secret is asked without a proof.
func (s seed) prove(secrets *wire.Secrets, request []string) ([]byte, error) {
	nonce := hex.EncodeToString(wire.NewNonce())
	challenge, err := s.ask("RAFT", "CHALLENGE", nonce)
	if errors.As(err, new(refusal)) && secrets.Optional() {
		return s.ask(append([]string{"RAFT", "JOIN"}, request...)...)
	}
	if err != nil {
		return nil, err
	}
	request = append(slices.Clip(request), nonce, string(challenge))
	args := make([][]byte, len(request))
	for i, arg := range request {
		args[i] = []byte(arg)
	}
	keys := secrets.Keys(exchange(args))
	answer, err := s.ask(append([]string{"RAFT", "JOIN"},
		append(request, hex.EncodeToString(keys.Proof(wire.Opener)))...)...)
	if err != nil {
		return nil, err
	}
	tag := answer[:min(tagHex, len(answer))]
	members := answer[min(tagHex, len(answer)):]
	if raw, err := decodeHex(tag); err != nil || !keys.MAC(wire.Accepter).Check(raw, members) {
		return nil, errors.New("it does not prove that it has the cluster secret: its answer may be false")
	}
	return members, nil
}
