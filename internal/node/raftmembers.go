package node

import (
	"context"
	"encoding/json"
	"net"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/join"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/raftnode"
)

var (
	errNodeID  = resp.NewError("ERR invalid node id")
	errAddress = resp.NewError("ERR invalid address: it is host:port")
	errSyntax  = resp.NewError("ERR syntax error")

	errAcceptLoss = resp.NewError("ERR RAFT ACCEPT-LOSS no longer ends a halt. " + history.PlanAdvice)
)

// memberCommands executes the subcommands of RAFT that change the membership.
type memberCommands struct {
	group interface {
		Change(c raftnode.Change, timeout time.Duration) (raftnode.Member, error)
		Claim(
			claim healing.Claim, node raftnode.Member, description []byte, timeout time.Duration,
		) (raftnode.Member, *healing.Refusal)
		Readmit(raftAddr string, timeout time.Duration) (bool, error)
		Membership() ([]byte, error)
		Version() uint32
	}
	gate    *join.Gate
	late    *lateListener // nil if the port was bound at startup
	link    *link.Link    // nil if the node can never be a shard
	timeout time.Duration
}

func (c *memberCommands) execute(sub string, args [][]byte) resp.Reply {
	simple := map[string]raftnode.Op{
		"REMOVE": raftnode.OpRemove, "PROMOTE": raftnode.OpPromote, "DEMOTE": raftnode.OpDemote,
	}
	switch op := simple[sub]; {
	case op != "" && len(args) == 1:
		id, ok := nodeID(args[0])
		if !ok {
			return errNodeID
		}
		return okOr(c.change(op, raftnode.Member{ID: id}))
	case sub == "REPLACE" && len(args) == 2:
		id, ok := nodeID(args[0])
		incarnation, valid := parseIncarnation(args[1])
		if !ok || !valid {
			return resp.NewError("ERR invalid node id or incarnation")
		}
		return okOr(c.change(raftnode.OpReplace, raftnode.Member{ID: id, Incarnation: incarnation}))
	case sub == "ADD" && len(args) >= 2:
		return c.addCommand(args[0], args[1:])
	case sub == "READMIT" && len(args) == 1:
		return c.readmitCommand(string(args[0]))
	case sub == "ACCEPT-LOSS":
		return errAcceptLoss
	case sub == "CHALLENGE" && len(args) == 1:
		return c.gate.Challenge(args[0])
	case sub == "JOIN":
		return c.joinCommand(args)
	}
	return errSyntax // the server has already refused unknown subcommands
}

func (c *memberCommands) change(op raftnode.Op, m raftnode.Member) error {
	_, err := c.group.Change(raftnode.Change{Op: op, Member: m}, c.timeout)
	return err
}

// listen makes sure that a new member or shard can connect to this node.
func (c *memberCommands) listen() error {
	if c.late == nil {
		return nil
	}
	return c.late.open()
}

func (c *memberCommands) add(change raftnode.Change) (raftnode.Member, error) {
	if err := c.listen(); err != nil {
		return raftnode.Member{}, err
	}
	return c.group.Change(change, c.timeout)
}

// readmitCommand implements RAFT READMIT raft-address.
func (c *memberCommands) readmitCommand(raftAddr string) resp.Reply {
	if !isAddress(raftAddr) {
		return errAddress
	}
	cleared, err := c.group.Readmit(raftAddr, c.timeout)
	if err != nil {
		return okOr(err)
	}
	return resp.NewInt(boolInt(cleared))
}

// addCommand implements RAFT ADD id|* raft-address [client-address] [LEARNER|VOTER].
func (c *memberCommands) addCommand(id []byte, args [][]byte) resp.Reply {
	m := raftnode.Member{RaftAddr: string(args[0]), Promote: true}
	if string(id) != "*" {
		var ok bool
		m.ID, ok = nodeID(id)
		if !ok {
			return errNodeID
		}
	}
	rest := args[1:]
	if n := len(rest); n > 0 {
		switch kind := strings.ToUpper(string(rest[n-1])); kind {
		case "LEARNER", "VOTER":
			m.Promote = kind == "VOTER"
			rest = rest[:n-1]
		}
	}
	if len(rest) > 1 {
		return errSyntax
	}
	if len(rest) == 1 {
		m.ClientAddr = string(rest[0])
	}
	if !isAddress(m.RaftAddr) || m.ClientAddr != "" && !isAddress(m.ClientAddr) {
		return errAddress
	}
	added, err := c.add(raftnode.Change{Op: raftnode.OpAdd, Member: m})
	if err != nil {
		return okOr(err)
	}
	return resp.NewInt(int64(added.ID))
}

// joinCommand implements RAFT JOIN raft-address client-address incarnation version [commands] [nonce challenge proof].
// It is idempotent: a joining node that retries gets the same ID.
func (c *memberCommands) joinCommand(args [][]byte) resp.Reply {
	description, ok := join.CommandsIn(args)
	if !ok {
		return errSyntax
	}
	keys, refusal := c.gate.CheckProof(args)
	if refusal.IsError() {
		return refusal
	}
	if command.LogsIn(args) { // only a login, which the server completes
		return join.Answer(keys, nil)
	}
	if strings.HasSuffix(string(args[3]), join.ShardSuffix) {
		if err := c.listen(); err != nil {
			return okOr(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
		defer cancel()
		encoded, refusal := admitShard(ctx, c.link, args)
		if refusal.IsError() {
			return refusal
		}
		return join.Answer(keys, encoded)
	}
	offer, terms, err := join.CutTerms(string(args[3]))
	if err != nil {
		return resp.NewError("ERR invalid claim")
	}
	digits, learner := strings.CutSuffix(offer, join.LearnerSuffix)
	m := raftnode.Member{RaftAddr: string(args[0]), ClientAddr: string(args[1]), Promote: !learner}
	m.Incarnation, ok = parseIncarnation(args[2])
	if !ok || !isAddress(m.RaftAddr) || m.ClientAddr != "" && !isAddress(m.ClientAddr) {
		return resp.NewError("ERR invalid address or incarnation")
	}
	version, err := strconv.ParseUint(digits, 10, 32)
	if err != nil || version == 0 {
		return resp.NewError("ERR invalid version")
	}
	m.Version = uint32(version)
	var answer []byte
	if terms == nil {
		answer, err = c.join(m, description)
	} else {
		answer, err = c.claim(m, description, *terms)
	}
	if err != nil {
		return okOr(err)
	}
	return join.Answer(keys, answer)
}

// join adds a node that has no claim, and returns the encoded membership.
func (c *memberCommands) join(node raftnode.Member, description []byte) ([]byte, error) {
	added, err := c.add(raftnode.Change{Op: raftnode.OpAdd, Member: node, Description: description})
	if err != nil {
		return nil, err
	}
	return c.finishJoin(added, !node.Promote)
}

// claim decides on a claim, and returns the encoded join.Verdict.
func (c *memberCommands) claim(node raftnode.Member, description []byte, terms join.Terms) ([]byte, error) {
	if err := c.listen(); err != nil {
		return nil, err
	}
	node.Promote = !terms.Learner
	node.Version = max(node.Version, min(c.group.Version(), terms.VersionMax))
	admitted, refusal := c.group.Claim(terms.Claim, node, description, c.timeout)
	if refusal != nil {
		return json.Marshal(join.Verdict{Refusal: refusal})
	}
	members, err := c.finishJoin(admitted, terms.Learner && terms.Cause == "")
	if err != nil {
		return nil, err
	}
	return json.Marshal(join.Verdict{Members: members})
}

// finishJoin returns the encoded membership for an admitted node.
func (c *memberCommands) finishJoin(admitted raftnode.Member, asLearner bool) ([]byte, error) {
	if asLearner && admitted.Promote { // an operator has added the member as a voter
		if err := c.change(raftnode.OpDemote, raftnode.Member{ID: admitted.ID}); err != nil {
			return nil, err
		}
	}
	return c.group.Membership()
}

func nodeID(arg []byte) (uint64, bool) {
	id, err := strconv.ParseUint(string(arg), 10, 64)
	return id, err == nil && id != 0
}

func parseIncarnation(arg []byte) (uint64, bool) {
	incarnation, err := strconv.ParseUint(string(arg), 16, 64)
	return incarnation, err == nil && incarnation != 0
}

func isAddress(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	_, bad := strconv.ParseUint(port, 10, 16)
	return err == nil && host != "" && bad == nil
}
