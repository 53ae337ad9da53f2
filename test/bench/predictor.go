package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"redoubt/test/bench/load"
)

// predictorFile decides which scripts and pops are tried as reads before they are logged.
const predictorFile = "internal/node/lane/hints.go"

var prediction = regexp.MustCompile(`(?s)(WorthTrying\(h Hint, req \*fsm.Request\) bool \{\n).*?\n\}`)

// predictedScripts always write, so that each try is wasted. Calls that change nothing are tried by both programs.
var predictedScripts = map[string]string{
	"a script that writes at once": `return redis.call('INCR', KEYS[1])`,
	"a script that reads ten times first": `for i = 1, 10 do redis.call('GET', KEYS[1]) end
return redis.call('INCR', KEYS[1])`,
}

// predictor compares a build that tries every script as a read with one that predicts which are worth it.
func predictor(b *bench, t *table) error {
	t.title = "Always trying, relative to predicting"
	t.note = "Three nodes; 50 connections."
	t.head = pairHead
	trying := filepath.Join(b.dir, "redoubt-always")
	if err := b.compileWithoutPredictor(trying); err != nil {
		return err
	}
	pairs := map[string]*pair{}
	for range b.rounds {
		if err := b.predictorRound(trying, pairs); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		pairs[name].report(t)
	}
	return nil
}

// predictorRound starts a cluster of each build, and adds a round to the pair of each script and role.
func (b *bench) predictorRound(trying string, pairs map[string]*pair) error {
	var clusters [2]*cluster
	for i, program := range []string{trying, b.bin} {
		c, err := b.newCluster(3)
		if err != nil {
			return err
		}
		defer c.close()
		c.program = program
		if err := c.start(); err != nil {
			return err
		}
		clusters[i] = c
	}
	for _, name := range slices.Sorted(maps.Keys(predictedScripts)) {
		request := load.Call(load.Random(keyCount), "EVAL", predictedScripts[name], "1", "key:#")
		for offset, role := range []string{"the leader", "a follower"} {
			var probes [2]probe
			for i, c := range clusters {
				leader, err := c.leader()
				if err != nil {
					return err
				}
				nd := c.nodes[(leader.id-1+offset)%len(c.nodes)]
				probes[i] = c.probe(nd, 50, b.count(30_000, 1000), request)
			}
			row := name + ", at " + role
			pairs[row] = cmp.Or(pairs[row], &pair{name: row})
			if err := pairs[row].measure(b.ctx, probes); err != nil {
				return err
			}
		}
	}
	return nil
}

// compileWithoutPredictor uses an overlay, so that the product needs no switch for this measurement.
func (b *bench) compileWithoutPredictor(program string) error {
	source, err := withoutPredictor(predictorFile)
	if err != nil {
		return err
	}
	changed := filepath.Join(b.dir, "hints.go")
	overlay := filepath.Join(b.dir, "overlay.json")
	err = errors.Join(
		os.WriteFile(changed, source, 0o644),
		os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, predictorFile, changed), 0o644),
	)
	if err != nil {
		return err
	}
	return b.compile(".", program, "-overlay", overlay)
}

// withoutPredictor returns the source of predictorFile, changed so that every try seems worth it.
func withoutPredictor(file string) ([]byte, error) {
	source, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if !prediction.Match(source) {
		return nil, fmt.Errorf("nothing in %s matches %s", file, prediction)
	}
	return prediction.ReplaceAll(source, []byte("${1}return h != Hint{}\n}")), nil
}
