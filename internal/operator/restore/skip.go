package restore

import (
	"fmt"
	"io"

	"redoubt"
	"redoubt/internal/system/osenv"
)

// SkipOptions selects a log entry.
type SkipOptions struct {
	Entry   uint64 // 0 only finds the first entry that fails
	Untried bool   // do not execute the entry to confirm that it fails
}

// Skip makes a stopped node skip a log entry that no node can execute.
func Skip(env *osenv.Env, cfg redoubt.Config, s SkipOptions) error {
	return withStoppedNode(cfg, func(node *redoubt.Survivor) error { return s.skip(env, node, cfg.DataDir) })
}

func (s SkipOptions) skip(env *osenv.Env, node *redoubt.Survivor, dir string) error {
	if !s.Untried || s.Entry == 0 {
		index, why, err := firstFailing(env.Stderr(), node)
		switch {
		case err != nil:
			return err
		case s.Entry != 0 && index != s.Entry:
			return fmt.Errorf("nothing was changed: entry %d is not the first that fails on this node, which is %s",
				s.Entry, orNoEntry(index))
		case index == 0:
			fmt.Fprintln(env.Stdout(), "This node can execute all entries of its log.")
			return nil
		case s.Entry == 0:
			fmt.Fprintf(env.Stdout(),
				"Log entry %d fails: %v\nIf it fails on all nodes, stop them and skip it on each: "+
					"redoubt skip --data-dir DIR --entry %d\n", index, why, index)
			return nil
		}
	}
	if err := node.Skip(s.Entry); err != nil {
		return err
	}
	fmt.Fprintf(env.Stdout(),
		"%s skips log entry %d. Do the same on all other nodes before you start any.\n", dir, s.Entry)
	return nil
}

func orNoEntry(index uint64) string {
	if index == 0 {
		return "none"
	}
	return fmt.Sprint(index)
}

// firstFailing finds the first entry that cannot be executed. It prints each index before executing the entry, so that
// the last index printed identifies an entry that crashes this process.
func firstFailing(out io.Writer, node *redoubt.Survivor) (index uint64, why, err error) {
	named := false
	index, why, err = node.FirstFailing(func(at uint64) {
		fmt.Fprintf(out, "\rexecuting log entry %d", at)
		named = true
	})
	if named {
		fmt.Fprintln(out)
	}
	return index, why, err
}
