package inquiry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"redoubt/internal/node/join"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// defaultLimit allows for the 2 s that a starting node may keep a client waiting.
const defaultLimit = 3 * time.Second

// Round names the addresses to ask.
type Round struct {
	Raft    []string      // addresses for peers; a name stands for one node
	Clients []string      // addresses for clients; a name may stand for several nodes
	Client  *join.Client  // logs in at Clients
	Limit   time.Duration // for the whole round; 0 means defaultLimit
}

// Ask queries all addresses concurrently. It returns at least one answer per address, in order.
func (d *Agent) Ask(ctx context.Context, r Round) []Answer {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(r.Limit, defaultLimit))
	defer cancel()
	addrs := slices.Concat(r.Raft, r.Clients)
	answers := make([][]Answer, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		var client *join.Client
		if i >= len(r.Raft) {
			client = r.Client
		}
		asking.Go(func() { answers[i] = d.askName(ctx, addr, client) })
	}
	asking.Wait()
	return slices.Concat(answers...)
}

// askName queries every address that addr resolves to. client is nil for a Raft address.
func (d *Agent) askName(ctx context.Context, addr string, client *join.Client) []Answer {
	complete := func(a Answer, at string) Answer {
		a.Addr = addr
		a.At = at
		a.ClientPort = client != nil
		a.Self = a.AgentID == d.id
		return a
	}
	resolved, err := d.names.Resolve(ctx, addr)
	if err != nil {
		return []Answer{complete(failure(err), "")}
	}
	answers := make([]Answer, len(resolved))
	var asking sync.WaitGroup
	for i, at := range resolved {
		asking.Go(func() {
			if client == nil {
				answers[i] = complete(d.askPeer(ctx, at), at)
			} else {
				answers[i] = complete(askClientPort(ctx, client, addr, at), at)
			}
		})
	}
	asking.Wait()
	return withoutAliases(answers)
}

// withoutAliases drops unreachable addresses of one name that do not represent a separate node: the other addresses of
// a peer that was reached, and addresses of an IP version on which no node listens.
func withoutAliases(answers []Answer) []Answer {
	isIPv6 := func(a Answer) bool { return strings.HasPrefix(a.At, "[") }
	connects := func(a Answer) bool { return a.State != Absent && a.State != Unreachable }
	inUse := map[bool]bool{} // by isIPv6
	for _, a := range answers {
		if connects(a) {
			inUse[isIPv6(a)] = true
		}
	}
	if len(inUse) == 0 {
		return answers
	}
	return slices.DeleteFunc(answers, func(a Answer) bool {
		return !connects(a) && (!a.ClientPort || !inUse[isIPv6(a)])
	})
}

func (d *Agent) askPeer(ctx context.Context, at string) Answer {
	hello := transport.Hello{Version: raftnode.VersionMax, VersionMin: raftnode.VersionMin}
	encoded, err := d.peers.Inquire(ctx, at, hello)
	if err != nil {
		return failure(err)
	}
	return decode(encoded)
}

func askClientPort(ctx context.Context, client *join.Client, addr, at string) Answer {
	host, _, _ := net.SplitHostPort(addr) // addr has been resolved
	encoded, err := client.Inquire(ctx, host, at)
	switch {
	case errors.Is(err, join.ErrLoading):
		return Answer{State: Loading}
	case err != nil:
		return failure(err)
	}
	return decode(encoded)
}

// failure classifies the error of an inquiry.
func failure(err error) Answer {
	var name *net.DNSError
	var op *net.OpError
	isName := errors.As(err, &name)
	isOp := errors.As(err, &op)
	isDial := isOp && op.Op == "dial"
	refused, isRefused := errors.AsType[*transport.RefusedError](err)
	state := Unclear
	switch {
	case isRefused && (refused.Code == transport.RefusedVersion || refused.Code == transport.RefusedCluster):
		state = Incompatible
	case isName && name.IsNotFound, isDial && errors.Is(op, syscall.ECONNREFUSED):
		state = Absent
	case isName, isDial:
		state = Unreachable
	case isOp && (op.Op == "read" || op.Op == "write"), errors.Is(err, io.EOF),
		errors.Is(err, context.DeadlineExceeded):
		state = Silent
	}
	return Answer{State: state, Err: err}
}
