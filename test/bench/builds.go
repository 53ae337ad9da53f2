package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// build is a program of Redoubt or of a peer. That of the working tree has no name.
type build struct{ name, program string }

// build provides the program to measure, and the baselines to compare it with.
func (b *bench) build() error {
	for _, source := range b.against {
		baseline, err := b.baseline(source)
		if err != nil {
			return fmt.Errorf("--against %s: %w", source, err)
		}
		if slices.ContainsFunc(b.baselines, func(other build) bool { return other.name == baseline.name }) {
			return fmt.Errorf("--against has two builds with the name %s", baseline.name)
		}
		b.baselines = append(b.baselines, baseline)
	}
	b.bin = b.redoubt
	if b.bin != "" {
		return nil
	}
	b.bin = filepath.Join(b.dir, "redoubt")
	return b.compile(".", b.bin)
}

// baseline takes source as the path of a program, or else builds it as a commit.
func (b *bench) baseline(source string) (build, error) {
	if info, err := os.Stat(source); err == nil && !info.IsDir() {
		program, err := filepath.Abs(source)
		return build{filepath.Base(source), program}, err
	}
	b.say("building %s", source)
	tree, err := os.MkdirTemp(b.dir, "source.")
	if err != nil {
		return build{}, err
	}
	defer os.RemoveAll(tree) // so that it is not written to the disk during a measurement
	archive := filepath.Join(tree, "source.tar")
	for _, words := range [][]string{
		{"git", "archive", "--output", archive, "--end-of-options", source},
		{"tar", "-xf", archive, "-C", tree},
	} {
		if out, err := exec.CommandContext(b.ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
			return build{}, fmt.Errorf("no such program, and %s failed: %w\n%s", words[0], err, out)
		}
	}
	program, err := filepath.Abs(tree + ".redoubt")
	if err != nil {
		return build{}, err
	}
	return build{source, program}, b.compile(tree, program)
}

// compile builds the program of a source tree like a release, without cgo.
func (b *bench) compile(tree, program string, flags ...string) error {
	args := slices.Concat([]string{"build", "-trimpath", "-o", program}, flags, []string{"./cmd/redoubt"})
	command := exec.CommandContext(b.ctx, "go", args...)
	command.Dir = tree
	command.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("build redoubt, in the directory of its go.mod: %w\n%s", err, out)
	}
	return nil
}

// serversVariable names a folder with programs like redis-server.
const serversVariable = "REDOUBT_TEST_SERVERS"

// findPeers returns the programs of --redis, or else the newest of each kind in the folder, or else redis-server.
func (b *bench) findPeers(folder string) ([]string, error) {
	if len(b.peers) > 0 || folder == "" {
		return b.servers, nil
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	programs := map[string]string{}
	versions := map[string][]int{}
	for _, entry := range entries {
		program, err := exec.LookPath(filepath.Join(folder, entry.Name()))
		if err != nil {
			continue // not a program
		}
		name, err := redisVersion(b.ctx, program)
		if err != nil {
			return nil, err
		}
		kind, dotted, _ := strings.Cut(name, " ")
		var version []int
		for part := range strings.SplitSeq(dotted, ".") {
			n, _ := strconv.Atoi(part) // a part such as "0-rc1" counts as 0
			version = append(version, n)
		}
		if slices.Compare(version, versions[kind]) > 0 {
			programs[kind], versions[kind] = program, version
		}
	}
	if len(programs) == 0 {
		return b.servers, nil
	}
	return slices.Sorted(maps.Values(programs)), nil
}

// peerBuilds returns the peers of contests, named by kind and version.
func (b *bench) peerBuilds() (peers []build, err error) {
	programs, err := b.findPeers(os.Getenv(serversVariable))
	if err != nil {
		return nil, err
	}
	for _, program := range programs {
		name, err := redisVersion(b.ctx, program)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(peers, func(other build) bool { return other.name == name }) {
			return nil, fmt.Errorf("two of the programs are %s", name)
		}
		peers = append(peers, build{name, program})
	}
	return peers, nil
}
