package node

import (
	"context"
	"errors"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/replica"
	"redoubt/internal/node/request"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// shardNode adapts a loaded node for the mover and the link. It blocks only in request.Waits and syncAll, so the
// simulation can drive it.
type shardNode struct {
	self    uint64
	state   *replica.Replica
	changed *signal
	closing context.Context
	clock   func() time.Duration
	rand    func() uint64
	timeout time.Duration
	view    func() *shard.View

	// Set by Load before it starts the link.
	group    *raftnode.Group
	log      *raftlog.Log
	waits    request.Waits
	requests *request.Executor
	versions *versions
	reporter *reporter
	syncAll  func(timeout time.Duration) error
}

var _ link.Node = (*shardNode)(nil)

func (s *shardNode) View() *shard.View                      { return s.view() }
func (s *shardNode) Hidden() fsm.Size                       { return s.state.Hidden() }
func (s *shardNode) Ownership() *fsm.Ownership              { return s.state.Ownership() }
func (s *shardNode) OwnershipChanged() <-chan struct{}      { return s.state.Machine().OwnershipChanged() }
func (s *shardNode) Changed() <-chan struct{}               { return s.changed.next() }
func (s *shardNode) Version() uint32                        { return s.state.Version() }
func (s *shardNode) AwaitVersion(ctx context.Context) error { return s.versions.Await(ctx) }
func (s *shardNode) Snapshot() (*fsm.SlotSnapshot, error)   { return s.state.SnapshotSlots() }
func (s *shardNode) LogTime() (now int64, known bool)       { return s.group.LogTime() }
func (s *shardNode) Clock() time.Duration                   { return s.clock() }
func (s *shardNode) Rand() uint64                           { return s.rand() }

func (s *shardNode) LogAhead() int64 {
	_, ahead := s.state.Time()
	return ahead
}

func (s *shardNode) Leading() bool {
	return s.closing.Err() == nil && s.group.View().Leader == s.self && s.group.Corrupt() == "" && s.group.Halt() == nil
}

func (s *shardNode) Prepared() bool {
	v := s.View()
	return v != nil && v.Prepared()
}

func (s *shardNode) Sleep(d time.Duration) bool {
	s.waits.Receive(nil, d)
	return s.closing.Err() == nil
}

func (s *shardNode) Log(call fsm.Call) (resp.Reply, error)  { return s.do(call) }
func (s *shardNode) Read(call fsm.Call) (resp.Reply, error) { return s.do(call) }

func (s *shardNode) do(call fsm.Call) (resp.Reply, error) {
	req := &fsm.Request{
		Calls: []fsm.Call{call},
		Users: fsm.Unchecked,
	}
	if err := s.requests.Do(req); err != nil {
		return resp.Reply{}, err
	}
	return req.Replies[0], nil
}

func (s *shardNode) Barrier() error {
	if s.group.Corrupt() != "" {
		return nodeinfo.ErrCorrupt
	}
	return request.ClientError(s.waits.ReadBarrier())
}

// Sync implements mover.Node. It may need several rounds: the state machine publishes a batch before the group counts
// it as applied, so a round can end at an earlier entry of that batch.
func (s *shardNode) Sync() error {
	pos, _ := s.state.State()
	end := s.Clock() + s.timeout
	for s.group.Durable() < pos.Index {
		left := end - s.Clock()
		if left <= 0 || s.closing.Err() != nil {
			return nodeinfo.ErrUncertain
		}
		if !s.log.EverLate() { // every committed entry is synced
			return nil
		}
		if err := s.syncAll(left); err != nil && !errors.Is(err, raftnode.ErrNoLeader) &&
			!errors.Is(err, raftnode.ErrTimeout) {
			return request.ClientError(err)
		}
	}
	return nil
}

func (s *shardNode) Describe() shard.Report {
	v, peers := s.group.View(), s.group.Peers()
	r := shard.Report{
		Up:      v.Leader != 0,
		Leader:  v.Leader,
		Term:    v.Term,
		Version: s.Version(),
		Halted:  s.group.Halt() != nil,

		LastMessage: s.state.Settings().LastMessage,
	}
	for _, m := range s.reporter.members(v.Leader) {
		r.Members = append(r.Members, shard.Member{
			ID:              m.ID,
			Voter:           m.Voter,
			Up:              m.Self || peers[m.ID].Up,
			PeerAddr:        m.RaftAddr,
			ClientAddr:      m.ClientAddr,
			TLSAddr:         m.TLSAddr,
			SentinelAddr:    m.SentinelAddr,
			SentinelTLSAddr: m.SentinelTLSAddr,
		})
	}
	return r
}

func (s *shardNode) Measure() link.Stats {
	stats := s.state.Stats()
	f := link.Stats{
		Databases: map[int]fsm.DBStats{},
		Bytes:     stats.Memory.DataBytes,
		MaxMemory: stats.Memory.MaxMemory,
		Full:      alarm.IsAnyFull(stats.Memory),
		Evicted:   stats.Memory.Evicted,
		Writes:    uint64(s.group.Stats().Batches.Read().Sum),
	}
	for i, db := range stats.DB {
		f.Keys += db.Keys
		if db.Keys > 0 {
			f.Databases[i] = db
		}
	}
	return f
}
