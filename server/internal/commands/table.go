package commands

import (
	"redoubt/internal/command"
	"redoubt/server/internal/monitoring/stats"
)

// Table holds the entry of every command and subcommand. It does not change once the handlers are registered.
type Table struct {
	Specs  *command.Table
	all    []*Entry
	bySpec map[*command.Spec]*Entry
}

// NewTable returns entries without Properties, which Handlers adds.
func NewTable(specs *command.Table) *Table {
	t := &Table{Specs: specs, bySpec: map[*command.Spec]*Entry{}}
	for _, spec := range specs.All() {
		e := t.add(spec)
		if spec.Sub == nil && spec.Wrapped == nil && spec.VersionOf == nil {
			e.upper, e.lower = spec.Name, spec.FullName()
		}
		for i := range spec.Sub {
			t.add(&spec.Sub[i])
		}
	}
	return t
}

func (t *Table) add(spec *command.Spec) *Entry {
	e := newEntry(spec)
	e.index = len(t.all)
	t.all = append(t.all, e)
	t.bySpec[spec] = e
	return e
}

// Of returns the entry of a command, or nil if spec is nil.
func (t *Table) Of(spec *command.Spec) *Entry { return t.bySpec[spec] }

// Find returns the entry of the command or subcommand of a call, or nil.
func (t *Table) Find(args [][]byte) *Entry { return t.Of(t.Specs.Find(args)) }

// Lookup returns the entry of the command or container with this name, or nil.
func (t *Table) Lookup(name []byte) *Entry { return t.Of(t.Specs.Lookup(name)) }

// All returns the entries ordered by name, with subcommands after their containers. The caller must not change the
// slice.
func (t *Table) All() []*Entry { return t.all }

// Family returns the subslice of All that holds a command and its subcommands.
func (t *Table) Family(spec *command.Spec) []*Entry {
	first := t.Of(spec).index
	end := first + 1 + len(spec.Sub)
	return t.all[first:end:end]
}

// Called returns the entries that have statistics, in the order of All.
func (t *Table) Called() (called []*Entry) {
	for _, e := range t.all {
		if e.Stats.Totals() != (stats.Totals{}) {
			called = append(called, e)
		}
	}
	return called
}
