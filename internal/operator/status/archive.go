package status

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
)

// archiveStatus is the state of the archive, as one node reports it.
type archiveStatus struct {
	Node         int64                 `json:"node"`
	Location     string                `json:"location"`
	State        nodeinfo.ArchiveState `json:"state"`
	Index        int64                 `json:"index"`
	LagMS        int64                 `json:"lag_ms"`
	PendingBytes int64                 `json:"pending_bytes"`
	BaseIndex    int64                 `json:"base_index"`
	BaseAge      int64                 `json:"base_age_seconds"` // negative: there is no base snapshot
	Gaps         int64                 `json:"gaps"`
	Error        string                `json:"error,omitempty"`

	Bytes        int64 `json:"bytes"`
	Objects      int64 `json:"objects"`
	MaxBytes     int64 `json:"max_bytes"`
	OldestAtMS   int64 `json:"oldest_at_ms"` // Unix time; 0: unknown, or nothing can be restored
	Shortened    bool  `json:"shortened"`
	Encrypted    bool  `json:"encrypted"`
	ShippingNode int64 `json:"shipping_node"`

	leaderless bool // the node may not know the latest writes
}

// newArchiveStatus reads the section Archive of INFO. It returns nil if the node has no archive.
func newArchiveStatus(node, leader int64, info redisreply.Fields) *archiveStatus {
	text := func(name string) string { return info.Text("archive_" + name) }
	number := func(name string) int64 { return info.Number("archive_" + name) }
	if number("enabled") == 0 {
		return nil
	}
	return &archiveStatus{
		Node:         node,
		Location:     text("location"),
		State:        nodeinfo.ArchiveState(text("state")),
		Index:        number("index"),
		LagMS:        number("lag_ms"),
		PendingBytes: number("pending_bytes"),
		BaseIndex:    number("base_index"),
		BaseAge:      number("base_age_seconds"),
		Gaps:         number("gaps"),
		Error:        text("error"),
		Bytes:        number("bytes"),
		Objects:      number("objects"),
		MaxBytes:     number("max_bytes"),
		OldestAtMS:   number("oldest_time_ms"),
		Shortened:    number("shortened") == 1,
		Encrypted:    number("encrypted") == 1,
		ShippingNode: number("shipping_node"),
		leaderless:   leader == 0,
	}
}

// rank scores how informative a node's archive report is. One node that is shipping suffices, even if others fail.
func (a *archiveStatus) rank() int {
	switch {
	case a == nil:
		return 0
	case a.State == nodeinfo.ArchiveStandby:
		return 1
	case a.State != nodeinfo.ArchiveShipping && a.State != nodeinfo.ArchiveIncomplete:
		return 2
	case a.leaderless:
		return 1
	}
	return 3
}

// check returns an error if the newest writes cannot be restored from the archive. It is not an error for the first
// base snapshot to be in progress.
func (a *archiveStatus) check() error {
	if a == nil || a.Error == "" || a.State == nodeinfo.ArchiveShipping || a.State == nodeinfo.ArchiveStandby {
		return nil
	}
	return fmt.Errorf("the cluster serves, but its archive is %s: %s", a.State, a.Error)
}

// lines returns the text below the table, if there is any.
func (a *archiveStatus) lines() string {
	if a == nil {
		return ""
	}
	text := "archive " + a.Location + ": "
	switch a.State {
	case nodeinfo.ArchiveStandby:
		text += "no reachable node is archiving"
	case nodeinfo.ArchiveRefused:
		text += "refused, so nothing is archived"
	case nodeinfo.ArchiveWaiting:
		text += "waiting after a restore, so nothing is archived"
	default:
		text += fmt.Sprintf("%s, at index %d, %s; %s", a.State, a.Index, a.backlog(), a.base())
	}
	if a.OldestAtMS != 0 {
		text += "\n" + a.contents()
	}
	if a.Gaps > 0 {
		text += fmt.Sprintf("\ngaps in the archive since node %d started: %d", a.Node, a.Gaps)
	}
	return text + "\n" + a.errorLine()
}

func (a *archiveStatus) errorLine() string {
	if a.Error == "" {
		return ""
	}
	return fmt.Sprintf("archive error on node %d: %s\n", a.Node, a.Error)
}

func (a *archiveStatus) backlog() string {
	if a.LagMS == 0 && a.PendingBytes == 0 {
		return "no write is waiting"
	}
	return fmt.Sprintf("%s waiting for up to %v",
		humanize.IBytes(uint64(a.PendingBytes)), time.Duration(a.LagMS)*time.Millisecond)
}

func (a *archiveStatus) base() string {
	if a.BaseAge < 0 {
		return "no base snapshot yet"
	}
	return fmt.Sprintf("last base snapshot %v ago, at index %d", time.Duration(a.BaseAge)*time.Second, a.BaseIndex)
}

func (a *archiveStatus) contents() string {
	text := "archive size: " + humanize.IBytes(uint64(a.Bytes))
	if a.MaxBytes != 0 {
		text += " of " + humanize.IBytes(uint64(a.MaxBytes))
	}
	text += fmt.Sprintf(" in %d objects; restorable from %s",
		a.Objects, archive.FormatTime(time.UnixMilli(a.OldestAtMS)))
	if a.Shortened {
		text += ", for lack of room"
	}
	if a.Encrypted {
		text += "; encrypted"
	} else {
		text += "; not encrypted"
	}
	if a.ShippingNode != 0 {
		text += fmt.Sprintf("; written by node %d", a.ShippingNode)
	}
	return text
}
