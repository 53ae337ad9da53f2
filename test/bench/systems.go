package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
)

// keyCount is the number of keys in loads that must fit into memory. All of them exist.
const keyCount = 100_000

// valueBytes is the size of most values.
const valueBytes = 64

// systems holds the servers that are compared.
type systems struct {
	redis      *redis
	one, three *cluster
}

// The order in which systems are measured, and that of their columns.
const (
	onRedis = iota
	onOne
	onThree
	systemCount
)

var systemNames = [systemCount]string{"Redis", "one node", "three nodes"}

// eachRound calls round once for each round, with new systems that hold all keys. One process can be a tenth slower
// than another of the same program for as long as it runs, so rounds that shared it would only repeat its bias.
func (b *bench) eachRound(round func(*systems) error) error {
	for range b.rounds {
		s, err := b.startSystems(b.servers[0])
		if err != nil {
			return err
		}
		if err = b.fillSystems(s); err == nil {
			err = round(s)
		}
		s.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) fillSystems(s *systems) error {
	for system := range systemCount {
		addr, err := s.addr(system)
		if err == nil {
			_, err = b.fill(addr, keyCount, valueBytes)
		}
		if err != nil {
			return fmt.Errorf("fill %s: %w", systemNames[system], err)
		}
	}
	return s.settle()
}

func (b *bench) startSystems(redis string) (_ *systems, err error) {
	s := &systems{}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.redis, err = b.startRedis(redis); err != nil {
		return nil, err
	}
	if s.one, err = b.startCluster(1); err != nil {
		return nil, err
	}
	s.three, err = b.startCluster(3)
	return s, err
}

func (s *systems) close() {
	if s.redis != nil {
		s.redis.close()
	}
	for _, c := range s.clusters() {
		c.close()
	}
}

// clusters returns the clusters that were started.
func (s *systems) clusters() (list []*cluster) {
	for _, c := range []*cluster{s.one, s.three} {
		if c != nil {
			list = append(list, c)
		}
	}
	return list
}

// settle waits until all systems have finished the background work of earlier loads.
func (s *systems) settle() error {
	if err := s.redis.settle(); err != nil {
		return err
	}
	for _, c := range s.clusters() {
		if err := c.settle(); err != nil {
			return err
		}
	}
	return nil
}

// addr returns the address that receives the load of a system: for nodes, that of the current leader.
func (s *systems) addr(system int) (string, error) {
	if system == onRedis {
		return s.redis.addr, nil
	}
	leader, err := s.cluster(system).leader()
	if err != nil {
		return "", err
	}
	return leader.addr, nil
}

func (s *systems) cluster(system int) *cluster {
	if system == onOne {
		return s.one
	}
	return s.three
}

// processes returns the processes of a system. The first receives the load.
func (s *systems) processes(system int) ([]*process, error) {
	if system == onRedis {
		return []*process{s.redis.process}, nil
	}
	leader, err := s.cluster(system).leader()
	if err != nil {
		return nil, err
	}
	followers, err := s.cluster(system).followers()
	list := []*process{leader.process}
	for _, nd := range followers {
		list = append(list, nd.process)
	}
	return list, err
}

// trial is one measurement, to be repeated on each system.
type trial struct {
	name    string
	measure func(ctx context.Context, addr string) (float64, error)
}

// compare runs each trial on each system in every round, and returns the values of all rounds.
func (b *bench) compare(trials []trial) ([][systemCount][]float64, error) {
	samples := make([][systemCount][]float64, len(trials))
	return samples, b.eachRound(func(s *systems) error {
		for i, trial := range trials {
			for system := range systemCount {
				if err := s.settle(); err != nil {
					return err
				}
				addr, err := s.addr(system)
				if err != nil {
					return err
				}
				value, err := trial.measure(b.ctx, addr)
				if err != nil {
					return fmt.Errorf("%s on %s: %w", trial.name, systemNames[system], err)
				}
				samples[i][system] = append(samples[i][system], value)
				b.say("round %d: %s: %s: %s", len(samples[i][system]), trial.name, systemNames[system], whole(value))
			}
		}
		return nil
	})
}

// redisBenchmark runs redis-benchmark and returns requests per second.
func redisBenchmark(ctx context.Context, addr string, requests, size, keys int, args string) (float64, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	all := append([]string{
		"-h", host, "-p", port, "-n", strconv.Itoa(requests), "-d", strconv.Itoa(size),
		"-r", strconv.Itoa(keys), "--csv",
	}, strings.Fields(args)...)
	command := exec.CommandContext(ctx, "redis-benchmark", all...)
	var errors bytes.Buffer
	command.Stderr = &errors
	out, err := command.Output()
	if err != nil {
		return 0, fmt.Errorf("redis-benchmark: %w\n%s%s", err, out, errors.Bytes())
	}
	return benchmarkRate(out)
}

// benchmarkRate parses the output of redis-benchmark: a header, and a line with the result. A line for the
// preparation may come between them.
func benchmarkRate(out []byte) (float64, error) {
	lines, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
	if err != nil || len(lines) < 2 || len(lines) > 3 || len(lines[len(lines)-1]) < 2 {
		return 0, fmt.Errorf("redis-benchmark printed %q", out)
	}
	return strconv.ParseFloat(lines[len(lines)-1][1], 64)
}
