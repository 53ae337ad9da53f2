// Package quarantine keeps a cluster that was restored from one directory from serving keys while that directory is the
// only copy. Otherwise the node could acknowledge writes, lose its disk, and be restored again without them. The
// quarantine also ensures that at most one of two restored directories ever serves, because each needs a majority of
// the same initial members.
//
// The quarantine is not part of the replicated state, so it works at every cluster version. Each node stores it in its
// identity, and joining nodes inherit it. A node lifts it permanently when it sees the conditions met, or hears that
// another member has.
package quarantine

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

// Gossip messages. They are deliberately not JSON, so builds that parse all gossip as archive reports ignore them.
const (
	messageQuarantined = "held"
	messageReleased    = "released"
)

// Config holds a Keeper's dependencies.
type Config struct {
	Quarantine *datadir.Quarantine // nil if the node is not quarantined
	Record     func(*datadir.Quarantine) error
	Members    func() []raftnode.Member
	Gossip     func(message []byte)
	Archive    func() nodeinfo.Archive
	Logger     *zap.Logger
	// MayBeCopy is set after a manual restore. If the cluster is denied a timeline in the archive, it then does not
	// wait for a base snapshot.
	MayBeCopy bool
}

// Keeper tracks one node's quarantine. It is safe for concurrent use, except that Tick must not run concurrently with
// itself.
type Keeper struct {
	cfg      Config
	awaited  atomic.Pointer[string] // nil once the node serves
	asked    atomic.Bool            // another member is under the quarantine
	released atomic.Bool            // another member serves
}

// NewKeeper returns a Keeper for a starting node.
func NewKeeper(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg}
	if cfg.Quarantine != nil {
		k.awaited.Store(new("a majority of its initial members"))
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

// Tick lifts the quarantine if its conditions are met, and notifies members that are still quarantined.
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
	return k.Awaited() != "" && (len(k.awaitedInitialMembers()) > 0 || k.lacksVoters())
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

// awaitedInitialMembers returns the initial members that are not voters yet, or nil once a majority are. Removed
// members do not count.
func (k *Keeper) awaitedInitialMembers() (absent []string) {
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
	if absent := k.awaitedInitialMembers(); len(absent) > 0 {
		return fmt.Sprintf("a majority of its initial members (not voting yet: %s)", strings.Join(absent, ", "))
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
		return "its first base snapshot in the archive (INFO archive shows an error)"
	}
	return "its first base snapshot in the archive"
}
