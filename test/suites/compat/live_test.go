package compat

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"redoubt/test/tier"
)

// recordedSeeds is how many random cases are recorded.
const recordedSeeds = 12

var (
	seeds     = flag.Int("seeds", tier.Pick(30, 30, 100), "random cases to compare with a live redis-server")
	firstSeed = flag.Uint64("seed", recordedSeeds, "the first of them")
)

// openLive starts a redis-server and the tested target, and says whether the former is old.
func openLive(t *testing.T) (redis, tested target, old bool) {
	t.Helper()
	tier.E2E(t)
	addr := startRedis(t, "7.0")
	redis = dialRedis(t, addr)
	return redis, openTarget(t), isOld(redisVersion(t, redis))
}

// TestLive compares all cases with a running Redis.
func TestLive(t *testing.T) {
	redis, tested, old := openLive(t)
	for _, proto := range protocols {
		for _, c := range casesFor(tested, allCases(t)) {
			if old && c.random {
				c = forOld(c)
			}
			t.Run(fmt.Sprintf("RESP%d/%s", proto, c.name), func(t *testing.T) {
				begun := time.Now()
				want, got := replay(t, redis, proto, c), replay(t, tested, proto, c)
				c.took = time.Since(begun)
				compareLive(t, c, got, want, old)
			})
		}
	}
}

// TestLiveRandomCalls compares further random cases with a running Redis.
func TestLiveRandomCalls(t *testing.T) {
	redis, tested, old := openLive(t)
	random := readGrammar(t, "random")
	for i := range *seeds {
		seed, proto := *firstSeed+uint64(i), protocols[i%len(protocols)]
		for _, c := range []testCase{random.randomCase(seed), random.patternCase(seed)} {
			if old {
				c = forOld(c)
			}
			compareRandom(t, redis, tested, proto, c)
		}
	}
}

// docs/reference/commands.md must list every command of Redis.
func TestCommands(t *testing.T) {
	addr := startRedis(t, "7.0")
	known, err := os.ReadFile(commandsFile)
	if err != nil {
		t.Fatal(err)
	}
	live := commandsOf(t, dialRedis(t, addr))
	if len(live) < 300 {
		t.Errorf("Redis has %d commands", len(live))
	}
	for _, line := range live { // some versions differ between releases of Redis
		if name, _, _ := strings.Cut(line, " "); !strings.Contains("\n"+string(known), "\n"+name+" ") {
			t.Errorf("%s is not in %s", name, commandsFile)
		}
	}
}

// forOld changes a random case so that a Redis before 7.2 has the same replies. There small sets had no order
// and another encoding, other calls created consumers, and several errors of streams had other texts.
func forOld(c testCase) testCase {
	steps := c.steps
	c.steps = nil
	for _, s := range steps {
		switch name := strings.ToUpper(s.args[0]); {
		case isSetInOrder(s.args):
			s.args = append([]string{"@sorted"}, s.args...)
		case name == "OBJECT", name == "@UNTIMED", len(s.args) > 1 && s.args[1] == "CONFIG":
			continue
		}
		if s.args[0] == "" || s.args[0][0] != 'X' {
			c.steps = append(c.steps, s)
		}
	}
	return c
}

// compareRandom runs a case. If the replies differ twice, it reports the shortest case with a difference, to be
// added to testdata. Once may be due to a key that has expired on one side, when the machine is busy.
func compareRandom(t *testing.T, redis, tested target, proto int, c testCase) {
	t.Helper()
	differ := func(c testCase) bool {
		want, got := replay(t, redis, proto, c), replay(t, tested, proto, c)
		return firstDifference(c, got, want, false) >= 0
	}
	for range 2 {
		if !differ(c) {
			return
		}
	}
	small := minimise(c, differ)
	var text strings.Builder
	for _, s := range small.steps {
		text.WriteString("\n" + s.text)
	}
	want, got := replay(t, redis, proto, small), replay(t, tested, proto, small)
	if i := firstDifference(small, got, want, false); i >= 0 {
		t.Errorf("%s in RESP%d differs:%s\n\tRedis:   %s\n\tRedoubt: %s",
			c.name, proto, &text, render(want[i]), render(got[i]))
	} else {
		t.Errorf("%s in RESP%d differed, and then not any more:%s", c.name, proto, &text)
	}
}

// firstDifference returns the index of the first step with different replies, or -1.
func firstDifference(c testCase, got, want [][]byte, recorded bool) int {
	for i := range c.steps {
		if !bytes.Equal(got[i], want[i]) && !alike(c, i, got[i], want[i], recorded) {
			return i
		}
	}
	return -1
}

func compareLive(t *testing.T, c testCase, got, want [][]byte, old bool) {
	t.Helper()
	if i := firstDifference(c, got, want, false); i >= 0 && !expected(c.name, old) {
		t.Errorf("step %d: %s\n\tRedis:   %s\n\tRedoubt: %s", i+1, c.steps[i].text, render(want[i]), render(got[i]))
	}
}
