// Package offline operates on the data directory of a stopped node.
//
//	restore.go    restores a backup, and turns any state into a new cluster
//	archive.go    restores and verifies an archive
//	replay.go     replays archived log onto a base snapshot
//	shards.go     finds consistent restore points for all shards
//	find.go       searches the archived log for a command or key
//	describe.go   describes a directory as a history.Copy
//	logins.go     reads the logins of a directory or an archive
//	lastwrite.go  finds the last write before a given time
//	survivor.go   opens a stopped node's directory, and restores from it
//	reserve.go    adds the other initial members to a restored cluster
//	skip.go       skips a log entry that no node can execute
package offline

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// Options describe the data directory to work on, and the node that it is for.
type Options struct {
	FS       vfs.FS
	Rand     func() uint64 // for IDs
	Boot     string        // identifies the current boot of the machine
	Root     string
	Commands []command.Spec // the application's custom commands
	RaftAddr string
	Now      func() time.Time
	Memory   fsm.Options // only the sizes of caches and buffers, for a replay

	// NodeID, Cluster and Name describe the new cluster that Restore creates. Cluster is empty for a single node.
	NodeID  uint64
	Cluster map[uint64]string
	Name    string
	// KeepTTL gives keys the TTL that they had left at the restore point.
	KeepTTL bool
	// Quarantine is what the restored node awaits before it serves keys, or nil.
	Quarantine *datadir.Quarantine
	// FirstCalls, if not nil, returns the calls that the first entry of the new cluster executes on the restored state.
	FirstCalls func(*fsm.Machine) ([]fsm.Call, error)
}

// Restore creates the data directory of a node of a new cluster from a backup. Every node of opts.Cluster has to be
// restored from the same backup. The directory must hold no data. If Restore fails, it is left empty or missing.
func Restore(opts Options, r io.Reader) (h backup.Header, clusterID uint64, err error) {
	clusterID, err = create(opts, func(d *datadir.Dir) (origin, error) {
		err := backup.Unpack(d.FS(), r, d.Path(datadir.FirstState), &h)
		return origin{fmt.Sprintf("%d %d %d %d", h.ClusterID, h.ID, h.Index, h.Term), h.Time}, oneline.Error(err)
	})
	return h, clusterID, err
}

// origin describes a restored state.
type origin struct {
	name string    // uniquely identifies the state
	at   time.Time // the restore time, if it is later than the last entry
}

// clusterID derives the ID of the restored cluster. All of its nodes arrive at the same ID. Another cluster has the
// same ID only if it was restored from the same state with the same Cluster and Name.
func (o origin) clusterID(opts Options) uint64 {
	sum := sha256.Sum256([]byte(o.name + " " + datadir.FormatCluster(opts.Cluster) + opts.Name))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// create builds a data directory around the initial state that fill writes. On failure it restores the directory's
// previous condition.
func create(opts Options, fill func(*datadir.Dir) (origin, error)) (clusterID uint64, err error) {
	if opts.KeepTTL && len(opts.Cluster) > 1 { // each node would resume log time with a different offset
		return 0, errors.New("keys can keep their times to live (Config.RestoreKeepTTL) only without Config.Cluster: " +
			"restore one node, and add the others with redoubt.Join")
	}
	_, statErr := opts.FS.Stat(opts.Root)
	d, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return 0, err
	}
	if err := vacate(d, opts); err != nil {
		return 0, errors.Join(err, d.Close())
	}
	undo := d.AbortRestore
	if errors.Is(statErr, os.ErrNotExist) {
		undo = d.Remove
	}
	o, err := fill(d)
	if err == nil {
		err = oneline.Error(finish(d, opts, o))
	}
	if err != nil {
		err = errors.Join(err, undo())
	}
	return d.Identity().ClusterID, errors.Join(err, d.Close())
}

// vacate empties a directory whose node has never held an entry, and returns an error for any other content.
func vacate(d *datadir.Dir, opts Options) error {
	occupied := d.CheckEmpty()
	if occupied == nil {
		return nil
	}
	found, err := datadir.Inspect(opts.FS, opts.Root)
	if err != nil || found.Condition != datadir.Sound || found.Identity.Restored || len(found.Identity.Peers) > 0 {
		return occupied // without opening the log, which would change its files
	}
	s := &Survivor{opts: opts, dir: d}
	isBlank := errors.Is(s.open(), errBlank)
	if s.log != nil {
		if err := s.log.Close(); err != nil {
			return err
		}
	}
	if !isBlank {
		return occupied
	}
	if err := d.Discard(); err != nil {
		return err
	}
	return d.CheckEmpty()
}

// finish adds a log and an identity to a directory that contains only its initial state.
func finish(d *datadir.Dir, opts Options, o origin) error {
	clusterID := opts.Rand() | 1
	members := []raftnode.Member{{ID: opts.NodeID, RaftAddr: opts.RaftAddr}}
	if len(opts.Cluster) > 0 {
		clusterID = o.clusterID(opts)
		members = datadir.Founders(opts.Cluster)
	}
	d.BeginRestore(clusterID, opts.NodeID, opts.Cluster, opts.Now())
	d.SetQuarantine(opts.Quarantine)
	result := func() error { return nil }
	prepare := func(m *fsm.Machine, first *fsm.Entry) (err error) {
		if opts.FirstCalls != nil {
			calls, err := opts.FirstCalls(m)
			if err != nil {
				return err
			}
			result = addCalls(first, calls)
		}
		if opts.KeepTTL {
			first.Time, first.Ahead, err = resumeTime(m, o.at, opts.Now())
		}
		return err
	}
	if err := bootstrapCluster(d, opts, members, prepare); err != nil {
		return err
	}
	if err := result(); err != nil {
		return err
	}
	return d.FinishRestore()
}

// bootstrapCluster turns the first state of a directory into that of a new cluster with the given members, and creates
// an empty log that continues from it. prepare may apply more entries first, and may change the first entry of the new
// cluster. The resulting state is the same on every node.
func bootstrapCluster(
	d *datadir.Dir,
	opts Options,
	members []raftnode.Member,
	prepare func(m *fsm.Machine, first *fsm.Entry) error,
) (err error) {
	m, err := openState(d, datadir.FirstState, opts.Commands)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	meta := m.Meta()
	first := fsm.Entry{Succeeds: len(members) == 1 || initialMembersMayJump(m)}
	if err := prepare(m, &first); err != nil {
		return err
	}
	if meta, err = raftnode.MembershipFrom(m.Version(), meta); err != nil {
		return err
	}
	if meta, err = raftnode.SucceedingMembership(meta, d.Identity().ClusterID, members); err != nil {
		return err
	}
	at := m.Applied()
	parent, err := raftnode.DecodeRoster(m.Meta())
	if err != nil {
		return err
	}
	logTime, ahead := m.Time()
	source := history.Copy{Timeline: history.Timeline{
		Epochs:    parent.Epochs,
		Durable:   at.Index,
		LastWrite: history.Write{Index: at.Index, Time: logTime - ahead},
	}}
	consent := history.Consent{Expires: history.ExpiryOf(opts.Now())}
	d.SetParent(datadir.Parent{ClusterID: parent.ClusterID, Index: at.Index}, source.Bequeath(consent))
	at.Index++
	first.Position = at
	first.Meta = meta
	if err := m.Apply([]fsm.Entry{first}); err != nil {
		return err
	}
	if err := m.Flush(); err != nil {
		return err
	}
	log, err := raftlog.Open(raftlog.Options{
		FS:            d.FS(),
		Dir:           d.Path(datadir.LogDir),
		MemTableBytes: logMemTableBytes,
		Logger:        engine.Quiet{},
	})
	if err != nil {
		return err
	}
	return errors.Join(log.Reset(raftnode.Position(at)), log.Close())
}

// Sizes of the buffers of a log while no node runs.
const logMemTableBytes, logTailBytes = 4 << 20, 16 << 20

// openLog opens the existing log of a directory.
func openLog(d *datadir.Dir, boot string) (*raftlog.Log, error) {
	return raftlog.Open(raftlog.Options{
		FS:            d.FS(),
		Dir:           d.Path(datadir.LogDir),
		Boot:          boot,
		TailBytes:     logTailBytes,
		MemTableBytes: logMemTableBytes,
		Logger:        engine.Quiet{},
		Expect:        raftlog.ExpectNote,
	})
}

// openState opens an existing state for applying entries.
func openState(d *datadir.Dir, name string, commands []command.Spec) (*fsm.Machine, error) {
	table, err := command.NewTable(commands...)
	if err != nil {
		return nil, err
	}
	return fsm.Open(fsm.Options{
		FS:        d.FS(),
		Dir:       d.Path(name),
		Exec:      table.Exec,
		Logger:    engine.Quiet{},
		MustExist: true,
	})
}

// resumeTime returns entry times that make log time continue from the restore point, as if the wall clock had jumped
// from then to now. This preserves TTLs, because keys expire by log time: see
// docs/internals/design/consensus.md#log-time.
func resumeTime(m *fsm.Machine, moment, now time.Time) (logTime, ahead int64, _ error) {
	if err := checkLogTime(m); err != nil {
		return 0, 0, err
	}
	logTime, ahead = m.Time()
	if logTime == 0 {
		return 0, 0, nil // nothing was ever written
	}
	logTime = max(logTime, moment.UnixMilli()+ahead)
	return logTime, logTime - now.UnixMilli(), nil
}
