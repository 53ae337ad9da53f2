package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// A halted node stops reading the lost log after lostBytesMax, which must suit the smallest node.
	lostBytesMax = 4 << 20
	// lostNamesMax is how many command names a halt message lists.
	lostNamesMax = 10
)

// explainHalts adds the lost commands to the message of each halt. Any logged command counts as a write, even if it
// changed no key, so only their names tell the operator whether the loss matters.
func (n *Node) explainHalts(ctx context.Context) {
	var explained *history.Halt
	var backoff await.Backoff
	for range await.Every(ctx, time.Second) {
		current := n.group.Halt()
		if current == nil || history.SameLosses(current, explained) {
			continue
		}
		halt := *current
		var err error
		halt.Commands, err = n.describeLostCommands(ctx, current)
		n.group.ExplainHalt(halt)
		if err != nil {
			n.cfg.Logger.Warn("failed to read the lost commands", zap.Error(err))
		}
		if err == nil || archive.IsLoss(err) || errors.Is(err, archive.ErrIdentity) { // another attempt would not help
			explained = current
			backoff = await.Backoff{}
			continue
		}
		await.Sleep(ctx, backoff.Next(time.Second, time.Minute))
	}
}

// describeLostCommands reads the lost commands from this node's log if it is the witness, or else from the archive. It
// describes as many as it could read, even if it returns an error.
func (n *Node) describeLostCommands(ctx context.Context, halt *history.Halt) (_ string, err error) {
	isWitness := halt.Member.Node != n.id.NodeID
	i := slices.IndexFunc(halt.Losses, func(l history.Loss) bool { return isWitness || l.Holder.Node == 0 })
	if i < 0 {
		return "", nil
	}
	loss := halt.Losses[i]
	first, last := loss.Shared.Index+1, loss.LastWrite.Index
	tally := commandTally{table: n.table, counts: map[string]int{}}
	if isWitness {
		err = n.tallyLog(&tally, first, last)
	} else {
		err = n.tallyArchive(ctx, &tally, first, last)
	}
	hasMore := func(l history.Loss) bool { return l.Fork != loss.Fork || l.LastWrite.Index > last }
	if len(tally.counts) > 0 && (first+tally.entries <= last || slices.ContainsFunc(halt.Losses, hasMore)) {
		return "at least " + tally.String(), err
	}
	return tally.String(), err
}

func (n *Node) tallyLog(tally *commandTally, first, last uint64) error {
	oldest, _ := n.log.FirstIndex() // never fails
	first = max(first, oldest)
	if first > last {
		return nil
	}
	entries, err := n.log.Entries(first, last+1, lostBytesMax)
	return errors.Join(err, tally.add(entries))
}

func (n *Node) tallyArchive(ctx context.Context, tally *commandTally, first, last uint64) error {
	h, err := n.archiver.History(ctx, first)
	if err != nil {
		return err
	}
	// Read downloads ahead of its caller, so the range itself must be limited.
	var size int64
	for _, s := range h.Segments {
		if s.Last >= first {
			size += s.Bytes
		}
		if size > lostBytesMax {
			last = min(last, s.Last)
			break
		}
	}
	for chunk, err := range h.Read(ctx, first, last) {
		if err := errors.Join(err, tally.add(chunk.Entries)); err != nil {
			return err
		}
	}
	return nil
}

// commandTally counts the commands in consecutive log entries, except for upkeep.
type commandTally struct {
	table   *command.Table
	counts  map[string]int // by name
	entries uint64
}

func (t *commandTally) add(entries []*pb.Entry) error {
	for _, e := range entries {
		entry, err := raftnode.Effects(e)
		for _, p := range entry.Proposals {
			if err == nil && !command.IsUpkeep(p.Payload) {
				err = t.table.EachClientCall(p.Payload, t.count)
			}
		}
		if err != nil {
			return fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
		}
		t.entries++
	}
	return nil
}

func (t *commandTally) count(c fsm.Call) error {
	name := strings.ToUpper(string(c.Args[0]))
	if name == command.RememberScript {
		name = "new read-only script"
	}
	t.counts[name]++
	return nil
}

// String lists the most frequent commands first, as in "12 SET, 1 DEL".
func (t *commandTally) String() string {
	names := slices.SortedFunc(maps.Keys(t.counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(t.counts[b], t.counts[a]), cmp.Compare(a, b))
	})
	var parts []string
	for _, name := range names[:min(len(names), lostNamesMax)] {
		parts = append(parts, fmt.Sprintf("%d %s", t.counts[name], name))
	}
	if len(names) > lostNamesMax {
		parts = append(parts, "and others")
	}
	return strings.Join(parts, ", ")
}
