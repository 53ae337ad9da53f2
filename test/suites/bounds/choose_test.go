package bounds

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// testCase is a template that works on a kind of value.
type testCase struct {
	template
	*kind
	effect
	before      []template // calls that come first
	mustNotFail bool
	// variant says that the case differs from another one only by an option, or by a kind that makes no difference to
	// it.
	variant bool
}

// effect is what a call has done to a small value.
type effect struct {
	failure string
	amounts
	changes bool // a key
	depends bool // the reply is another one without the value
}

// amounts are about how many bytes a call has dealt with, in each way.
type amounts [5]int64

const (
	worked   = iota // by its cost
	returned        // in its reply
	added
	removed // from values that are still there
	dropped // with their keys
)

func (a *amounts) weight() int64 { return a[worked] + a[returned] + a[added] + a[removed] }

// exceeds reports whether an amount is far above that of other calls.
func (a *amounts) exceeds(others *amounts) bool {
	for i := range a {
		if a[i] > 3*others[i]+int64(2*trialShape.count) {
			return true
		}
	}
	return false
}

func (a *amounts) raise(to *amounts) {
	for i := range a {
		a[i] = max(a[i], to[i])
	}
}

// trials executes calls on small values and undoes them.
type trials struct {
	table    *command.Table
	values   *values
	replicas map[*kind]*replica
	last     *effect // gets that of the next call; nil: it is no trial
}

func newTrials(t *testing.T, table *command.Table, all *values) *trials {
	tr := &trials{table: table, values: all, replicas: map[*kind]*replica{}}
	for _, k := range kinds {
		tr.replicas[k] = all.get(t, k, trialShape).open(t, roomy(tr.exec))
		t.Cleanup(tr.replicas[k].remove)
	}
	return tr
}

// exec is an fsm.Exec that notes the effect of a trial, and leaves none.
func (tr *trials) exec(tx *fsm.Txn, args [][]byte) resp.Reply {
	e := tr.last
	if e == nil {
		return tr.table.Exec(tx, args)
	}
	type stored struct {
		size    int64
		version uint64
		kind    fsm.Kind
	}
	look := func() map[string]stored {
		rows := map[string]stored{}
		for _, key := range tr.table.Find(args).CallKeys(args) {
			name := args[key.Index]
			rows[string(name)] = stored{}
			if row := tx.Peek(name); row != nil {
				rows[string(name)] = stored{tx.DataSize(name, row), row.Version, row.Kind}
			}
		}
		return rows
	}
	var text []byte
	tx.Attempt(func() bool {
		before, cost := look(), tx.Cost()
		reply := tr.table.Exec(tx, args)
		e.amounts[worked], text = 16*(tx.Cost()-cost), reply.Append(nil, 2)
		if reply.IsError() {
			e.failure = reply.Text
		}
		e.amounts[returned] = int64(len(text))
		for key, now := range look() {
			was := before[key]
			e.changes = e.changes || now != was
			if now.kind != was.kind {
				e.amounts[dropped], was.size = e.amounts[dropped]+was.size, 0
			}
			e.amounts[added] += max(now.size-was.size, 0)
			e.amounts[removed] += max(was.size-now.size, 0)
		}
		return false
	})
	if e.failure == "" && !e.changes {
		tx.Attempt(func() bool {
			tx.Use(fsm.Databases - 1)
			reply := tr.table.Exec(tx, args)
			e.depends = !bytes.Equal(reply.Append(nil, 2), text)
			return false
		})
	}
	return resp.OK
}

// try returns the templates that succeed on a kind of value.
func (tr *trials) try(t *testing.T, templates []template, k *kind) (cases []*testCase) {
	r, v := tr.replicas[k], tr.values.get(t, k, trialShape)
	r.t = t
	wrongTypes := 0
	for _, template := range templates {
		if k.keys && slices.Contains(template, "GET") && slices.Contains(template, "*") {
			// It takes the names of keys from a value.
			template = slices.Concat(template[:1], parse("big"), template[2:])
		}
		args := v.call(r, template, 0)
		spec, _ := tr.table.Resolve(args)
		if spec == nil {
			continue
		}
		c := &testCase{template: template, kind: k}
		tr.last = &c.effect
		if spec.CallOf(0, args).Read {
			r.read(args...)
		} else {
			r.do(args...)
		}
		tr.last = nil
		switch {
		case c.failure == "":
			cases = append(cases, c)
		case strings.HasPrefix(c.failure, "WRONGTYPE") && !slices.ContainsFunc(cases, (*testCase).reachesValue):
			wrongTypes++
			if wrongTypes == 10 {
				return nil
			}
		}
	}
	return cases
}

func (c *testCase) reachesValue() bool { return c.changes || c.depends }

// choose returns the cases of a command for clients. It fails unless they use all options and reach the command's work.
func (tr *trials) choose(t *testing.T, spec *command.Spec) []*testCase {
	syntax := syntaxOf(tr.table, spec)
	templates, unused := templatesOf(spec, syntax), tokensOf(syntax)
	if spec.Name == "JSON.GET" && !soaks() && tier.Pick(true, true, false) {
		// Trying each combination of long separators takes longer than the trials of all other commands.
		templates = slices.DeleteFunc(templates, func(t template) bool { return slices.Contains(t, "<long>") })
	}
	var all []*testCase
	for _, k := range kinds {
		if len(spec.Keys) > 0 || k.keys {
			all = append(all, tr.try(t, templates, k)...)
		}
	}
	for _, c := range all {
		unused = slices.DeleteFunc(unused, func(token string) bool { return slices.Contains(c.template, token) })
	}
	const hint = "give its arguments words in wordsByName, or add a kind of value"
	switch writes := spec.Flags&command.Write != 0; {
	case len(all) == 0:
		t.Fatalf("no call succeeds: %s", hint)
	case len(unused) > 0:
		t.Fatalf("no call with %s succeeds: %s", unused, hint)
	case len(spec.Keys) > 0 &&
		!slices.ContainsFunc(all, func(c *testCase) bool { return c.changes || c.depends && !writes }):
		t.Fatalf("no call gets at a value: %s", hint)
	}
	if len(spec.Keys) > 0 {
		all = slices.DeleteFunc(all, func(c *testCase) bool { return !c.reachesValue() && (!c.expired || c.keys) })
	}
	slices.SortStableFunc(all, func(a, b *testCase) int {
		return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(len(a.template), len(b.template)))
	})
	return heaviest(all, tokensOf(syntax))
}

// heaviest chooses among cases, which are ordered by weight: for each kind those that do far more than the others in
// some way, and then the simplest one, and the first one with each option and without it.
func heaviest(all []*testCase, tokens []string) (chosen []*testCase) {
	type group struct {
		*kind
		changes bool
	}
	inGroup, inAll := map[group]*amounts{}, map[bool]*amounts{}
	for _, c := range all {
		if g := (group{c.kind, c.changes}); isRecord(inGroup, g, &c.amounts) {
			c.variant = !isRecord(inAll, c.changes, &c.amounts)
			chosen = append(chosen, c)
		}
	}
	if simplest := slices.MinFunc(all, simpler); !slices.Contains(chosen, simplest) {
		simplest.variant, chosen = !simplest.isLight(), append(chosen, simplest)
	}
	for _, token := range tokens {
		for _, with := range []bool{true, false} {
			fits := func(c *testCase) bool { return slices.Contains(c.template, token) == with }
			if i := slices.IndexFunc(all, fits); i >= 0 && !slices.ContainsFunc(chosen, fits) {
				all[i].variant = true
				chosen = append(chosen, all[i])
			}
		}
	}
	return chosen
}

func simpler(a, b *testCase) int { return cmp.Compare(len(a.template), len(b.template)) }

// isLight reports whether a call is about a few elements only.
func (c *testCase) isLight() bool { return c.weight() > 0 && c.weight() < int64(20*trialShape.count) }

// isRecord reports whether amounts are the first of their group or exceed those before, and notes them if so.
func isRecord[Group comparable](records map[Group]*amounts, g Group, a *amounts) bool {
	if records[g] == nil {
		records[g] = &amounts{}
	} else if !a.exceeds(records[g]) {
		return false
	}
	records[g].raise(a)
	return true
}

// internalCasesOf returns the cases of an internal command.
func internalCasesOf(t *testing.T, spec *command.Spec) (cases []*testCase) {
	for _, line := range internalCases {
		if parse(line.call)[0] != spec.Name {
			continue
		}
		for _, k := range kinds {
			if line.kinds != "" && !slices.Contains(strings.Fields(line.kinds), k.name) {
				continue
			}
			c := &testCase{template: parse(line.call), kind: k, mustNotFail: !line.mayFail}
			for call := range strings.SplitSeq(line.before, ";") {
				if call != "" {
					c.before = append(c.before, parse(call))
				}
			}
			cases = append(cases, c)
		}
	}
	if cases == nil {
		t.Fatal("the command has no call in internalCases")
	}
	return cases
}
