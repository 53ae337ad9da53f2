package node

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
)

const (
	// evictKeysMax and evictBytesMax bound the keys that one log entry evicts, and the bytes of their names.
	evictKeysMax  = 512
	evictBytesMax = 1 << 20
	// A data set that is above its limit by less than a part of the margin is reduced only once in evictPause. Otherwise each
	// entry of clients would be followed by one that evicts, and they would wait for twice as many syncs.
	evictPause, slightPart = 10 * time.Millisecond, 8
)

// evict keeps the data set within its limit while this node leads.
func (n *Node) evict() {
	defer n.stopped.Done()
	ticker := time.NewTicker(expireEvery)
	defer ticker.Stop()
	var cursor fsm.EvictionCursor
	isCompared := false
	for {
		select {
		case <-ticker.C:
			isCompared = isCompared || n.compareSettings()
			n.state.SetClock(n.clock().Milliseconds())
			n.offerLimit()
			n.offerFsync()
			n.offerUnitMB()
		case <-n.state.over:
		case <-n.ctx.Done():
			return
		}
		start := time.Now()
		n.evictAll(&cursor)
		n.timings.since(command.EventEvict, start)
		n.pauseEvictions()
	}
}

// excess returns by how many bytes the data set will exceed its limit when underWay bytes have been evicted, and whether that can wait.
func (n *Node) excess(underWay int64) (bytes int64, slight bool) {
	m := n.state.Memory()
	bytes = m.DataBytes - underWay - m.MaxMemory
	return bytes, m.MaxMemory == 0 || bytes < margin(m.Limit)/slightPart
}

// pauseEvictions waits for evictPause, or until the excess is no longer slight. It leaves the notice that there is one.
func (n *Node) pauseEvictions() {
	end := time.NewTimer(evictPause)
	defer end.Stop()
	for noticed := false; ; {
		select {
		case <-n.state.over:
			noticed = true
			if _, slight := n.excess(0); slight {
				continue
			}
		case <-end.C:
		case <-n.ctx.Done():
		}
		if noticed {
			n.state.noteOver(n.state.Memory())
		}
		return
	}
}

// evictAll evicts keys until the data set is within its limit, but for a slight excess that has come since, or there is nothing
// to evict. While some keys are on their way through the log, it chooses the next ones.
func (n *Node) evictAll(cursor *fsm.EvictionCursor) {
	logged, underWay := make(chan error, 1), int64(0)
	for more := true; ; {
		var next []fsm.EvictionCandidate
		if wanted, slight := n.excess(underWay); more || !slight {
			next = n.victims(cursor, wanted, underWay > 0)
		}
		more = len(next) == evictKeysMax
		if underWay == 0 && len(next) == 0 || underWay > 0 && <-logged != nil {
			return
		}
		underWay = 0
		for i := range next {
			underWay += next[i].Bytes
		}
		if len(next) > 0 {
			go func() { logged <- n.write(&fsm.Request{Calls: command.EvictCalls(next), Users: fsm.Unchecked}) }()
		}
	}
}

// victims returns keys to evict that have the wanted bytes, but not more than one entry may have. underWay says that the
// last ones have yet to be evicted.
func (n *Node) victims(cursor *fsm.EvictionCursor, wanted int64, underWay bool) []fsm.EvictionCandidate {
	m := n.state.Memory()
	if !n.Leading() || n.ctx.Err() != nil || !m.Over() || !m.Evictable || wanted <= 0 {
		return nil
	}
	if underWay && m.Policy == fsm.VolatileTTL {
		return nil // the same keys are still the first that expire
	}
	candidates, err := n.state.EvictionCandidates(cursor, n.platform.rand(), wanted, evictKeysMax)
	if err != nil {
		if !errors.Is(err, fsm.ErrClosed) {
			n.group.Fail(fmt.Errorf("evict: %w", err))
		}
		return nil
	}
	size := 0 // of one entry
	for i := range candidates {
		if size += len(candidates[i].Key); size > evictBytesMax && i > 0 {
			return candidates[:i]
		}
	}
	return candidates
}

// offerLimit gives the limit of this node's configuration to a cluster that has never had one. Only the leader
// does so.
func (n *Node) offerLimit() {
	limit := n.cfg.limit()
	if limit == fsm.DefaultLimit || !n.Leading() || n.state.Memory().Set {
		return
	}
	call := command.SetConfigCall(true, "maxmemory", strconv.FormatInt(limit.MaxMemory, 10),
		"maxmemory-policy", limit.Policy.String(), "maxmemory-samples", strconv.FormatInt(limit.Samples, 10),
		"lfu-log-factor", strconv.FormatInt(limit.LogFactor, 10), "lfu-decay-time", strconv.FormatInt(limit.DecayTime, 10))
	if err := n.write(&fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}); err == nil {
		n.logger.Info("the cluster has taken maxmemory from this node's settings", zap.Int64("maxmemory", limit.MaxMemory),
			zap.Stringer("policy", limit.Policy))
	}
}

// compareSettings says which settings of this node have no effect because the cluster has others. It returns false as long
// as the node may not know them.
func (n *Node) compareSettings() bool {
	if !n.Current() {
		return false
	}
	s, limit := n.state.Settings(), n.cfg.limit()
	if limit != fsm.DefaultLimit && s.Limit != (fsm.Limit{}) && s.Limit != limit {
		n.logger.Warn("maxmemory and its companions in the settings of this node have no effect: the cluster has others; CONFIG SET changes them",
			zap.Int64("maxmemory", s.Limit.MaxMemory), zap.Stringer("policy", s.Limit.Policy))
	}
	if n.cfg.AppendFsync == "everysec" && s.Fsync == fsm.FsyncAlways {
		n.logger.Warn("appendfsync everysec in the settings of this node has no effect: the cluster has always; CONFIG SET changes it")
	}
	return true
}

// offerFsync gives the appendfsync of this node's configuration to a cluster that has never had one. Only the leader does
// so.
func (n *Node) offerFsync() {
	if s := n.state.Settings(); n.cfg.AppendFsync != "everysec" || s.Version < 2 || s.Fsync != fsm.FsyncDefault || !n.Leading() {
		return
	}
	call := command.SetConfigCall(true, "appendfsync", n.cfg.AppendFsync)
	if err := n.write(&fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}); err == nil {
		n.logger.Info("the cluster has taken appendfsync from this node's settings", zap.String("appendfsync", n.cfg.AppendFsync))
	}
}

// unitPart: a call or a transaction may change unitPart times as many bytes as the cache has. That fits into the
// memory that the cache is a sixteenth of by default.
const unitPart, unitMBMax = 4, 2048

func (c *Config) unitMB() uint32 { return uint32(min(c.CacheBytes*unitPart>>20, unitMBMax)) }

// offerUnitMB tells the cluster how much one call may change. Only the leader does so.
func (n *Node) offerUnitMB() {
	mb := n.cfg.unitMB()
	if s := n.state.Settings(); s.Version < 2 || s.UnitMB == mb || !n.Leading() {
		return
	}
	if err := n.write(&fsm.Request{Calls: []fsm.Call{command.SetUnitMBCall(mb)}, Users: fsm.Unchecked}); err != nil {
		n.logger.Debug("limit of what a call may change not set", zap.Error(err)) // the next tick tries again
	}
}

// Memory returns the size of the data set and its limit.
func (n *Node) Memory() fsm.Memory { return n.state.Memory() }

// Users returns the users of the cluster, as of the last applied entry.
func (n *Node) Users() *fsm.Users { return n.state.Users() }

// Settings returns the parameters of the cluster, as of the last applied entry.
func (n *Node) Settings() fsm.Settings { return n.state.Settings() }
