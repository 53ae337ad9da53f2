package node

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/start"
	"redoubt/internal/system/await"
	"redoubt/raftnode/transport"
)

// loginProbesMax is how many rehearsals must fail before a warning. A single one may meet members that start or stop.
const loginProbesMax = 3

var (
	errNobodyToAsk = errors.New("no other member with a port for clients answers")
	errLoginFails  = errors.New("no other member lets this node in on its port for clients")
)

// probeLogins warns while the node still has its data if the other members would not let it ask for a healing. It
// checks after the start, and after each change of the users.
func (n *Node) probeLogins(ctx context.Context) {
	var checked *fsm.Users
	failures := 0
	for range await.Every(ctx, damageCheckInterval) {
		users := n.Users()
		if users == checked || n.group.View().Leader == 0 || n.quarantine.Awaited() != "" {
			continue
		}
		switch err := n.probeLogin(ctx); {
		case ctx.Err() != nil:
			return
		case err == nil:
		case errors.Is(err, join.ErrLoading):
			continue
		case failures+1 < loginProbesMax:
			failures++
			continue
		case !errors.Is(err, errNobodyToAsk):
			n.cfg.Logger.Warn("this node could not heal: check its cluster secret or join password, "+
				"and its TLS settings", zap.Error(err))
		case len(n.group.Members()) == 1: // others may join later
			failures = 0
			continue
		}
		checked = users
		failures = 0
	}
}

// probeLogin sends an inquiry to the addresses at which a start would claim the place of this node. Both need the
// same rights.
func (n *Node) probeLogin(ctx context.Context) error {
	tcp, ok := n.peers.(*transport.TCP)
	members := n.group.Members()
	if !ok || len(members) == 1 {
		return errNobodyToAsk
	}
	var others []string
	for _, m := range members {
		if m.ID != n.id.NodeID {
			others = append(others, m.RaftAddr)
		}
	}
	agent := inquiry.NewAsker(tcp)
	v := survey{cfg: &n.cfg, answers: agent.Ask(ctx, inquiry.Round{Raft: others})}
	seeds := v.seeds(&start.Peer{State: start.Running, ClusterID: n.id.ClusterID})
	if len(seeds) == 0 {
		return errNobodyToAsk
	}
	client, err := n.cfg.joinClient()
	if err != nil {
		return err
	}
	err = errNobodyToAsk
	// The addresses are tried in turn, since those that are advertised or were once joined may lead the password to
	// other servers.
	for _, seed := range append(seeds, n.cfg.Join...) {
		for _, a := range agent.Ask(ctx, inquiry.Round{Clients: []string{seed}, Client: client}) {
			if a.State == inquiry.Member && a.ClusterID == n.id.ClusterID && a.NodeID != n.id.NodeID {
				return nil
			}
			if a.State == inquiry.Loading { // it cannot check a login yet
				err = join.ErrLoading
			}
			if a.Err != nil && errors.Is(err, errNobodyToAsk) {
				err = fmt.Errorf("%w: %s: %w", errLoginFails, a.Addr, a.Err)
			}
		}
	}
	return err
}
