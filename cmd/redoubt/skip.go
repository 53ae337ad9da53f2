package main

import (
	"fmt"
	"os"

	"redoubt"
)

// skipCmd skips a log entry that no node can execute.
type skipCmd struct {
	Entry   uint64 `placeholder:"INDEX" help:"The entry to skip, the same on all nodes. Default: find the first one that fails, and change nothing."`
	Untried bool   `help:"Do not execute the entry first to confirm that it fails. Use this for an entry that crashes the process."`
}

// Run is called by kong.
func (c *skipCmd) Run(s *nodeFlags) error {
	return s.withStoppedNode(func(node *redoubt.Survivor) error { return c.skip(node, s.DataDir) })
}

func (c *skipCmd) skip(node *redoubt.Survivor, dir string) error {
	if !c.Untried || c.Entry == 0 {
		index, why, err := firstFailing(node)
		switch {
		case err != nil:
			return err
		case c.Entry != 0 && index != c.Entry:
			return fmt.Errorf("nothing was changed: entry %d is not the first that fails on this node, which is %s", c.Entry, orNoEntry(index))
		case index == 0:
			fmt.Println("This node can execute all entries of its log.")
			return nil
		case c.Entry == 0:
			fmt.Printf("Log entry %d fails: %v\nIf it fails on all nodes, stop them and skip it on each: "+
				"redoubt skip --data-dir DIR --entry %d\n", index, why, index)
			return nil
		}
	}
	if err := node.Skip(c.Entry); err != nil {
		return err
	}
	fmt.Printf("%s skips log entry %d. Do the same on all other nodes before you start any.\n", dir, c.Entry)
	return nil
}

func orNoEntry(index uint64) string {
	if index == 0 {
		return "none"
	}
	return fmt.Sprint(index)
}

// firstFailing finds the first entry that cannot be executed. It prints each index before executing the entry, so that the
// last index printed identifies an entry that crashes this process.
func firstFailing(node *redoubt.Survivor) (index uint64, why, err error) {
	named := false
	index, why, err = node.FirstFailing(func(at uint64) {
		fmt.Fprintf(os.Stderr, "\rexecuting log entry %d", at)
		named = true
	})
	if named {
		fmt.Fprintln(os.Stderr)
	}
	return index, why, err
}
