package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard"
	"redoubt/raftnode/transport"
)

// orphanSilence is how long an orphan is remembered after its last connection attempt. It tries several times per
// second.
const orphanSilence = 10 * time.Second

const errOrphan shard.Refusal = "TRYAGAIN another shard expects its home shard here: see SHARD REPAIR HOME"

// soughtHome is the home shard that the opener of a stream expects to find.
type soughtHome struct {
	Addr  string
	Group uint64
}

// seekHome returns the home shard expected at addr. It returns zero unless this shard serves slots and its map lists
// addr for the home shard.
func seekHome(v *shard.View, addr string) soughtHome {
	if v == nil || v.Self == shard.Home || v.Suspended || v.Owned.Empty() {
		return soughtHome{}
	}
	home := v.Map.Shard(shard.Home)
	if home == nil || !slices.Contains(home.Peers, addr) {
		return soughtHome{}
	}
	return soughtHome{Addr: addr, Group: home.Group}
}

// Orphan is a shard that serves slots and expects to find its home shard at this node's address.
type Orphan struct {
	Cluster uint64
	Shard   shard.ID
	Addr    string // the address of one of its nodes
	heard   time.Time
}

// noteOrphan records a sender that expected its home shard here. It compares advertised addresses, because stale DNS
// can lead to a node of any cluster.
func (l *Link) noteOrphan(h *hello) {
	if h.Listed && h.Seeks.Addr != "" && h.Seeks.Addr == l.cfg.Addr && h.Seeks.Group != l.cfg.Group {
		l.orphan.Store(&Orphan{Cluster: h.From.Cluster, Shard: h.From.Shard, Addr: h.Addr, heard: time.Now()})
	}
}

// Orphan returns a recently seen orphan whose slots this cluster also claims, or nil.
func (l *Link) Orphan() *Orphan {
	o := l.orphan.Load()
	if o == nil {
		return nil
	}
	if v := l.View(); v != nil && (v.Map.Cluster == o.Cluster || !v.Solitary()) {
		return nil
	}
	if time.Since(o.heard) > orphanSilence {
		l.orphan.CompareAndSwap(o, nil)
		return nil
	}
	return o
}

// Adopt logs shard.Adopt with the map of the node at an address.
func (l *Link) Adopt(ctx context.Context, addr string) error {
	if l.Joining() {
		return errJoining
	}
	if err := l.awaitVersion(ctx); err != nil {
		return err
	}
	if version := l.cfg.Node.Version(); version < gate.NewHome {
		return shard.Refusal(fmt.Sprintf(
			"ERR a new home shard needs cluster version %d, but this is %d: see version_held_by in RAFT STATUS",
			gate.NewHome, version))
	}
	v, err := l.viewAt(ctx, addr)
	if err != nil {
		return shard.Refusal(fmt.Sprintf(
			"ERR no shard answers at %s, which must be a Raft address: %v", addr, err))
	}
	if own := l.View(); own != nil && own.Map.Cluster == v.Map.Cluster {
		return nil
	}
	if v.Self == shard.Home || v.IsUp(shard.Home) {
		return shard.Refusal("ERR the shard at " + addr + " has a home shard that is running")
	}
	return l.logOwn(&shard.Adopt{Map: &v.Map})
}

func (l *Link) viewAt(ctx context.Context, addr string) (*shard.View, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	g, err := l.cfg.Network.Visit(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer g.Close()
	encoded, _ := json.Marshal(hello{Kind: kindView}) // cannot fail: a hello has only plain fields
	answer, err := exchange(ctx, g, encoded)
	if err != nil {
		return nil, err
	}
	v := new(shard.View)
	if json.Unmarshal(answer, v) != nil || v.Record == nil {
		return nil, errors.New("the node is not a shard, or runs an older release")
	}
	return v, nil
}

func (l *Link) serveView(g *transport.Guest) {
	encoded, _ := json.Marshal(l.View()) // cannot fail: a view has only plain fields
	_ = g.Send(encoded)                  // the stream ends in any case
}
