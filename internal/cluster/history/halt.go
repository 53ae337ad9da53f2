package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Halt describes why a member has stopped serving and is waiting for the operator.
type Halt struct {
	Losses []Loss // not empty
	// LastWrite is the last write on the branch that is missing the lost writes.
	LastWrite Write
	// Member is on that branch. It is this member, unless this member is a witness.
	Member Holder
}

// SameLosses reports whether two halts, which may be nil, have the same reasons.
func SameLosses(a, b *Halt) bool {
	return a == b || a != nil && b != nil && slices.Equal(a.Losses, b.Losses)
}

// Concerns reports whether a fork is among the reasons. h may be nil.
func (h *Halt) Concerns(id ForkID) bool {
	return h != nil && slices.ContainsFunc(h.Losses, func(l Loss) bool { return l.Fork == id })
}

// Describe tells the operator where the lost writes are, and gives the command for each option. It describes only the
// first fork, and returns "" if h is nil.
func (h *Halt) Describe(cluster uint64) string {
	if h == nil {
		return ""
	}
	fork := h.Losses[0]
	losses := slices.DeleteFunc(slices.Clone(h.Losses), func(l Loss) bool { return l.Fork != fork.Fork })
	slices.SortStableFunc(losses, func(a, b Loss) int { return cmp.Compare(b.LastWrite.Index, a.LastWrite.Index) })

	taken, forfeit := "no writes since", ""
	if h.LastWrite.Index > fork.Shared.Index {
		taken = fmt.Sprintf("new writes since, up to %v", h.LastWrite)
		forfeit = " and the new ones"
	}
	var text strings.Builder
	fmt.Fprintf(&text, "The cluster has lost the acknowledged writes after %v, as when it starts from old copies of "+
		"its volumes. It has taken %s. Choose what to keep.", fork.Shared, taken)
	for i, l := range losses {
		command := fmt.Sprintf("run `redoubt recover --lose-what-was-not-copied=%016x` on that node", cluster)
		if l.Holder.Node == 0 {
			command = fmt.Sprintf("restart all members with `--overwrite-to %s`, which takes any other shards back too",
				FormatTime(l.LastWrite.Time))
		}
		fmt.Fprintf(&text, " (%d) The lost writes up to %v are in %v. To keep them, and give up any later ones%s, %s.",
			i+1, l.LastWrite, l.Holder, forfeit, command)
	}
	fmt.Fprintf(&text, " (%d) To keep the cluster as it is, and give up all lost writes wherever they are, run "+
		"`redoubt call RAFT ACCEPT-LOSS %v` on %v.", len(losses)+1, fork.Fork, h.Member)
	if slices.ContainsFunc(losses, func(l Loss) bool { return l.Holder.Node == 0 }) {
		text.WriteString(" That cluster then archives nothing until its --archive names an empty location.")
	}
	text.WriteString(" These are Raft addresses: run each command with the settings of its node, such as --addr, " +
		"--data-dir and --self-heal.")
	return text.String()
}

func (h Holder) String() string {
	if h.Node == 0 {
		return "the archive " + h.Addr
	}
	return fmt.Sprintf("node %d at %s", h.Node, h.Addr)
}

func (w Write) String() string {
	if w.Time == 0 {
		return fmt.Sprintf("entry %d", w.Index)
	}
	return fmt.Sprintf("entry %d (%s)", w.Index, FormatTime(w.Time))
}

// FormatTime formats a time in Unix milliseconds as the settings of a restore accept it.
func FormatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }
