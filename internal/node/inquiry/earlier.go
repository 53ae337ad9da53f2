package inquiry

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// Releases up to 0.8.0 do not support inquiries, and reject the sender as belonging to another cluster. When asked
// again with their own cluster ID, 0.7.0 and 0.8.0 send their hello, and 0.5.0 rejects node ID 0.

// probeHello returns the hello of an asker.
func probeHello(clusterID uint64) transport.Hello {
	return transport.Hello{Version: raftnode.VersionMax, VersionMin: raftnode.VersionMin, ClusterID: clusterID}
}

// refusingCluster reports whether err is a cluster ID mismatch. Older releases end that message with their own cluster
// ID, which is only a guess until askEarlier confirms it.
func refusingCluster(err error) (guess uint64, ok bool) {
	var refused *transport.RefusedError
	if !errors.As(err, &refused) || refused.Code != transport.RefusedCluster {
		return 0, false
	}
	guess, _ = strconv.ParseUint(refused.Detail[strings.LastIndexByte(refused.Detail, ' ')+1:], 16, 64)
	return guess, true
}

func (d *Agent) askEarlier(ctx context.Context, at string, clusterID uint64) Answer {
	_, h, err := d.peers.Inquire(ctx, at, probeHello(clusterID))
	var refused *transport.RefusedError
	switch {
	case err == nil && h.ClusterID != 0:
		return Answer{
			State:         StateOf(h),
			Old:           true,
			ClusterID:     h.ClusterID,
			NodeID:        h.From,
			Incarnation:   h.Incarnation,
			RaftAddr:      h.Addr,
			ClientTLSAddr: h.ClientTLSAddr,
		}
	case errors.As(err, &refused) && refused.Code == transport.RefusedNode:
		return Answer{State: Earlier, Old: true, ClusterID: clusterID}
	}
	return Answer{
		State: Unclear,
		Old:   true,
		Err:   errors.New("it runs an earlier release, and has not confirmed its cluster"),
	}
}
