package client

import (
	"context"

	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/raftnode/transport"
)

// Inquirer asks nodes what they hold, as a starting node does. That needs no leader, and works while they wait.
type Inquirer struct {
	agent   *inquiry.Agent
	login   *join.Client
	contact string
}

// Inquirer returns an Inquirer whose contact is the target. peers secures the connections to Raft ports.
func (t Target) Inquirer(peers transport.Protection) (Inquirer, error) {
	secure, err := t.TLS.Config()
	if err != nil {
		return Inquirer{}, err
	}
	login := &join.Client{Network: t.Env.Network, TLS: secure, Secrets: t.Secrets, Timeout: t.Timeout}
	login.User = t.Login.User
	login.Password, err = t.Login.ReadPassword()
	if login.Password == "" && login.User == "" && login.Secrets == nil {
		login.Password = t.Local.Password
	}
	peers.Secrets = t.Secrets
	if peers.Certs != nil {
		peers.Certs.UseForPeers()
	}
	tcp := transport.NewTCP(nil, peers) // it is never started, so it needs no listener and no Close
	tcp.SetNetwork(t.Env.Network)
	return Inquirer{agent: inquiry.NewAsker(tcp), login: login, contact: t.Addr}, err
}

// AskContact asks the node at the target's address.
func (q Inquirer) AskContact(ctx context.Context) inquiry.Answer {
	return q.agent.Ask(ctx, inquiry.Round{Clients: []string{q.contact}, Client: q.login, Limit: q.login.Timeout})[0]
}

// AskClientPorts asks the nodes at client addresses.
func (q Inquirer) AskClientPorts(ctx context.Context, addrs []string) []inquiry.Answer {
	return q.agent.Ask(ctx, inquiry.Round{Clients: addrs, Client: q.login})
}

// AskPeerPorts asks the nodes at Raft addresses.
func (q Inquirer) AskPeerPorts(ctx context.Context, addrs []string) []inquiry.Answer {
	return q.agent.Ask(ctx, inquiry.Round{Raft: addrs})
}

// Question asks the node that has given an answer, at the same port.
func (q Inquirer) Question(ctx context.Context, of inquiry.Answer, what inquiry.Question) (inquiry.Response, error) {
	return q.agent.Question(ctx, of, q.login, what)
}
