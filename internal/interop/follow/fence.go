package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/internal/command/following"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/replication"
)

// A source is fenced by requiring more replicas for a write than it can ever have. It then rejects writes with
// NOREPLICAS but keeps answering reads, Sentinels and its cluster peers, so no failover is triggered.

const (
	// pauseTimeout is the time after which a server that does not execute an empty script counts as paused.
	pauseTimeout = 2 * time.Second
	// chainMax bounds the number of replicas between the cluster and the master that takes the writes.
	chainMax = 8
	// peersMax limits the number of replicas remembered per master.
	peersMax = 16
)

// masterStatus is the state of one master of the source.
type masterStatus struct {
	id       string   // replication ID
	offset   int64    // replication offset
	changes  int64    // key changes since the last save
	replicas []string // their addresses
	unfenced string   // why writes may follow the offset; "": they are refused
}

// inspect returns a master's status. If the master is itself a replica, inspect follows the chain to the server that
// accepts writes, which shares the same replication stream. On error it returns the status of the last server that
// reported an offset in that stream.
func (f *Follower) inspect(ctx context.Context, m following.Master) (masterStatus, error) {
	var below masterStatus // status of the previous replica in the chain
	for range chainMax {
		now, above, err := f.inspectOne(ctx, &m)
		switch {
		case below.id != "" && now.id != m.ID: // the replica may lag, so its offset proves nothing
			return below, fmt.Errorf("the source is a replica of %s: %w", m.Addr, err)
		case err != nil:
			return now, fmt.Errorf("%s: %w", m.Addr, err)
		}
		now.replicas = append(now.replicas, below.replicas...)
		if above == "" {
			return now, nil
		}
		below = now
		m.Addr = above
	}
	return below, errors.New("the source is a replica of replicas without a master")
}

var errNoOffset = errors.New("its replication offset is unavailable")

// inspectOne returns the status of a server, and the address of its master if the server is a replica.
func (f *Follower) inspectOne(ctx context.Context, m *following.Master) (now masterStatus, master string, err error) {
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	s, err := f.open(ctx, m.Addr)
	if err != nil {
		return now, "", fmt.Errorf("%w: %w", errNoOffset, err)
	}
	now.unfenced = s.unfenced(m.Addr) // check first: the offset is final only if the fence precedes it
	info, err := redisreply.ToInfo(s.do("INFO", "default"))
	if err != nil {
		return now, "", fmt.Errorf("%w: %w", errNoOffset, err)
	}
	now.id = info.Text("master_replid")
	now.offset = info.Number("master_repl_offset")
	now.changes = info.Number("rdb_changes_since_last_save")
	now.replicas = replicasOf(info)
	if info.Text("role") == "slave" {
		master = net.JoinHostPort(info.Text("master_host"), info.Text("master_port"))
	}
	switch {
	case cmp.Or(info.Text("master_failover_state"), "no-failover") != "no-failover":
		err = errors.New("it is failing over")
	case master != "" && info.Text("master_link_status") != "up":
		err = fmt.Errorf("it is a replica whose link to its master %s is down", master)
	case now.id != m.ID:
		err = errors.New("it has restarted or failed over, or a new full sync is due, " +
			"and the cluster has not synchronised with it since")
	case m.Slots != "":
		err = s.checkSlots(m.Slots)
	}
	if err == nil && master == "" && now.unfenced != "" && info.Number("blocked_clients") > 0 && s.isPaused() {
		err = fmt.Errorf("it is paused, and would acknowledge the waiting writes when the pause ends; %s", now.unfenced)
	}
	return now, master, err
}

// inspectWithReplicas inspects a master and the replicas that could be promoted in its place. It skips replicas that
// cannot be queried, since those include this cluster's own nodes and servers that no longer exist.
func (f *Follower) inspectWithReplicas(ctx context.Context, m following.Master) (masterStatus, error) {
	now, err := f.inspect(ctx, m)
	if err != nil {
		return now, err
	}
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	replicas := union(now.replicas, m.Peers)
	unfenced := make([]string, len(replicas))
	var group errgroup.Group
	for i, addr := range replicas {
		group.Go(func() error {
			s, err := f.openWith(ctx, addr, (*source).logInIfAsked)
			if err != nil {
				return nil
			}
			why := s.unfenced(addr)
			info, _ := redisreply.ToInfo(s.do("INFO", "replication")) // there are no fields after an error
			switch m.ID {
			case info.Text("master_replid2"):
				return fmt.Errorf("the source has failed over: its replica %s has left it for a new master, or is one",
					addr)
			case info.Text("master_replid"):
				unfenced[i] = why
			}
			return nil
		})
	}
	err = group.Wait()
	now.unfenced = cmp.Or(now.unfenced, cmp.Or(unfenced...))
	return now, err
}

// unfenced explains why the server at addr could accept writes as a master, or returns "" if it is fenced.
func (s *source) unfenced(addr string) string {
	config, err := redisreply.ToFields(s.do("CONFIG", "GET", "min-replicas-*"))
	switch {
	case err != nil:
		return addr + " does not show by CONFIG GET whether it is fenced"
	case config.Number("min-replicas-to-write") < replication.FenceReplicas:
		return fmt.Sprintf("%s is not fenced by CONFIG SET min-replicas-to-write %d", addr, replication.FenceReplicas)
	case config.Number("min-replicas-max-lag") == 0:
		return addr + " has min-replicas-max-lag 0, which disables the fence"
	case s.major < 7:
		return addr + " is older than Redis 7, so scripts may write in spite of the fence"
	}
	return ""
}

// isPaused reports whether CLIENT PAUSE holds back writes, which INFO does not show. A pause also holds back scripts.
// If the result is true, the connection is closed.
func (s *source) isPaused() bool {
	timeout := time.AfterFunc(pauseTimeout, func() { s.Close() })
	_, _ = s.do("EVAL", "return", 0) // any answer will do
	return !timeout.Stop()
}

// replicasOf returns the addresses of the replicas that INFO lists.
func replicasOf(info redisreply.Fields) (addrs []string) {
	for i := range min(info.Number("connected_slaves"), peersMax) {
		var host, port string
		for field := range strings.SplitSeq(info.Text("slave"+strconv.FormatInt(i, 10)), ",") {
			switch name, value, _ := strings.Cut(field, "="); name {
			case "ip":
				host = value
			case "port":
				port = value
			}
		}
		if host != "" && port != "0" {
			addrs = append(addrs, following.Printable(net.JoinHostPort(host, port)))
		}
	}
	return addrs
}

// union returns the first peersMax different addresses of two lists.
func union(a, b []string) (all []string) {
	for _, addr := range slices.Concat(a, b) {
		if len(all) < peersMax && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}
