package rollout

import (
	"fmt"
	"math"
	"net"
	"regexp"
	"strconv"

	"redoubt/internal/shard"
)

// The ports that the chart and the Compose file give every node.
const raftPort, httpPort = "16379", "8080"

// Layout says which pods a cluster should have, and how they are named. Shards are numbered from 1, by their names and
// not by their ids in the map. The pods of a shard have ordinals from 0.
type Layout struct {
	Name     string // the first StatefulSet's name
	Replicas int    // pods per shard
	Shards   int
	Port     int  // for clients
	Compose  bool // the pods are the services of docker-compose.yml
}

// Set returns the name shared by a shard's StatefulSet and Service.
func (l Layout) Set(shard int) string {
	if shard == 1 {
		return l.Name
	}
	return fmt.Sprintf("%s-shard%d", l.Name, shard)
}

// pod returns the name of a pod.
func (l Layout) pod(shard, ordinal int) string {
	switch {
	case !l.Compose:
		return fmt.Sprintf("%s-%d", l.Set(shard), ordinal)
	case shard == 1:
		return fmt.Sprintf("node%d", ordinal+1)
	}
	return fmt.Sprintf("shard%d-node%d", shard, ordinal+1)
}

// Host returns the host name of a pod.
func (l Layout) Host(shard, ordinal int) string {
	if l.Compose {
		return l.pod(shard, ordinal)
	}
	return l.pod(shard, ordinal) + "." + l.Set(shard) + "-peers"
}

// Addr returns the client address of a pod.
func (l Layout) Addr(shard, ordinal int) string {
	return net.JoinHostPort(l.Host(shard, ordinal), strconv.Itoa(l.Port))
}

// RaftAddr returns the address under which a pod is a member.
func (l Layout) RaftAddr(shard, ordinal int) string {
	return net.JoinHostPort(l.Host(shard, ordinal), raftPort)
}

// raftAddrs returns the Raft addresses of a shard's pods.
func (l Layout) raftAddrs(shard int) (addrs []string) {
	for ordinal := range l.Replicas {
		addrs = append(addrs, l.RaftAddr(shard, ordinal))
	}
	return addrs
}

func (l Layout) allRaftAddrs() (addrs []string) {
	for shard := 1; shard <= l.Shards; shard++ {
		addrs = append(addrs, l.raftAddrs(shard)...)
	}
	return addrs
}

// seeds returns the client addresses at which a shard may answer. The address of the Service is never stale in DNS.
func (l Layout) seeds(shard int) (addrs []string) {
	for ordinal := range l.Replicas {
		addrs = append(addrs, l.Addr(shard, ordinal))
	}
	if l.Compose {
		return addrs
	}
	return append(addrs, net.JoinHostPort(l.Set(shard), strconv.Itoa(l.Port)))
}

// podNumbers matches the numbers at the end of the name of a pod.
var podNumbers = regexp.MustCompile(`(?:shard(\d+)-)?(?:node)?(\d+)[.:]`)

// locate is the inverse of RaftAddr. It returns shard 0 if the address does not belong to a pod.
func (l Layout) locate(raftAddr string) (shard, ordinal int) {
	match := podNumbers.FindStringSubmatch(raftAddr)
	if match == nil {
		return 0, 0
	}
	named, _ := strconv.Atoi(match[1]) // the comparison below catches parse errors
	ordinal, _ = strconv.Atoi(match[2])
	if l.Compose {
		ordinal--
	}
	for _, shard := range []int{1, named} { // Name itself may end like the name of a shard
		if ordinal >= 0 && l.RaftAddr(shard, ordinal) == raftAddr {
			return shard, ordinal
		}
	}
	return 0, 0
}

// shardOf returns the shard whose pods are among the Raft addresses, or 0.
func (l Layout) shardOf(raftAddrs []string) int {
	for _, addr := range raftAddrs {
		if shard, _ := l.locate(addr); shard != 0 {
			return shard
		}
	}
	return 0
}

// replicasMax keeps a typing error from adding thousands of members.
const replicasMax = 99

// Validate returns an error if a number is out of range.
func (l Layout) Validate() error {
	switch {
	case l.Replicas < 0 || l.Replicas > replicasMax:
		return fmt.Errorf("--replicas must be from 0 to %d", replicasMax)
	case l.Shards < 1 || l.Shards > shard.ShardsMax:
		return fmt.Errorf("--shards must be from 1 to %d", shard.ShardsMax)
	case l.Port < 1 || l.Port > math.MaxUint16:
		return fmt.Errorf("--port must be from 1 to %d", math.MaxUint16)
	}
	return nil
}
