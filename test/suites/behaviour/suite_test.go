package behaviour

import (
	"flag"
	"slices"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/tier"
)

var everything = flag.Bool("shapes.all", tier.Pick(false, false, true), "run all tests in all their shapes")

// shapePlan says where and how a test runs.
type shapePlan struct {
	omitted map[shape]string // with the reasons
	flags   []string
	run     func(t *testing.T, body func(*testing.T))
}

type shapeOption func(*shapePlan)

// except keeps a test from shapes in which it makes no sense.
func except(reason string, shapes ...shape) shapeOption {
	if reason == "" {
		panic("a test needs a reason to omit a shape")
	}
	return func(p *shapePlan) {
		for _, s := range shapes {
			p.omitted[s] = reason
		}
	}
}

// only is except for all other shapes.
func only(reason string, shapes ...shape) shapeOption {
	return except(reason,
		slices.DeleteFunc(slices.Clone(allShapes), func(s shape) bool { return slices.Contains(shapes, s) })...)
}

// selected is for a costly test. It runs in the given shapes, and in the others only with -shapes.all.
func selected(shapes ...shape) shapeOption {
	if *everything {
		return func(*shapePlan) {}
	}
	return only("not in the selection: use -shapes.all", shapes...)
}

// keepSample limits a test to the first two of its shapes.
func (p *shapePlan) keepSample() {
	left := slices.DeleteFunc(slices.Clone(allShapes), func(s shape) bool { return p.omitted[s] != "" })
	for _, s := range left[min(2, len(left)):] {
		p.omitted[s] = "tier 2: needs -tags e2e"
	}
}

// withFlags starts all nodes with further flags, which take precedence over those of the suite.
func withFlags(flags ...string) shapeOption {
	return func(p *shapePlan) { p.flags = append(p.flags, flags...) }
}

// onProcesses runs a test on real processes, and therefore only from tier 2 on.
func onProcesses(p *shapePlan) {
	p.run = func(t *testing.T, body func(*testing.T)) {
		tier.E2E(t)
		t.Parallel()
		body(t)
	}
}

// inShapes runs a test in all shapes, as subtests. Each has its own nodes, which it may configure, stop and kill. Small
// tests share nodes as steps of one body: see deployment.run.
func inShapes(t *testing.T, body func(t *testing.T, d *deployment), options ...shapeOption) {
	t.Helper()
	plan := shapePlan{omitted: map[shape]string{}, run: scenario.Run}
	for _, apply := range options {
		apply(&plan)
	}
	if tier.Pick(true, false, false) && !*everything {
		plan.keepSample()
	}
	for _, s := range allShapes {
		t.Run(string(s), func(t *testing.T) {
			if plan.omitted[s] != "" {
				t.Skip(plan.omitted[s])
			}
			plan.run(t, func(t *testing.T) {
				d := deploy(t, s, plan.flags)
				body(t, d)
				d.verifyShape(t)
			})
		})
	}
}
