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
	"redoubt/internal/node/backup"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/shard"
)

// BackupHeader describes a backup.
type BackupHeader struct {
	Format    int
	ID        uint64 // identifies the backup
	ClusterID uint64
	NodeID    uint64 // the node that took the backup
	Index     uint64 // the last log entry included
	Term      uint64
	Time      time.Time
}

// Backup writes the whole data set to w while the node keeps serving. The backup contains every write that any node
// acknowledged before the call. A node runs at most four backups at a time. Use Restore or "redoubt restore" to load
// the result.
func (n *Node) Backup(ctx context.Context, w io.Writer) (BackupHeader, error) {
	h, err := n.node.Backup(ctx, w)
	return BackupHeader(h), err
}

// VerifyBackup unpacks a backup into a temporary directory and returns its header. It detects everything that would
// make Restore reject the backup. bytes is the backup's size, or -1 if unknown. If there is not enough disk space to
// unpack it, only the checksums are verified, and whole is false.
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

// Restore creates a data directory for a new cluster from a backup. The directory must not contain data, and is left
// empty or absent if Restore fails.
//
// cfg.ID, cfg.DataDir and cfg.Cluster mean the same as at first startup. Every node in Cluster must be restored from
// the same backup. A directory restored without Cluster can be opened as any initial member, and the others then join
// it from empty directories.
func Restore(cfg Config, r io.Reader) (h BackupHeader, clusterID uint64, err error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return h, 0, err
	}
	header, clusterID, err := offline.Restore(opts, r)
	return BackupHeader(header), clusterID, err
}

// EncryptBackup returns a writer that encrypts a backup to the given age public keys and writes it to w. Closing the
// writer completes the backup but does not close w. With no recipients, the backup is not encrypted.
func EncryptBackup(w io.Writer, recipients ...string) (io.WriteCloser, error) {
	to, err := archive.ParseRecipients(recipients)
	if err != nil {
		return nil, err
	}
	return to.Encrypt(w)
}

// DecryptBackup returns a reader for Restore, VerifyBackup or CheckBackup that decrypts r if it is encrypted. Each
// identity is the content of an age-keygen file.
func DecryptBackup(r io.Reader, identities ...string) (io.Reader, error) {
	ids, err := archive.ParseIdentities(identities)
	if err != nil {
		return nil, err
	}
	return ids.Decrypt(r)
}

// ErrNoArchive is returned by OpenArchive if the location contains no archive.
var ErrNoArchive = archive.ErrNoArchive

// ArchiveSource specifies an archive's location and how to read it.
type ArchiveSource struct {
	// Location is a directory, or s3://bucket/prefix.
	Location string
	// S3Endpoint and S3Region select the object store for an s3:// location. Credentials come from the environment, as
	// with the AWS tools. Defaults: Amazon S3, and the region that the service reports.
	S3Endpoint, S3Region string
	// Identities are the private keys for an encrypted archive. Each is the content of an age-keygen file.
	Identities []string
	// Progress, if not nil, receives the processed and total byte counts during Restore, Verify and Find.
	Progress func(done, total int64)
}

// Archive provides read access to a continuous archive. A cluster may be writing to it concurrently.
//
// An archive contains one timeline for each cluster that has written to it. A timeline consists of base snapshots and
// log segments, and a point in time is restored by replaying the log on top of an earlier base snapshot. Methods that
// take a line parameter select the timeline by its cluster id, or the live one by 0.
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

// Moment identifies a restore point: the cluster's state after the log entry at Index.
type Moment struct {
	Index uint64
	// Time is a wall-clock time at which this state was current, or zero if unknown.
	Time time.Time
}

func (m Moment) String() string { return archive.Moment(m).String() }

// ArchiveLine describes a timeline: one cluster's history in an archive.
type ArchiveLine struct {
	ClusterID uint64
	// Parent is the cluster from which this one was restored, or 0. ParentIndex is the last entry inherited from it.
	Parent, ParentIndex uint64
	// Created is zero if the timeline's manifest is missing or damaged, in which case the parent is unknown.
	Created time.Time
}

// Lines returns the timelines that existed when the archive was opened, oldest first.
func (a *Archive) Lines() (lines []ArchiveLine) {
	for _, l := range a.reader.Lines() {
		lines = append(lines, ArchiveLine{uint64(l.Cluster), uint64(l.Parent), l.ParentIndex, l.Created})
	}
	return lines
}

// ArchiveRange is a contiguous range of restore points.
type ArchiveRange struct {
	From, To Moment
	// Missing is the number of log entries in the gap after To, or 0 if the timeline ends there.
	Missing uint64
	// Bases lists the base snapshots in the range.
	Bases []Moment
	// LogBytes is the total size of the range's log segments.
	LogBytes int64
}

// Ranges returns a timeline's restorable ranges. It relies on object names alone; use Verify to check their contents.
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

// RestoreTarget selects a restore point. The zero value selects the latest state of the only timeline.
type RestoreTarget struct {
	Line uint64
	// At selects the state at a wall-clock time, and Before the state preceding a log index. At most one may be set.
	At     time.Time
	Before uint64
}

// Restored describes the result of Archive.Restore.
type Restored struct {
	Line   uint64
	Moment Moment
	// Newest reports whether the timeline was restored to its end.
	Newest bool
	// ClusterID is the id of the new cluster.
	ClusterID uint64
	// BadBases lists incomplete or damaged base snapshots. The same state was reached from an earlier snapshot.
	BadBases []error
	// Overruled counts the log ranges whose recorded state hashes differed from the replay although later hashes
	// matched. A corrupt node running release 0.8.0 records such hashes.
	Overruled int
}

// Restore is like the package-level Restore, but restores a point in time from the archive. It replays the log, so cfg
// must include the original cluster's Commands. Every node in cfg.Cluster must be restored to the same point, or the
// nodes will reject each other.
func (a *Archive) Restore(ctx context.Context, cfg Config, target RestoreTarget) (Restored, error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return Restored{}, err
	}
	r, err := offline.RestoreArchive(ctx, opts, a.reader,
		offline.Target{Line: archive.ClusterID(target.Line), At: target.At, Before: target.Before}, a.progress)
	return Restored{uint64(r.Line), Moment(r.Moment), r.Newest, r.ClusterID, r.BadBases, r.Overruled}, err
}

// Verified is a range of restore points that Archive.Verify found intact.
type Verified struct {
	From, To Moment
	// Bases and Hashes count the base snapshots and state hashes that match the replay.
	Bases, Hashes int
	// Overruled is as in Restored. Points within those log ranges cannot be restored.
	Overruled int
}

// Verify replays a timeline in a temporary directory, and compares the state with every base snapshot and recorded
// state hash. It uses cfg.Commands and cfg.CacheBytes. After a failure it resumes at the next base snapshot, so it may
// return intact ranges together with an error that lists all failures.
func (a *Archive) Verify(ctx context.Context, cfg Config, line uint64) (intact []Verified, _ error) {
	opts, h, err := a.open(ctx, cfg, line)
	if err != nil {
		return nil, err
	}
	all, err := offline.VerifyArchive(ctx, opts, h, a.progress)
	for _, v := range all {
		intact = append(intact, Verified{Moment(v.From), Moment(v.To), v.Bases, v.Hashes, v.Overruled})
	}
	return intact, oneline.Error(err)
}

func (a *Archive) open(ctx context.Context, cfg Config, line uint64) (offline.Options, *archive.History, error) {
	cfg = Config{Commands: cfg.Commands, CacheBytes: cfg.CacheBytes, Options: cfg.Options}
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return opts, nil, err
	}
	h, err := a.reader.History(ctx, archive.ClusterID(line))
	return opts, h, err
}

// ArchiveQuery selects commands in the archived log. A command must match every field that is set.
type ArchiveQuery struct {
	// Command matches commands by name, and scripts whose source contains that name in quotes.
	Command string
	// Key, if not nil, matches commands that name the key, scripts whose source contains it in quotes, and commands
	// that replace whole databases.
	Key []byte
	// Since excludes commands logged before this time.
	Since time.Time
}

// LoggedCall is a command found in the log. It may have had no effect, for example if its transaction was aborted.
type LoggedCall struct {
	Index uint64
	Time  time.Time
	DB    int
	Args  [][]byte
}

// Find calls found for each command in a timeline that matches query, in log order, until found returns false. It uses
// cfg.Commands. Missing or damaged entries are skipped and reported in the returned error.
func (a *Archive) Find(
	ctx context.Context, cfg Config, line uint64, query ArchiveQuery, found func(LoggedCall) bool,
) error {
	opts, h, err := a.open(ctx, cfg, line)
	if err != nil {
		return err
	}
	return oneline.Error(offline.Find(ctx, opts, h, offline.Query(query), a.progress, func(m offline.Match) bool {
		return found(LoggedCall(m))
	}))
}

// ShardTarget is the restore point for one shard of a sharded cluster.
type ShardTarget struct {
	Shard uint32
	// Location is the shard's own archive. It is empty if the shard was still joining and had neither slots nor an
	// archive.
	Location string
	Target   RestoreTarget
	// Shift is the distance in log entries from the requested time to Target. It is negative if Target is earlier.
	Shift int64
}

// ShardTargets returns a restore point for every shard at the given time, or the latest points if at is zero. If a slot
// move was in progress, it adjusts the points so that the shards agree on the state of the move.
//
// source.Location is the home shard's --archive, and others lists any different locations that other shards use. Each
// archive is replayed from its last base snapshot in a temporary directory, using cfg.CacheBytes.
func ShardTargets(
	ctx context.Context, cfg Config, source ArchiveSource, others []string, at time.Time,
) (targets []ShardTarget, _ error) {
	opts, err := Config{CacheBytes: cfg.CacheBytes, Options: cfg.Options}.resolve().RecoveryOptions()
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
	cuts, absent, err := offline.FindRestorePoints(ctx, opts, readers, at)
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

// shardStores locates each shard's archive.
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

// Survivor is the data directory of a stopped node. It is locked until Close.
type Survivor struct {
	ClusterID uint64
	// LastIndex is the end of the node's log, which may never have been acknowledged.
	LastIndex uint64
	// Corrupt is the reason the state is marked corrupt, or "".
	Corrupt string

	dir *offline.Survivor
}

// OpenSurvivor opens cfg.DataDir, whose node must be stopped. Opening it does not change the data.
func OpenSurvivor(cfg Config) (*Survivor, error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return nil, err
	}
	s, err := offline.OpenSurvivor(opts)
	if err != nil {
		return nil, err
	}
	return &Survivor{ClusterID: s.ClusterID, LastIndex: s.Last.Index, Corrupt: s.Corrupt, dir: s}, nil
}

// Restore is like the function Restore, but takes the survivor's state and applies its whole log. It accepts a corrupt
// state, unless its rows fail their checksums. cfg.DataDir must be another directory.
func (s *Survivor) Restore(cfg Config) (clusterID uint64, err error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return 0, err
	}
	clusterID, err = s.dir.Restore(opts)
	return clusterID, oneline.Error(err)
}

// FirstFailing searches the log for an entry that the node cannot execute. It returns the index of the entry and the
// reason, or the index 0 if there is none. It calls begin before each entry, because an entry may also kill the
// process, for example by exhausting its memory. The directory is left unchanged.
func (s *Survivor) FirstFailing(begin func(index uint64)) (index uint64, why, err error) {
	return s.dir.FirstFailing(begin)
}

// Skip replaces a log entry that no node can execute with an empty one. It must be called on every node before any of
// them restarts.
func (s *Survivor) Skip(index uint64) error { return s.dir.Skip(index) }

// Close unlocks the directory.
func (s *Survivor) Close() error { return s.dir.Close() }
