package start

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/start/decide"
	"redoubt/raftnode"
)

// survey queries every address known to a starting node and converts the answers into decide.Peer facts.
type survey struct {
	cfg      *Config
	settings decide.Settings
	agent    *inquiry.Agent

	own            history.Copy
	seeksSuccessor bool // the directory or the archive shows one

	known   []string        // Raft addresses from the configuration, the directory and earlier answers
	hadData map[string]bool // addresses whose last answer showed a cluster; kept while they are unreachable

	// The results of the last round, as parallel slices.
	answers []inquiry.Answer
	peers   []decide.Peer
}

// reliesOnSeeds reports whether the node neither bootstraps nor heals, and so joins whichever cluster its seeds belong
// to.
func (v *survey) reliesOnSeeds() bool {
	return v.settings.FounderID == 0 && !v.settings.SelfHeal && !v.seeksSuccessor
}

// add includes Raft addresses in later rounds.
func (v *survey) add(addrs ...string) {
	if v.reliesOnSeeds() {
		return
	}
	for _, addr := range addrs {
		isOwn := addr == v.cfg.RaftAdvertise || addr == v.cfg.Cluster[v.settings.FounderID]
		if !isOwn && !slices.Contains(v.known, addr) {
			v.known = append(v.known, addr)
		}
	}
}

// ask runs a survey round. If the answers name further members, it runs a second round that includes them, because one
// of them may be the leader and know a newer membership.
func (v *survey) ask(ctx context.Context, limit time.Duration) []decide.Peer {
	v.round(ctx, limit)
	before := len(v.known)
	for _, p := range v.peers {
		if !slices.ContainsFunc(p.View.Members, v.isSelf) {
			continue
		}
		for _, m := range p.View.Members {
			v.add(m.Addr)
		}
	}
	if len(v.known) > before {
		v.round(ctx, limit)
	}
	return v.peers
}

func (v *survey) isSelf(m decide.Member) bool { return m.Addr == v.settings.Addr }

// round asks the known members, the seeds and the nodes that have dialled this one, and replaces answers and peers.
func (v *survey) round(ctx context.Context, limit time.Duration) {
	r := inquiry.Round{Raft: slices.Clone(v.known), Client: v.cfg.Client, Limit: limit}
	r.Clients = slices.DeleteFunc(slices.Clone(v.cfg.Join), func(addr string) bool {
		return addr == v.cfg.Client.ClientAddr
	})
	dialled := map[string]bool{}
	for _, h := range v.agent.Callers() {
		if inquiry.StateOf(h) == inquiry.Bootstrapping || v.settings.FounderID == 0 {
			continue
		}
		dialled[h.Addr] = true
		if !slices.Contains(r.Raft, h.Addr) {
			r.Raft = append(r.Raft, h.Addr)
		}
	}
	v.answers = v.agent.Ask(ctx, r)
	for i, a := range v.answers {
		if v.isMisdirected(a) {
			v.answers[i] = inquiry.Answer{
				Addr:       a.Addr,
				ClientPort: a.ClientPort,
				State:      inquiry.Unreachable,
				Err:        fmt.Errorf("it leads to another node, %s", a.RaftAddr),
			}
		}
	}
	v.answers = slices.DeleteFunc(v.answers, func(a inquiry.Answer) bool { return a.Self })
	v.peers = make([]decide.Peer, len(v.answers))
	hasData := map[string]bool{}
	for i, a := range v.answers {
		p := v.describe(a)
		if v.isOnlyEvidence(p, dialled[a.Addr]) {
			p = decide.Peer{Addr: p.Addr, FounderID: p.FounderID, Seed: p.Seed, State: decide.HasData}
		}
		if p.State == decide.HasData || p.State == decide.Running {
			hasData[a.Addr] = true
		}
		v.peers[i] = p
	}
	v.hadData = hasData
}

// isOnlyEvidence reports whether a peer shows that a cluster exists, although its answer must not be acted on.
func (v *survey) isOnlyEvidence(p decide.Peer, hasDialled bool) bool {
	// A node that dialled us may have been looking for the previous owner of our address. It represents our cluster
	// only if its membership lists us.
	if !p.Seed && !slices.Contains(v.known, p.Addr) && !slices.ContainsFunc(p.View.Members, v.isSelf) {
		return p.State != decide.Blank
	}
	// An initial member must not bootstrap just because a peer with data has gone silent.
	isSilent := p.State == decide.Absent || p.State == decide.Unclear
	return isSilent && v.settings.FounderID != 0 && (v.hadData[p.Addr] || hasDialled)
}

// isMisdirected reports whether an empty node answered in place of the intended one, which may have data. This happens
// when the DNS name of a node that is down still resolves to a reassigned IP address.
func (v *survey) isMisdirected(a inquiry.Answer) bool {
	switch {
	case a.State != inquiry.Empty && a.State != inquiry.Bootstrapping:
		return false
	case a.ClientPort:
		return history.IsStranger(v.cfg.Installation, a.Installation) || inquiry.AreSiblings(a.Addr, a.RaftAddr)
	}
	id := v.initialMemberAt(a)
	// A different list of initial members is reported separately, as decide.PeerDiffers.
	return id != 0 && id != a.NodeID && maps.Equal(a.Founders, v.cfg.Cluster)
}

// initialMemberAt returns the ID of the initial member configured at the queried address, or 0.
func (v *survey) initialMemberAt(a inquiry.Answer) uint64 {
	for id, addr := range v.cfg.Cluster {
		if addr == a.Addr && !a.ClientPort {
			return id
		}
	}
	return 0
}

var peerStates = map[inquiry.State]decide.State{
	inquiry.Absent:        decide.Absent,
	inquiry.Unreachable:   decide.Absent,
	inquiry.Silent:        decide.Unclear,
	inquiry.Unclear:       decide.Unclear,
	inquiry.Incompatible:  decide.HasData,
	inquiry.Empty:         decide.Blank,
	inquiry.Bad:           decide.HasData,
	inquiry.Loading:       decide.HasData,
	inquiry.Bootstrapping: decide.Bootstrapping,
	inquiry.Member:        decide.Running,
}

// describe reduces an answer to what decide.Decide needs.
func (v *survey) describe(a inquiry.Answer) decide.Peer {
	p := decide.Peer{
		Addr:        a.Addr,
		Seed:        a.ClientPort,
		State:       peerStates[a.State],
		ClusterID:   a.ClusterID,
		Copy:        a.Data(),
		Supersedes:  a.Supersedes(v.own),
		Quarantined: a.Quarantine != nil,
		Met:         slices.Collect(maps.Keys(a.Met)),
		Archive:     decide.Archive(max(slices.Index(archiveNames, a.Archive), 0)),
	}
	p.FounderID = v.initialMemberAt(a)
	switch p.State {
	case decide.Running:
		view, err := v.view(a)
		if err != nil { // the cluster may have a newer version than this build
			p.State = decide.Unclear
			if v.settings.FounderID != 0 {
				p.State = decide.HasData
			}
		}
		p.View = view
		p.Differs = v.isForeign(a, view)
	default:
		p.Differs = !maps.Equal(a.Founders, v.cfg.Cluster) || a.Installation != v.cfg.Installation
	}
	return p
}

// isForeign reports whether a running member belongs to another installation, or to another shard of this one.
// Configuration changes roll out node by node, so lists of initial members count as foreign only if they are disjoint.
func (v *survey) isForeign(a inquiry.Answer, view decide.View) bool {
	if history.IsStranger(v.cfg.Installation, a.Installation) {
		return true
	}
	if len(a.Founders) == 0 || len(v.cfg.Founders) == 0 || v.reliesOnSeeds() ||
		slices.ContainsFunc(view.Members, v.isSelf) {
		return false
	}
	for id, addr := range a.Founders {
		if v.cfg.Founders[id] == addr {
			return false
		}
	}
	return true
}

func (v *survey) view(a inquiry.Answer) (decide.View, error) {
	roster, err := raftnode.DecodeRoster(a.Membership)
	if err != nil {
		return decide.View{}, err
	}
	view := decide.View{
		Index:     a.Index,
		Timeline:  a.Timeline,
		LastID:    roster.LastID,
		HasLeader: a.Leader != 0,
		Heals:     roster.Version >= gate.Healing,
		Bars:      roster.Ledger.IsRemoved(v.settings.FounderID, v.settings.Addr),
	}
	for _, m := range roster.Members {
		view.Members = append(view.Members, decide.Member{ID: m.ID, Addr: m.RaftAddr, Incarnation: m.Incarnation})
	}
	return view, nil
}

// answerOf returns the answer from which p was derived in the last round, or zero if p is nil.
func (v *survey) answerOf(p *decide.Peer) inquiry.Answer {
	for i := range v.peers {
		if p == &v.peers[i] {
			return v.answers[i]
		}
	}
	return inquiry.Answer{}
}

// memberOf runs a new round and returns an answer from any node of the given cluster, or zero.
func (v *survey) memberOf(ctx context.Context, cluster uint64) inquiry.Answer {
	v.round(ctx, v.cfg.RequestTimeout)
	for _, a := range v.answers {
		if a.ClusterID == cluster {
			return a
		}
	}
	return inquiry.Answer{}
}

// seeds returns client addresses for a peer's cluster.
func (v *survey) seeds(of *decide.Peer) []string {
	if of.State != decide.Running {
		return v.cfg.Join
	}
	return inquiry.ClientAddrs(v.answers, of.ClusterID, v.cfg.Client.TLS != nil)
}
