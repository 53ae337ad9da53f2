package node

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/archiver"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/request"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/raftnode"
)

// raftCommand executes the RAFT command.
type raftCommand struct {
	group interface {
		Corrupt() string
		BackupBarrier() error
		MakeSnapshot() (raftnode.Position, error)
		Transfer(to uint64, timeout time.Duration) error
		Peers() map[uint64]raftnode.Peer
		LogEntries(lo, hi, maxBytes uint64) ([]raftnode.LoggedEntry, error)
	}
	reporter *reporter
	members  *memberCommands
	backups  *backup.Manager
	archiver *archiver.Archiver
	scrubber *scrubber
	shards   link.Cluster
	reads    Reads
	timeout  time.Duration

	rolloverAwaits func() string
}

// execute executes a subcommand of RAFT. args[0] is RAFT itself.
func (c *raftCommand) execute(ctx context.Context, args [][]byte) resp.Reply {
	sub := strings.ToUpper(string(args[1]))
	switch {
	case sub == "STATUS" && len(args) == 2:
		return c.status()
	case sub == "NODES" && len(args) == 2:
		return c.nodes()
	case sub == "SHARD" && len(args) == 2:
		return describeShard(c.shards)
	case sub == "TRANSFER" && len(args) <= 3:
		return c.transfer(args[2:])
	case sub == "SNAPSHOT" && len(args) == 2:
		pos, err := c.group.MakeSnapshot()
		if err != nil {
			return resp.NewError("ERR snapshot failed: " + err.Error())
		}
		return resp.NewInt(int64(pos.Index))
	case sub == "ARCHIVE" && len(args) >= 3:
		return c.archive(ctx, args[2:])
	case sub == "BACKUP" && len(args) >= 3:
		return c.backup(args[2:])
	case sub == "VERIFY" && len(args) == 2:
		return c.scrubber.command(ctx)
	case sub == "LOG" && len(args) == 4:
		return c.log(args[2], args[3])
	}
	return c.members.execute(sub, args[2:])
}

func (c *raftCommand) status() resp.Reply {
	s := c.reporter.localStatus()
	var m []resp.Reply
	text := func(name, value string) { m = append(m, resp.NewBulkString(name), resp.NewBulkString(value)) }
	num := func(name string, value uint64) { m = append(m, resp.NewBulkString(name), resp.NewInt(int64(value))) }
	num("id", s.NodeID)
	text("cluster", hex(s.ClusterID))
	text("incarnation", hex(s.Incarnation))
	text("role", s.Role)
	num("version", uint64(s.Version))
	num("version_max", uint64(s.VersionMax))
	num("version_limit", uint64(s.VersionLimit))
	text("version_held_by", s.VersionHeldBy)
	num("term", s.Term)
	num("leader", s.Leader)
	text("leader_address", s.LeaderClientAddr)
	num("commit", s.Commit)
	num("applied", s.Applied)
	num("first", s.FirstIndex)
	num("last", s.LastIndex)
	num("log_bytes", uint64(s.LogBytes))
	num("snapshot", s.SnapshotIndex)
	text("reads", string(c.reads))
	num("max_staleness_ms", uint64(s.MaxStalenessMS))
	num("checked", s.CheckedIndex)
	text("corrupt", s.Corrupt)
	text("restore_awaits", s.RestoreAwaits)
	text("stop_awaits", s.StopAwaits)
	text("space", s.Space)
	text("node_space", s.NodeSpace)
	num("free_disk", s.FreeDisk)
	num("leader_priority", uint64(s.LeaderPriority))
	text("rollover_awaits", c.rolloverAwaits())
	num("read_only", uint64(boolInt(s.ReadOnly)))
	text("machine", s.Machine)
	return resp.NewMap(m)
}

func (c *raftCommand) nodes() resp.Reply {
	s := c.reporter.localStatus()
	_ = c.reporter.addProgress(s.Members, progressTimeout)
	peers := c.group.Peers()
	out := make([]resp.Reply, 0, len(s.Members))
	for _, m := range s.Members {
		role := "voter"
		switch {
		case m.Leader:
			role = "leader"
		case !m.Voter:
			role = "learner"
		}
		healed := s.Healings[m.ID]
		out = append(out, resp.NewMap([]resp.Reply{
			resp.NewBulkString("id"), resp.NewInt(int64(m.ID)),
			resp.NewBulkString("role"), resp.NewBulkString(role),
			resp.NewBulkString("address"), resp.NewBulkString(m.ClientAddr),
			resp.NewBulkString("raft_address"), resp.NewBulkString(m.RaftAddr),
			resp.NewBulkString("active"), resp.NewInt(boolInt(m.Active)),
			resp.NewBulkString("match"), resp.NewInt(int64(m.Match)),
			resp.NewBulkString("lag"), resp.NewInt(int64(m.Lag)),
			resp.NewBulkString("self"), resp.NewInt(boolInt(m.Self)),
			resp.NewBulkString("incarnation"), resp.NewBulkString(hex(m.Incarnation)),
			resp.NewBulkString("version"), resp.NewInt(int64(m.Version)),
			resp.NewBulkString("corrupt"), resp.NewInt(boolInt(m.Corrupt)),
			resp.NewBulkString("space"), resp.NewBulkString(m.Space),
			resp.NewBulkString("tls_address"), resp.NewBulkString(m.TLSAddr),
			resp.NewBulkString("unreached"), resp.NewBulkString(peers[m.ID].Unreached),
			resp.NewBulkString("healings"), resp.NewInt(int64(healed.Total())),
			resp.NewBulkString("last_healing_cause"), resp.NewBulkString(string(healed.Last.Cause)),
			resp.NewBulkString("last_healing_time"), resp.NewInt(healed.Last.At / 1000),
			resp.NewBulkString("healing_underway"), resp.NewInt(boolInt(healed.Underway)),
			resp.NewBulkString("healing_limit_reached"), resp.NewInt(boolInt(healed.LimitReached)),
			resp.NewBulkString("reached_at"), resp.NewBulkString(peers[m.ID].Endpoint),
		}))
	}
	return resp.NewArray(out)
}

func (c *raftCommand) transfer(args [][]byte) resp.Reply {
	to := uint64(0)
	if len(args) == 1 {
		var ok bool
		to, ok = nodeID(args[0])
		if !ok {
			return errNodeID
		}
	}
	return okOr(c.group.Transfer(to, c.timeout))
}

// backup answers RAFT BACKUP BEGIN, READ handle offset, and END handle.
func (c *raftCommand) backup(args [][]byte) resp.Reply {
	switch sub := strings.ToUpper(string(args[0])); {
	case c.group.Corrupt() != "":
		return nodeinfo.ErrorReply(nodeinfo.ErrCorrupt)
	case sub == "BEGIN" && len(args) == 1:
		if err := c.group.BackupBarrier(); err != nil {
			return nodeinfo.ErrorReply(request.ClientError(err))
		}
		return c.backups.Begin()
	case sub == "READ" && len(args) == 3:
		return c.backups.Read(string(args[1]), string(args[2]))
	case sub == "END" && len(args) == 2:
		return c.backups.End(string(args[1]))
	}
	return errSyntax
}

func okOr(err error) resp.Reply {
	switch known := request.ClientError(err); {
	case err == nil:
		return resp.OK
	case known != err:
		return nodeinfo.ErrorReply(known)
	}
	return resp.NewError("ERR " + err.Error())
}

// logReplyMax bounds the entries that one RAFT LOG reads, in bytes.
const logReplyMax = 16 << 20

func (c *raftCommand) log(start, end []byte) resp.Reply {
	lo, err1 := strconv.ParseUint(string(start), 10, 64)
	hi, err2 := strconv.ParseUint(string(end), 10, 64)
	if err1 != nil || err2 != nil {
		return resp.NewError("ERR value is not an integer or out of range")
	}
	entries, err := c.group.LogEntries(lo, hi, logReplyMax)
	if err != nil {
		return resp.NewError("ERR " + err.Error())
	}
	out := make([]resp.Reply, 0, len(entries))
	for _, e := range entries {
		var calls []resp.Reply
		for _, payload := range e.Proposals {
			list, err := fsm.DecodeCalls(payload)
			if err != nil {
				return resp.NewError("ERR log entry " + strconv.FormatUint(e.Index, 10) + ": " + err.Error())
			}
			for _, call := range list {
				args := []resp.Reply{resp.NewInt(int64(call.DB))}
				for _, a := range call.Args {
					args = append(args, resp.NewBulk(a))
				}
				calls = append(calls, resp.NewArray(args))
			}
		}
		out = append(out, resp.ArrayOf(resp.NewInt(int64(e.Index)), resp.NewInt(int64(e.Term)),
			resp.NewInt(e.Time), resp.NewBulkString(e.Kind), resp.NewArray(calls)))
	}
	return resp.NewArray(out)
}

func boolInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

func hex(v uint64) string { return fmt.Sprintf("%016x", v) }
