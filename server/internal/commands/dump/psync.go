package dump

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/syntax"
)

// fetchTimeout bounds a read of the backlog of another node, which may wait 2 s for syncs under appendfsync everysec.
const fetchTimeout = 3 * time.Second

// admitAttempts bounds how often one PSYNC tries to begin a full sync. A refused replica asks again after a second.
const admitAttempts = 5

// keepAdvice ends each refusal that CONFIG SET replicate-for lifts, because a cluster that has lost its data has lost
// that setting too. A replica logs only 255 bytes of a refusal.
const keepAdvice = ". If it has the last copy of your data, first send it REPLICAOF NO ONE"

var (
	errFailover = resp.NewError("ERR PSYNC FAILOVER is not supported: cut over with REPLICAOF NO ONE")
	errRelayed  = errors.New("this node is behind its cluster")
	// A full sync logs the replica's admission and then opens the file. It starts over if a heartbeat for replicas is
	// logged in between (see command.ReplicaFileCall), and fails with errOvertaken after admitAttempts.
	errOvertaken = errors.New("heartbeats keep overtaking the start of the full sync")
)

// partialSync implements PSYNC. If it accepts the replica, it returns when the connection has ended. Another node calls
// it to read the backlog of this one.
func (f *Family) partialSync(c Client, args [][]byte) resp.Reply {
	next, ok := fsm.ParseInt(args[2])
	at := replication.Position{ID: replication.ParseID(string(args[1])), Offset: max(next, 0) - 1}
	switch {
	case !ok:
		return syntax.ErrNotInteger
	case len(args) > 3:
		return errFailover
	case c.Relayed().IsCall():
		ctx, cancel := context.WithTimeout(c.Context(), fetchTimeout)
		defer cancel()
		return resp.NewBulk(f.Replicas.Read(ctx, at))
	case c.Relayed() != nil:
		return f.refuse(c, errRelayed)
	}
	const latest = true // even if the node allows stale reads, a replica is checked against the current settings
	if err := f.Barrier(latest); err != nil {
		return f.refuse(c, err)
	}
	if refusal := f.checkReplica(c, args); refusal.IsError() {
		if c.SyncOptions().port == 0 { // a tool, which does not retry
			return refusal
		}
		return f.refuse(c, nodeinfo.Refusal{Reply: refusal})
	}
	admit := command.AdmitReplicaCall(fmt.Sprintf("%.40s", args[1]), at.Offset)
	if err := f.Replicas.Log(admit); err != nil {
		// A replica without a position may still have data. Until an operator has confirmed replicate-for, the cluster
		// refuses to overwrite it: see replication.State.Admit.
		isRefused := errors.As(err, new(nodeinfo.Refusal))
		lacksPosition := string(args[1]) == "?"
		if isRefused && lacksPosition && !f.Replicas.State().Confirmed {
			err = fmt.Errorf("%w%s", err, keepAdvice)
		}
		return f.refuse(c, err)
	}
	return f.serveReplica(c, at, admit)
}

// checkReplica returns an error unless the settings and the rules of its user admit a replica.
func (f *Family) checkReplica(c Client, args [][]byte) resp.Reply {
	switch target := f.Replicas.State().Target; {
	case target == replication.None:
		return errNoReplicas
	case !f.readsAll(c, args):
		return errSyncKeys
	case !c.SyncOptions().suits(target):
		return syntax.Errorf("replicate-for is %v, and the replica is another kind of server", target)
	}
	return resp.Reply{}
}

// suits reports whether the replica may be compatible with target. Only Valkey announces its version.
func (o *Options) suits(target replication.Target) bool {
	switch {
	case target.Has(replication.Valkey):
		return o.valkey >= 9 || !o.isServer
	case target.Has(replication.FieldExpiry), target.Has(replication.RedisModules): // Valkey cannot load these formats
		return o.valkey == 0
	}
	return true
}

// refuse returns the only error after which a replica tries PSYNC again. After any other it falls back to SYNC.
func (f *Family) refuse(c Client, err error) resp.Reply {
	why := strings.TrimPrefix(err.Error(), "ERR ")
	if f.Replicas.NoteRefusal(why) {
		f.Log.Warn("a replica is refused", zap.Stringer("client", c.Conn().RemoteAddr()), zap.String("reason", why))
	}
	return resp.NewError("NOMASTERLINK " + why)
}

func (f *Family) serveReplica(c Client, at replication.Position, admit fsm.Call) resp.Reply {
	c.Dismiss()
	c.Output().Begin() // never ended: no push may be sent inside the stream
	if err := c.Output().Drain(c.Context(), 0, syncStallTimeout); err != nil {
		return f.refuse(c, err)
	}
	defer c.BeginInterruptibleWait(nil)()
	c.Profile().Update(func(l *clientlist.Labels) { l.Replica = true })
	link := f.Replicas.Attach(c.Conn(), c.SyncOptions().port, at)
	defer link.Close()
	log := f.Log.With(zap.Stringer("client", c.Conn().RemoteAddr()))
	resumed, err := f.synchronize(c, link, at, admit)
	if !link.IsAccepted() {
		return f.refuse(c, err)
	}
	if err == nil {
		log.Info("a replica is attached", zap.Bool("full_sync", !resumed), zap.Int64("offset", link.Start().Offset))
		err = link.Stream()
	}
	log.Warn("a replica is disconnected", zap.Error(err))
	c.Kill()
	return resp.Reply{}
}

// synchronize catches a replica up to the link's start position, by a partial resync if possible or else a full sync.
func (f *Family) synchronize(
	c Client, link *replicas.Link, at replication.Position, admit fsm.Call,
) (resumed bool, _ error) {
	if start := link.Start(); at.ID == start.ID && at.ID.Lineage != 0 {
		if gap, ok := f.fetchGap(c, at, start.Offset); ok {
			return true, link.Resume(gap)
		}
	}
	open := func() resp.Reply {
		call := command.ReplicaFileCall(!c.SyncOptions().marks)
		return commands.ReplyTo(c, &fsm.Request{Latest: true, Calls: []fsm.Call{call}})
	}
	file := open()
	for attempt := 1; file.IsNull(); attempt++ {
		if attempt == admitAttempts {
			return false, errOvertaken
		}
		if err := f.Replicas.Log(admit); err != nil {
			return false, err
		}
		file = open()
	}
	if file.Stream == nil {
		return false, nodeinfo.Refusal{Reply: file}
	}
	return false, link.FullSync(c.Context(), file.Stream, commands.RandomHex(syncMarkBytes))
}

// fetchGap fetches a range of the replication stream from other members' backlogs. A restart loses the local copy.
func (f *Family) fetchGap(c Client, from replication.Position, to int64) (gap []byte, ok bool) {
	for _, m := range f.Engine.Members() {
		for m.ID != f.NodeID && from.Offset < to {
			part := f.fetch(c, m.ID, from)
			if len(part) == 0 {
				break
			}
			part = part[:min(int64(len(part)), to-from.Offset)]
			gap = append(gap, part...)
			from.Offset += int64(len(part))
		}
	}
	return gap, from.Offset == to
}

// fetch returns nil if a member lacks the bytes after a position, or does not answer.
func (f *Family) fetch(c Client, member uint64, at replication.Position) []byte {
	client, answer := relay.Describe(c.Conn()), make(chan []byte, 1)
	go func() {
		reply, _ := relay.Ask(f.Engine, member, client,
			[]byte("PSYNC"), []byte(at.ID.String()), resp.Decimal(at.Offset+1))
		answer <- reply.Bytes
	}()
	select {
	case part := <-answer:
		return part
	case <-time.After(fetchTimeout):
		return nil
	}
}
