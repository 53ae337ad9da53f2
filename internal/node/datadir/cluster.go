package datadir

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"redoubt/raftnode"
)

// ParseCluster parses a list of nodes in the form 1=host:port,2=host:port.
func ParseCluster(s string) (map[uint64]string, error) {
	cluster := make(map[uint64]string)
	for part := range strings.SplitSeq(s, ",") {
		id, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		n, err := strconv.ParseUint(id, 10, 64)
		if !ok || err != nil || n == 0 {
			return nil, fmt.Errorf("%q is not of the form id=host:port, with a positive id", part)
		}
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			return nil, fmt.Errorf("%q has no valid host:port", part)
		}
		if cluster[n] != "" {
			return nil, fmt.Errorf("node id %d is there twice", n)
		}
		for other, a := range cluster {
			if a == addr {
				return nil, fmt.Errorf("nodes %d and %d have the same address %s", other, n, addr)
			}
		}
		cluster[n] = addr
	}
	if len(cluster) == 0 {
		return nil, errors.New("it names no node")
	}
	return cluster, nil
}

// FormatCluster is the inverse of ParseCluster. It lists the nodes by ascending ID.
func FormatCluster(cluster map[uint64]string) string {
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(cluster)) {
		parts = append(parts, fmt.Sprintf("%d=%s", id, cluster[id]))
	}
	return strings.Join(parts, ",")
}

// DerivedClusterID returns a cluster ID that the initial members can compute independently. Without an installation
// name, it is the same in all releases.
func DerivedClusterID(cluster map[uint64]string, installation string) uint64 {
	name := FormatCluster(cluster)
	if installation != "" {
		name += "\n" + installation
	}
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:]) | 1 // never 0
}

// Founders returns the first members of a cluster.
func Founders(cluster map[uint64]string) []raftnode.Member {
	members := make([]raftnode.Member, 0, len(cluster))
	for id, addr := range cluster {
		members = append(members, raftnode.Member{ID: id, RaftAddr: addr})
	}
	return members
}
