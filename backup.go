package redoubt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/recovery"
	"redoubt/internal/shard"
	"redoubt/raftnode"
)

// BackupHeader describes a backup.
type BackupHeader struct {
	Format    int
	ID        uint64 // of this backup
	ClusterID uint64
	NodeID    uint64 // of the node that made it
	Index     uint64 // of the last log entry in it
	Term      uint64
	Time      time.Time
}

// Backup writes a backup of the whole data set to w. The backup contains every write that any node acknowledged before
// the call. The node keeps serving meanwhile. At most four backups are made from a node at a time. Restore reads the
// backup, and so does "redoubt restore".
func (n *Node) Backup(ctx context.Context, w io.Writer) (BackupHeader, error) {
	h, err := n.node.Backup(ctx, w)
	return BackupHeader(h), err
}

// VerifyBackup reads a whole backup and returns its header. It detects every fault for which Restore would reject the
// backup, by unpacking the backup into a temporary directory. bytes is the size of the backup, or -1 if it is unknown.
// If there is not enough disk space to unpack the backup, only its checksums are verified, and whole is false.
func VerifyBackup(r io.Reader, bytes int64) (h BackupHeader, whole bool, err error) {
	header, whole, err := backup.Verify(r, bytes)
	return BackupHeader(header), whole, err
}

// CheckBackup reads a whole backup, verifies its checksums, and returns its header. Unlike VerifyBackup, it writes
// nothing to disk.
func CheckBackup(r io.Reader) (BackupHeader, error) {
	h, err := backup.Check(r)
	return BackupHeader(h), err
}

// Restore creates the data directory of a node of a new cluster from a backup. ID, DataDir and Cluster have the same
// meaning as on a first start. Every node of Cluster has to be restored from the same backup. A directory that is
// restored without Cluster can be opened as any founder, and the other founders then join it from empty directories.
// The directory must hold no data, and is left empty or missing when Restore fails.
func Restore(cfg Config, r io.Reader) (h BackupHeader, clusterID uint64, err error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return h, 0, err
	}
	header, clusterID, err := recovery.Restore(opts, r)
	return BackupHeader(header), clusterID, err
}

// EncryptBackup returns a writer that encrypts a backup to public keys of age, and writes it to w. Its Close completes
// the backup, and does not close w. Without recipients, the backup is not encrypted.
func EncryptBackup(w io.Writer, recipients ...string) (io.WriteCloser, error) {
	to, err := archive.ParseRecipients(recipients)
	if err != nil {
		return nil, err
	}
	return to.Encrypt(w)
}

// DecryptBackup returns a reader of a backup that may be encrypted, for Restore, VerifyBackup and CheckBackup. Each
// identity is the content of a file that age-keygen has written.
func DecryptBackup(r io.Reader, identities ...string) (io.Reader, error) {
	ids, err := archive.ParseIdentities(identities)
	if err != nil {
		return nil, err
	}
	return ids.Decrypt(r)
}

// ErrNoArchive is the error of OpenArchive for a location without an archive.
var ErrNoArchive = archive.ErrNoArchive

// ArchiveSource says where an archive is, and how to read it.
type ArchiveSource struct {
	// Location is a directory, or s3://bucket/prefix.
	Location string
	// S3Endpoint and S3Region select the storage behind s3://. The access keys come from the environment, as for the
	// tools of AWS. Defaults: Amazon S3, and the region that the storage reports.
	S3Endpoint, S3Region string
	// Identities are the private keys for an encrypted archive. Each is the content of a file that age-keygen has
	// written.
	Identities []string
	// Progress is called with the bytes that Restore, Verify or Find have processed, and those that they will process.
	// It may be nil.
	Progress func(done, total int64)
}

// Archive is an archive that is open for reading. A cluster may be writing to it at the same time.
type Archive struct {
	reader   *archive.Reader
	progress func(done, total int64)
}

// OpenArchive opens an archive. It need not be closed.
func OpenArchive(ctx context.Context, source ArchiveSource) (*Archive, error) {
	store, err := objectstore.Open(source.Location, objectstore.S3Options{
		Endpoint: source.S3Endpoint,
		Region:   source.S3Region,
	})
	if err != nil {
		return nil, err
	}
	ids, err := archive.ParseIdentities(source.Identities)
	if err != nil {
		return nil, err
	}
	reader, err := archive.OpenReader(ctx, store, ids)
	if err != nil {
		return nil, err
	}
	return &Archive{reader, source.Progress}, nil
}

// Moment is the state of a cluster after a log entry.
type Moment struct {
	Index uint64
	// Time is a time of day at which this state was current. It is zero if it is not known.
	Time time.Time
}

func (m Moment) String() string { return archive.Moment(m).String() }

// ArchiveLine is the history of one cluster in an archive.
type ArchiveLine struct {
	ClusterID uint64
	// Parent is the cluster from which this one was restored, or 0. ParentIndex is the last entry that it took over.
	Parent, ParentIndex uint64
	// Created is zero if the manifest of the line is missing or damaged. The parent is then unknown.
	Created time.Time
}

// Lines returns the lines of history that the archive had when it was opened, the oldest first.
func (a *Archive) Lines() (lines []ArchiveLine) {
	for _, l := range a.reader.Lines() {
		lines = append(lines, ArchiveLine{uint64(l.Cluster), uint64(l.Parent), l.ParentIndex, l.Created})
	}
	return lines
}

// ArchiveRange is a sequence of moments that can all be restored.
type ArchiveRange struct {
	From, To Moment
	// Missing is the number of log entries after To that the archive lacks. It is 0 if the line ends at To.
	Missing uint64
	// Bases are the moments of the range that have a base.
	Bases []Moment
	// LogBytes is the size of the segments of the range.
	LogBytes int64
}

// Ranges returns what can be restored from a line, according to the names of its objects. In this and the other
// methods, line is the id of a cluster. It may be 0 if the archive has only one line.
func (a *Archive) Ranges(ctx context.Context, line uint64) (ranges []ArchiveRange, _ error) {
	h, err := a.reader.History(ctx, archive.ClusterID(line))
	if err != nil {
		return nil, err
	}
	for _, r := range h.Ranges() {
		next := ArchiveRange{
			From:     Moment(r.From),
			To:       Moment(r.To),
			Missing:  r.Missing,
			LogBytes: h.LogBytes(r.From.Index+1, r.To.Index),
		}
		for _, b := range h.Bases {
			if b.Index >= r.From.Index && b.Index <= r.To.Index {
				next.Bases = append(next.Bases, Moment(b))
			}
		}
		ranges = append(ranges, next)
	}
	return ranges, nil
}

// RestoreTarget selects a moment of an archive. The zero value is the newest moment of the only line.
type RestoreTarget struct {
	Line uint64
	// At selects the state at a time of day, and Before the state before a log entry. At most one may be set.
	At     time.Time
	Before uint64
}

// Restored describes the result of Archive.Restore.
type Restored struct {
	Line   uint64
	Moment Moment
	// Newest reports that the line has no later entry.
	Newest bool
	// ClusterID is the id of the new cluster.
	ClusterID uint64
	// BadBases names the bases that were missing files or were damaged. An earlier base has led to the same state.
	BadBases []error
	// Overruled counts the stretches of the log whose state hashes differed from the replay, although later hashes
	// agreed. A corrupt node of release 0.8.0 leaves such hashes.
	Overruled int
}

// Restore is the function Restore for a moment of the archive. It replays the log, so cfg must have the Commands of the
// cluster that wrote it. Every node of cfg.Cluster has to be restored to the same moment, or the nodes refuse each
// other.
func (a *Archive) Restore(ctx context.Context, cfg Config, target RestoreTarget) (Restored, error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return Restored{}, err
	}
	r, err := recovery.RestoreArchive(ctx, opts, a.reader,
		recovery.Target{Line: archive.ClusterID(target.Line), At: target.At, Before: target.Before}, a.progress)
	return Restored{uint64(r.Line), Moment(r.Moment), r.Newest, r.ClusterID, r.BadBases, r.Overruled}, err
}

// Verified is a sequence of moments that Archive.Verify has found intact.
type Verified struct {
	From, To Moment
	// Bases and Hashes count the bases and the state hashes that agree with the replay.
	Bases, Hashes int
	// Overruled is as in Restored. The moments within those stretches cannot be restored.
	Overruled int
}

// Verify replays a line in a temporary directory, and compares the state with every base and with the hashes that the
// cluster has recorded. It uses the Commands and CacheBytes of cfg. After a fault it continues with the next base, so
// it may return both intact ranges and an error, which names all faults.
func (a *Archive) Verify(ctx context.Context, cfg Config, line uint64) (intact []Verified, _ error) {
	opts, h, err := a.open(ctx, cfg, line)
	if err != nil {
		return nil, err
	}
	all, err := recovery.VerifyArchive(ctx, opts, h, a.progress)
	for _, v := range all {
		intact = append(intact, Verified{Moment(v.From), Moment(v.To), v.Bases, v.Hashes, v.Overruled})
	}
	return intact, oneline.Error(err)
}

func (a *Archive) open(ctx context.Context, cfg Config, line uint64) (recovery.Options, *archive.History, error) {
	opts, err := Config{Commands: cfg.Commands, CacheBytes: cfg.CacheBytes}.resolve().RecoveryOptions()
	if err != nil {
		return opts, nil, err
	}
	h, err := a.reader.History(ctx, archive.ClusterID(line))
	return opts, h, err
}

// ArchiveQuery selects calls in the log. A call must meet all conditions that are set.
type ArchiveQuery struct {
	// Command is the name of a command. It also selects the scripts whose text has that name in quotes.
	Command string
	// Key selects, unless it is nil, the calls that name the key, the scripts whose text has it in quotes, and the
	// calls that replace whole databases.
	Key []byte
	// Since selects the calls from a time of day on.
	Since time.Time
}

// LoggedCall is a call in the log. It may have had no effect, such as a write in a transaction that was aborted.
type LoggedCall struct {
	Index uint64
	Time  time.Time
	DB    int
	Args  [][]byte
}

// Find calls found for each call in a line that the query selects, in order, until found returns false. It uses the
// Commands of cfg. It continues after entries that are missing or damaged, and names them in its error.
func (a *Archive) Find(
	ctx context.Context, cfg Config, line uint64, query ArchiveQuery, found func(LoggedCall) bool,
) error {
	opts, h, err := a.open(ctx, cfg, line)
	if err != nil {
		return err
	}
	return oneline.Error(recovery.Find(ctx, opts, h, recovery.Query(query), a.progress, func(m recovery.Match) bool {
		return found(LoggedCall(m))
	}))
}

// ShardTarget says what to restore for one shard of a sharded cluster.
type ShardTarget struct {
	Shard uint32
	// Location is that of the shard's own archive. It is empty for a shard that was joining, and had neither slots nor
	// an archive yet.
	Location string
	Target   RestoreTarget
	// Shift is by how many log entries the target lies after the chosen moment, or before it if it is negative.
	Shift int64
}

// ShardTargets returns the states of all shards at a time of day, or their newest states if at is zero. Where a move of
// slots was under way, it chooses states that agree about that move. source.Location is the --archive of the home, and
// others are those of shards that have another one. ShardTargets replays every archive from its last base in a
// temporary directory, with the CacheBytes of cfg.
func ShardTargets(
	ctx context.Context, cfg Config, source ArchiveSource, others []string, at time.Time,
) (targets []ShardTarget, _ error) {
	opts, err := Config{CacheBytes: cfg.CacheBytes}.resolve().RecoveryOptions()
	if err != nil {
		return nil, err
	}
	ids, err := archive.ParseIdentities(source.Identities)
	if err != nil {
		return nil, err
	}
	stores, err := shardStores(ctx, source, others)
	if err != nil {
		return nil, err
	}
	readers := map[shard.ID]*archive.Reader{}
	for id, store := range stores {
		if readers[id], err = archive.OpenReader(ctx, store, ids); errors.Is(err, ErrNoArchive) && id != shard.Home {
			delete(readers, id)
		} else if err != nil {
			return nil, err
		}
	}
	cuts, absent, err := recovery.CutShards(ctx, opts, readers, at)
	for id, c := range cuts {
		targets = append(targets, ShardTarget{
			uint32(id), stores[id].String(), RestoreTarget{Line: uint64(c.Line), Before: c.Last + 1},
			int64(c.Last - c.Start),
		})
	}
	for _, id := range absent {
		targets = append(targets, ShardTarget{Shard: uint32(id)})
	}
	slices.SortFunc(targets, func(a, b ShardTarget) int { return cmp.Compare(a.Shard, b.Shard) })
	return targets, err
}

// shardStores returns the places of the archives of all shards.
func shardStores(ctx context.Context, source ArchiveSource, others []string) (map[shard.ID]objectstore.Store, error) {
	stores := map[shard.ID]objectstore.Store{}
	for i, name := range append([]string{source.Location}, others...) {
		location, err := objectstore.Open(name, objectstore.S3Options{
			Endpoint: source.S3Endpoint,
			Region:   source.S3Region,
		})
		if err != nil {
			return nil, err
		}
		if i == 0 {
			stores[shard.Home] = location
		}
		found, err := archive.ListShards(ctx, location)
		if err != nil {
			return nil, err
		}
		for _, id := range found {
			store := archive.ShardStore(location, id)
			if other := stores[shard.ID(id)]; other != nil && other.String() != store.String() {
				return nil, fmt.Errorf("shard %d has two archives, %s and %s", id, other, store)
			}
			stores[shard.ID(id)] = store
		}
	}
	return stores, nil
}

// Survivor is the data directory of a stopped node whose cluster has permanently lost its majority. It is locked until
// Close.
type Survivor struct {
	ClusterID, NodeID uint64
	// Members are all members that the cluster had, as far as this node knows.
	Members []raftnode.Member
	// Committed is the index of the last log entry that this node knew to be committed. Last is the last one
	// in its log, which may never have been acknowledged. Entries that only other nodes had are lost.
	Committed uint64
	Last      raftnode.Position
	// Corrupt is why the state counts as corrupt, or "".
	Corrupt string

	// Internal is no part of the API.
	Internal survivorInternal

	survivor *recovery.Survivor
}

type survivorInternal struct{ Halt *history.Halt }

// OpenSurvivor opens the directory that cfg.DataDir names. Its node must not be running. Nothing is changed
// before Recover.
func OpenSurvivor(cfg Config) (*Survivor, error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return nil, err
	}
	s, err := recovery.OpenSurvivor(opts)
	if err != nil {
		return nil, err
	}
	return &Survivor{s.ClusterID, s.NodeID, s.Members, s.Committed, s.Last, s.Corrupt, survivorInternal{s.Halt}, s}, nil
}

// Recover turns the directory into that of a new cluster whose only node has the given id, and returns the id of that
// cluster. It applies all entries of the log, including those that were never acknowledged. The old files remain in
// the subdirectory before-recovery, and UndoRecovery can put them back until the new node is started. If Recover
// fails, the directory is either unchanged, or the next process that uses it completes the recovery.
func (s *Survivor) Recover(nodeID uint64) (clusterID uint64, err error) {
	return s.survivor.Recover(nodeID)
}

// UndoRecovery returns the directory cfg.DataDir to its state before Survivor.Recover. It fails if the node was
// started in the meantime.
func UndoRecovery(cfg Config) error {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return err
	}
	return recovery.Undo(opts)
}

// Trust lets Recover use a state that is marked as corrupt. It is for a cluster whose nodes have diverged, when no
// majority can tell which state is right.
func (s *Survivor) Trust() { s.survivor.Trust() }

// FirstFailing searches the log for an entry that the node cannot execute. It returns the index of the entry and the
// reason, or the index 0 if there is none. It calls begin before each entry, because an entry may also kill the
// process, for example by exhausting its memory. The directory is left unchanged.
func (s *Survivor) FirstFailing(begin func(index uint64)) (index uint64, why, err error) {
	return s.survivor.FirstFailing(begin)
}

// Skip replaces a log entry that no node can execute by an empty one. The same must be done on all nodes before any of
// them starts again.
func (s *Survivor) Skip(index uint64) error { return s.survivor.Skip(index) }

// Close unlocks the directory.
func (s *Survivor) Close() error { return s.survivor.Close() }
