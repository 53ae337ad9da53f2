//go:build nextversion

package raftnode

// upgradeTest is 1 in builds that are one version ahead, to test an upgrade before there is one: see
// test/suites/releases.
const upgradeTest = 1
