//go:build e2e

package recovery_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// damageLog writes the key "damaged", kills the node, flips a bit of that write in its log, and returns the file's
// name. The write need not be the last entry, since nodes add entries of their own.
func damageLog(t *testing.T, p *harness.Node) string {
	t.Helper()
	const mark = "to be damaged"
	p.MustDo("SET", "damaged", mark+mark) // the border of a block can divide only one of them
	p.Kill()
	logs, err := filepath.Glob(filepath.Join(p.Dir, "log", "*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("no log: %v", err)
	}
	path := logs[len(logs)-1]
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(data, []byte(mark))
	if at < 0 {
		t.Fatalf("%s does not have the write", path)
	}
	data[at] ^= 1
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// advice starts a node that has lost its data and returns the RAFT REPLACE command that its output suggests.
func advice(t *testing.T, p *harness.Node) []string {
	t.Helper()
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 {
		t.Error("exit code 0")
	}
	_, text, found := strings.Cut(p.Output(), "send RAFT REPLACE ")
	fields := strings.Fields(text)
	if !found || len(fields) < 2 {
		t.Fatalf("no advice in:\n%s", p.Output())
	}
	return append([]string{"RAFT", "REPLACE"}, fields[:2]...)
}

// TestDamagedNode damages the end of a killed node's log, which holds acknowledged entries. The node must not
// rejoin by itself. The recovery follows docs/guides/repair-a-damaged-node.md.
func TestDamagedNode(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		p := c.Others(c.Leader(t))[0]
		for i := range 50 {
			p.MustDo("SET", fmt.Sprint("key", i), fmt.Sprint("value", i))
		}
		path := damageLog(t, p)
		harness.MustNotStart(t, p, path+" is damaged at offset ")
		c.Others(p)[0].MustDo("SET", "meanwhile", "yes")

		p.DropVolume()
		if got := c.Others(p)[0].MustDo(advice(t, p)...); got != "OK" {
			t.Fatalf("RAFT REPLACE: %v", got)
		}
		p.Start()
		for i := range 50 {
			if got := p.MustDo("GET", fmt.Sprint("key", i)); got != fmt.Sprint("value", i) {
				t.Errorf("key%d: %v", i, got)
			}
		}
		// The replaced node votes again: with another node down, the remaining two are a majority.
		p.AwaitVoters(1, 2, 3)
		c.Others(p)[1].MustDo("GET", "meanwhile") // after a read, the node that remains knows of the promotion, too
		c.Others(p)[0].Kill()
		if got := p.MustDo("GET", "meanwhile"); got != "yes" {
			t.Errorf("GET: %v", got)
		}
	})
}

// TestAcceptLoss damages the log of a single node. The node starts only after the operator accepts the loss.
func TestAcceptLoss(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
		p.Start()
		for i := range 50 {
			p.MustDo("SET", fmt.Sprint("key", i), fmt.Sprint("value", i))
		}
		path := damageLog(t, p)
		harness.MustNotStart(t, p, path+" is damaged at offset ")
		harness.MustNotStart(t, p, path+" is damaged at offset ") // the first refusal must not change anything
		args := p.Args
		p.Args = append(p.Args[:len(args):len(args)], "--accept-loss")
		p.Start()
		if got := p.MustDo("GET", "key49"); got != "value49" {
			t.Errorf("before the damage: %v", got)
		}
		if got := p.MustDo("GET", "damaged"); got != nil {
			t.Errorf("after the damage: %v", got)
		}
		p.MustDo("SET", "later", "x")
		p.MustDo("RAFT", "SNAPSHOT")
		p.Kill()
		p.Args = args
		p.Start() // the loss is accepted once; this start finds no damage
		if got := p.MustDo("GET", "later"); got != "x" {
			t.Errorf("GET: %v", got)
		}
		p.Kill()

		if err := os.RemoveAll(filepath.Join(p.Dir, "log")); err != nil {
			t.Fatal(err)
		}
		harness.MustNotStart(t, p, filepath.Join(p.Dir, "log"))
		p.Args = append(p.Args[:len(args):len(args)], "--accept-loss")
		p.Start()
		if got := p.MustDo("GET", "later"); got != "x" {
			t.Errorf("what the state holds: %v", got)
		}
		p.MustDo("SET", "last", "y")
		p.Kill()
		p.Args = args
		p.Start()
		if got := p.MustDo("GET", "last"); got != "y" {
			t.Errorf("GET: %v", got)
		}
	})
}

// TestAcceptLossOfEverything: without a snapshot all data are in the log, and the node does not go on without it.
func TestAcceptLossOfEverything(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1)
		p.Start()
		p.MustDo("SET", "key", "value")
		p.Kill()
		log := filepath.Join(p.Dir, "log")
		if err := os.Rename(log, log+".moved"); err != nil {
			t.Fatal(err)
		}
		args := p.Args
		p.Args = append(p.Args[:len(args):len(args)], "--accept-loss")
		harness.MustNotStart(t, p, "all data would be lost")
		if err := errors.Join(os.RemoveAll(log), os.Rename(log+".moved", log)); err != nil {
			t.Fatal(err)
		}
		p.Args = args
		p.Start()
		if got := p.MustDo("GET", "key"); got != "value" {
			t.Errorf("with its log the node has %v", got)
		}
	})
}

// TestAcceptLossAmongOthers tries to accept a loss on a node that has peers.
func TestAcceptLossAmongOthers(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1, "--accept-loss", "--id", "1")
		p.Args = append(p.Args, "--cluster", "1="+ports.Cluster.Free(t)+",2=127.0.0.1:1,3=127.0.0.1:2")
		harness.MustNotStart(t, p, "must not accept a loss")
	})
}
