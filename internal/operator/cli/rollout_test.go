package cli

import (
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
)

func TestSizeFromProfiles(t *testing.T) {
	for profiles, want := range map[string][2]int{
		"1x5": {1, 5}, "mine, 3x4": {3, 4},
		"": {}, "join": {}, "1x3,join": {}, "shards,1x3": {}, "1x3,1x5": {}, "1x0": {}, "*": {},
	} {
		var c cli
		_, err := newParser(&c, osenv.System, builtAs(Stamp{})).Parse([]string{"rollout", "apply", "--compose", "--profiles=" + profiles})
		got := [2]int{c.Rollout.Apply.Shards, c.Rollout.Apply.Replicas}
		if got != want || (err != nil) != (want == [2]int{}) {
			t.Errorf("%q gives %v and %v, want %v", profiles, got, err, want)
		}
	}
	for _, flags := range [][]string{{"--shards=1"}, {"--replicas=3"}, {"--profiles=1x5", "--replicas=3"}} {
		if _, err := newParser(&cli{}, osenv.System, builtAs(Stamp{})).Parse(append([]string{"rollout", "apply"}, flags...)); err == nil {
			t.Errorf("%v was accepted", flags)
		}
	}
}

func TestCheckNodeArgs(t *testing.T) {
	for args, valid := range map[string]bool{
		"": true,
		"--maxmemory 1gb --spread=0,cache: --reset-password":       true,
		"--config=/absent --aclfile=/absent --election-timeout=1m": true,
		"--maxmemory=$(ONLY_IN_NODES)":                             true,
		"--maxmemroy=1gb":                                          false,
		"--maxmemory=much":                                         false,
		"--maxmemory-policy=lru":                                   false,
		"--config=/absent --maxclients=-1":                         false,
		"--election-timeout=1m":                                    false,
		"--spread=cache":                                           false,
		"stray":                                                    false,
	} {
		if err := checkNodeArgs(osenv.System, strings.ReplaceAll(args, " ", argSeparator)); (err == nil) != valid {
			t.Errorf("%q: %v", args, err)
		}
	}
}
