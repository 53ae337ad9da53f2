package firstrelease

import (
	"slices"
	"testing"

	"redoubt/test/nodetest"
)

// Release is a release whose data has to work with this build. Only nodes of the last one can run beside it.
type Release struct {
	Name    string // the beginning of its commit, and its folder in testdata
	Version uint32 // the newest cluster version that it knows
	commit  string
}

// All has the releases, the oldest first. docs/internals/releasing.md has their numbers.
var All = []Release{
	{"ac8bc2b", 1, "ac8bc2badd488bae14c5620cdc3ecc369c06cfdd"},
	{"870e2c1", 2, "870e2c1d487e7ba3b28e2c75cdd5b011daec1c53"},
	{"3a486da", 3, "3a486da4d98907f92e9b9c86c2149e71a50b35d0"},
	{"6988fce", 4, "6988fcebf3824c8fff8cdb8578dd2a407918d420"},
	{"6127fa7", 5, "6127fa73cc95269538fc9f21c0563796a3dfecb3"},
	{"0f19b08", 6, "0f19b08669e77fec46560e70fbe640d6331142ef"},
}

// First is the oldest release.
var First = All[0]

// Last is the newest release.
var Last = All[len(All)-1]

// LastBefore returns the newest release that lacks a gate.
func LastBefore(gate uint32) Release {
	for _, r := range slices.Backward(All) {
		if r.Version < gate {
			return r
		}
	}
	panic("every release has the gate")
}

// Each runs a parallel subtest for each release.
func Each(t *testing.T, test func(*testing.T, Release)) {
	t.Helper()
	EachSince(t, First.Version, test)
}

// EachSince is Each for the releases that know a cluster version.
func EachSince(t *testing.T, version uint32, test func(*testing.T, Release)) {
	t.Helper()
	for _, r := range All {
		if r.Version < version {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// Sources returns a directory with the sources of the release: see nodetest.CheckOut.
func (r Release) Sources(t testing.TB) string {
	t.Helper()
	return nodetest.CheckOut(t, r.commit)
}

// Program returns the path of the release's program, or skips the test in a lower tier: see nodetest.BuildRelease.
func (r Release) Program(t testing.TB) string {
	t.Helper()
	return nodetest.BuildRelease(t, r.commit, r == Last)
}

// Logs returns the logs of the first release.
func Logs(t testing.TB) []Log { return First.Logs(t) }

// Directory returns the data directory of the first release.
func Directory(t testing.TB) (dir string, found State) { return First.Directory(t) }

// Backup returns the backup of the first release.
func Backup(t testing.TB) (backup []byte, found State) { return First.Backup(t) }
