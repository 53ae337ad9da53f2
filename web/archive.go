package web

import "redoubt/internal/cluster/nodeinfo"

// archiveStatus reports what this node knows of the archive.
type archiveStatus struct {
	Location     string                `json:"location"`
	State        nodeinfo.ArchiveState `json:"state"`
	Error        string                `json:"error"`
	Gaps         int                   `json:"gaps"`
	Index        uint64                `json:"index"`
	LagMS        int64                 `json:"lag_ms"`
	PendingBytes int64                 `json:"pending_bytes"`
	BaseIndex    uint64                `json:"base_index"`
	BaseAtMS     int64                 `json:"base_at_ms"` // Unix time; 0: no base snapshot yet

	Bytes        int64  `json:"bytes"`
	Objects      int64  `json:"objects"`
	MaxBytes     int64  `json:"max_bytes"`
	OldestAtMS   int64  `json:"oldest_at_ms"` // Unix time; 0: unknown, or nothing can be restored
	Shortened    bool   `json:"shortened"`
	Encrypted    bool   `json:"encrypted"`
	ShippingNode uint64 `json:"shipping_node"`
}

// newArchive returns nil if the node has no archive.
func newArchive(a *nodeinfo.Archive) *archiveStatus {
	if a.State == "" {
		return nil
	}
	return &archiveStatus{
		Location:     a.Location,
		State:        a.State,
		Error:        a.Error,
		Gaps:         a.Gaps,
		Index:        a.Index,
		LagMS:        a.Lag.Milliseconds(),
		PendingBytes: a.PendingBytes,
		BaseIndex:    a.BaseIndex,
		BaseAtMS:     max(a.BaseAt.UnixMilli(), 0),
		Bytes:        a.Bytes,
		Objects:      a.Objects,
		MaxBytes:     a.MaxBytes,
		OldestAtMS:   max(a.OldestAt.UnixMilli(), 0),
		Shortened:    a.Shortened,
		Encrypted:    a.Encrypted,
		ShippingNode: a.Shipper,
	}
}
