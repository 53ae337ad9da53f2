package compat

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// keyWatcher executes calls of a user with few rights, and knows which keys they have used.
type keyWatcher struct {
	t       *testing.T
	table   *command.Table
	machine *fsm.Machine
	index   uint64
	written []string // by the last call
}

func (*keyWatcher) Wants() fsm.Wants { return fsm.Wants{Keys: true} }
func (*keyWatcher) Skipped()         {}
func (w *keyWatcher) Applied(e *fsm.Effects) {
	for _, c := range e.Changed {
		w.written = append(w.written, string(c.Key))
	}
}

func newKeyWatcher(t *testing.T) *keyWatcher {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	w := &keyWatcher{t: t, table: table}
	w.machine, err = fsm.Open(fsm.Options{
		FS:       vfs.NewMem(),
		Dir:      "state",
		Exec:     table.Exec,
		Logger:   quiet{},
		Observer: w,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.machine.Close(); err != nil {
			t.Error(err)
		}
	})
	w.log("SETVERSION", "2")
	w.log("ACL", "SETUSER", "limited", "+@all", "~nothing")
	return w
}

// log executes a call as the next entry of the log.
func (w *keyWatcher) log(words ...string) resp.Reply {
	w.t.Helper()
	w.index++
	req := w.request(words)
	if err := w.machine.Apply([]fsm.Entry{
		{Position: fsm.Position{Index: w.index, Term: 1}, Time: 1_700_000_000_000, Seed: w.index,
			Batches: []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}}},
	}); err != nil {
		w.t.Fatalf("%q: %v", words, err)
	}
	return req.Replies[0]
}

func (w *keyWatcher) request(words []string) *fsm.Request {
	args := bytesOf(words)
	return &fsm.Request{
		Calls:   []fsm.Call{w.table.Find(args).CallOf(0, args)},
		Replies: make([]resp.Reply, 1),
		Users:   fsm.Unchecked,
		Caller:  "limited",
	}
}

// confuse repeats options with other values, and puts the names of options where keys are.
func (g *generator) confuse(words []string) []string {
	var options []int
	for i, word := range words {
		if i > 0 && len(word) > 2 && strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == "" {
			options = append(options, i)
		}
	}
	if len(options) == 0 {
		return words
	}
	for range g.IntN(3) {
		from := pick(g, options)
		to := from + 1 + g.IntN(len(words)-from)
		again := slices.Clone(words[from:to])
		if len(again) > 1 {
			again[len(again)-1] = g.otherKey()
		}
		words = slices.Insert(slices.Clone(words), pick(g, options), again...)
	}
	for range g.IntN(3) {
		words[1+g.IntN(len(words)-1)] = strings.ToLower(words[pick(g, options)])
	}
	return words
}

// TestRulesKnowAllKeys compares the keys that the rules of users check with those that commands use. The user may use
// none of them, so that SORT and scripts refuse what they find only when they run.
func TestRulesKnowAllKeys(t *testing.T) {
	const variants = 40
	random := readGrammar(t, "random", "replicas")
	w, gen := newKeyWatcher(t), random.generator(1, 3)
	var calls [][]string
	for _, family := range random.families {
		for _, template := range random.templates[family] {
			for range variants {
				words := gen.confuse(plain(gen.expand(family, template)))
				if spec, bad := w.table.Resolve(bytesOf(words)); !bad.IsError() && spec.Run != nil &&
					len(spec.Keys) > 0 {
					calls = append(calls, words)
				}
			}
		}
	}
	for i, words := range calls {
		if i%20 == 0 {
			w.log("FLUSHALL") // bitmaps of 64 MB would take long
		}
		w.checkWrites(words)
	}
	for _, words := range calls {
		w.checkReads(words)
	}
	if len(calls) < 1000 {
		t.Errorf("only %d calls", len(calls))
	}
}

// keysOf returns the keys that rules check.
func (w *keyWatcher) keysOf(words []string) map[string]command.KeyFlags {
	args, keys := bytesOf(words), map[string]command.KeyFlags{}
	for _, k := range w.table.Find(args).CallKeys(args) {
		keys[words[k.Index]] |= k.Flags
	}
	return keys
}

// checkWrites executes a call, and compares the keys that it has changed.
func (w *keyWatcher) checkWrites(words []string) {
	w.t.Helper()
	if spec := w.table.Find(bytesOf(words)); !spec.Flags.IsWrite() {
		return
	}
	w.written = nil
	w.log(words...)
	keys, needed := w.keysOf(words), command.KeyUpdate|command.KeyInsert|command.KeyDelete
	if slices.Contains([]string{"XREADGROUP", "PFDEBUG"}, strings.ToUpper(words[0])) {
		needed = command.KeyAccess // as in Redis
	}
	for _, key := range w.written {
		if keys[key]&needed == 0 {
			w.t.Errorf("%q writes to %q, and rules check %v", words, key, keys)
		}
	}
	w.log("SWEEPEXPIRED", "1000")
}

// checkReads executes a call without effects, and compares the keys that it has looked up.
func (w *keyWatcher) checkReads(words []string) {
	w.t.Helper()
	draft, err := w.machine.Draft(w.request(words), nil)
	if err != nil {
		w.t.Fatalf("%q: %v", words, err)
	}
	if draft == nil {
		return // it changes a large value in places
	}
	keys := w.keysOf(words)
	for _, used := range draft.Watched {
		if keys[string(used.Key)] == 0 {
			w.t.Errorf("%q looks up %q, and rules check %v", words, used.Key, keys)
		}
	}
}
