// Package quarantine keeps a cluster that was restored from one directory from serving keys while that directory is the
// only copy. Otherwise the restored node could acknowledge writes, lose its disk, and be restored again without them.
// And since a founder joins only one cluster, at most one of two restored directories ever serves.
//
// The quarantine is no part of the replicated state, so it works at every cluster version. Each node stores the quarantine in
// its identity. A node that joins copies the quarantine of the members. The quarantine of a node ends for good when the node
// sees its conditions met, or hears that another member has seen that.
package embargo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// The messages between members. They are no JSON, so builds that take all gossip for reports on the archive ignore
// them.
const (
	messageQuarantined = "held"
	messageReleased    = "released"
)

// Config is what a Keeper uses of its node.
type Config struct {
	Quarantine *datadir.Quarantine // nil: the node serves
	Record     func(*datadir.Quarantine) error
	Members    func() []raftnode.Member
	Gossip     func(message []byte)
	Archive    func() nodeinfo.Archive
	Logger     *zap.Logger
	// MayBeCopy is set on a node that a person has restored. If the archive grants its cluster no line, no base is
	// awaited.
	MayBeCopy bool
}

// Keeper keeps the quarantine of one node. Its methods are safe for concurrent use, but Tick must not run concurrently
// with itself.
type Keeper struct {
	cfg      Config
	awaited  atomic.Pointer[string] // nil once the node serves
	asked    atomic.Bool            // another member is under the quarantine
	released atomic.Bool            // another member serves
}

// NewKeeper returns the keeper of a node that starts.
func NewKeeper(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg}
	if cfg.Quarantine != nil {
		k.awaited.Store(new("a majority of its founders"))
	}
	return k
}

// Awaited returns what the cluster waits for, or "" if the node serves. A nil Keeper awaits nothing.
func (k *Keeper) Awaited() string {
	if k == nil {
		return ""
	}
	if what := k.awaited.Load(); what != nil {
		return *what
	}
	return ""
}

// Hear receives the gossip of another member. It does not block.
func (k *Keeper) Hear(message []byte) {
	switch string(message) {
	case messageQuarantined:
		k.asked.Store(true)
	case messageReleased:
		k.released.Store(true)
	}
}

// Tick ends the quarantine if that is due, and answers the members that are still under the quarantine.
func (k *Keeper) Tick() {
	if k.Awaited() != "" {
		k.check()
	}
	if k.Awaited() != "" {
		k.cfg.Gossip([]byte(messageQuarantined))
	} else if k.asked.Load() {
		k.asked.Store(false)
		k.cfg.Gossip([]byte(messageReleased))
	}
}

func (k *Keeper) check() {
	what := k.lacking()
	if what == "" || k.released.Load() {
		err := k.cfg.Record(nil)
		if err == nil {
			k.awaited.Store(nil)
			k.cfg.Logger.Info("the restored cluster serves keys")
			return
		}
		what = fmt.Sprintf("a writable data directory (%v)", err)
	}
	if what != k.Awaited() {
		k.awaited.Store(&what)
		k.cfg.Logger.Warn("the restored cluster serves no keys yet: it waits for " + what)
	}
}

// LacksMajority reports whether the cluster still waits for members.
func (k *Keeper) LacksMajority() bool {
	return k.Awaited() != "" && (len(k.awaitedFounders()) > 0 || k.lacksVoters())
}

func (k *Keeper) lacksVoters() bool {
	voters := 0
	for _, m := range k.cfg.Members() {
		if !m.Learner {
			voters++
		}
	}
	return voters < k.cfg.Quarantine.Voters
}

// awaitedFounders returns the founders that do not vote, unless a majority does. Removed founders do not count.
func (k *Keeper) awaitedFounders() (absent []string) {
	voters := 0
	for _, m := range k.cfg.Members() {
		switch {
		case !slices.Contains(k.cfg.Quarantine.Founders, m.ID):
		case m.Learner:
			absent = append(absent, strconv.FormatUint(m.ID, 10))
		default:
			voters++
		}
	}
	if voters > len(absent) {
		return nil
	}
	return absent
}

// lacking describes the first condition that is not met, or returns "".
func (k *Keeper) lacking() string {
	if absent := k.awaitedFounders(); len(absent) > 0 {
		return fmt.Sprintf("a majority of its founders (not voting yet: %s)", strings.Join(absent, ", "))
	}
	if k.lacksVoters() {
		return fmt.Sprintf("a majority of its pods (%d voters)", k.cfg.Quarantine.Voters)
	}
	switch archive := k.cfg.Archive(); {
	case !k.cfg.Quarantine.Base || archive.BaseIndex != 0:
		return ""
	case k.cfg.MayBeCopy && (archive.State == nodeinfo.ArchiveWaiting || archive.State == nodeinfo.ArchiveRefused):
		return ""
	case archive.Error != "":
		return "its first base in the archive (INFO archive shows an error)"
	}
	return "its first base in the archive"
}
