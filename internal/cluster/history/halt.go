package history

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Halt describes why a member has stopped serving and is waiting for the operator.
type Halt struct {
	Losses []Loss // not empty
	// Member is on the branch that is missing the lost writes. It is this member, unless this member is a witness.
	Member Holder
	// Commands counts the lost commands by name. It is "" unless this member can read them, and has done so.
	Commands string `json:"-"`
}

// SameLosses reports whether two halts, which may be nil, have the same reasons.
func SameLosses(a, b *Halt) bool {
	return a == b || a != nil && b != nil && slices.Equal(a.Losses, b.Losses)
}

// Concerns reports whether a fork is among the reasons. h may be nil.
func (h *Halt) Concerns(id ForkID) bool {
	return h != nil && slices.ContainsFunc(h.Losses, func(l Loss) bool { return l.Fork == id })
}

// PlanAdvice ends every message about a situation in which the operator has to choose a copy.
const PlanAdvice = "Run `redoubt recover --plan` to compare all copies and choose one"

// BehindArchive follows the archived entries in the message of a cluster that has lost them.
const BehindArchive = "that this cluster lacks, as after a start from old files"

// Conflict begins the reason of a node that waits in order to protect its writes, which alarms recognize.
const Conflict = "this data directory holds writes"

// Describe tells the operator where the lost writes are. It returns "" if h is nil.
func (h *Halt) Describe() string {
	if h == nil {
		return ""
	}
	var holders []string
	for _, l := range h.Losses {
		holders = append(holders, fmt.Sprintf("%v holds acknowledged writes until %v", l.Holder, l.LastWrite))
	}
	commands := ""
	if h.Commands != "" {
		commands = fmt.Sprintf("The lost commands are: %s. ", h.Commands)
	}
	return fmt.Sprintf("The history has forked (loss %v): %s, which %v lacks. %sVolumes were reverted to snapshots, "+
		"replaced by empty ones, restored again, or cloned. %s.", h.Losses[0].Fork, strings.Join(holders, ", and "),
		h.Member, commands, PlanAdvice)
}

// Backup is the Holder of any backup.
var Backup = Holder{Addr: "the backup"}

func (h Holder) String() string {
	switch {
	case h == Backup:
		return h.Addr
	case h.Node == 0:
		return "the archive " + h.Addr
	case h.Node == UnknownNode:
		return "the node at " + h.Addr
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
