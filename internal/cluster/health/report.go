package health

import (
	"encoding/binary"
	"time"
)

// Report is a member's self-assessment. It is encoded as the fixed-width fields of Vitals and of each Link, in order,
// so changing those types requires a new frame kind.
type Report struct {
	Vitals
	Links []Link
}

// Vitals are a member's measurements of itself.
type Vitals struct {
	// Stored counts only committed entries.
	Commit, Stored, Applied uint64

	Space     uint8 // a raftnode.Space
	Corrupt   bool
	Reluctant bool   // it would decline leadership
	Snapshot  uint64 // the bytes so far of the snapshot that it is receiving or installing

	Writing  time.Duration // how long the current write to the log has taken, beyond what its size explains
	Applying time.Duration // how long the applier has worked on the current entry, apart from local reads
	// LongApply is the longest time that a recent entry took to apply. No entry after LongIndex took long.
	LongApply time.Duration
	LongIndex uint64

	Sync   Latency // WAL sync latency
	Apply  Latency // per entry
	Wakeup Latency // how late the Raft loop gets its ticks

	CPUUsed, CPULimit float32 // in cores; a limit of 0 means none

	// Backoff is how long a slow leader stays in office before yielding. Followers inherit it from their leader.
	Backoff time.Duration
	// Resigned is the last term whose leader is known to have resigned.
	Resigned uint64
}

// Link is what a member measures about one peer.
type Link struct {
	Peer     uint64
	Silent   bool          // nothing arrives from the peer
	Stalled  time.Duration // how long its bulk stream has delivered nothing while its reports arrived
	Delay    Latency       // by how much round trips exceed twice their usual time
	Received uint64        // bytes from the peer, cumulative
	Echo     time.Duration // the timestamp of the peer's oldest unanswered probe plus the time it was held, or 0
}

// link returns the Link for a peer, or the zero Link if r is nil or does not list the peer.
func (r *Report) link(peer uint64) Link {
	if r != nil {
		for _, l := range r.Links {
			if l.Peer == peer {
				return l
			}
		}
	}
	return Link{}
}

// Append appends the encoded report to dst.
func (r *Report) Append(dst []byte) []byte {
	// Encoding cannot fail for types of a fixed size.
	dst, _ = binary.Append(dst, binary.BigEndian, &r.Vitals)
	dst, _ = binary.Append(dst, binary.BigEndian, r.Links)
	return dst
}

// DecodeReport returns nil if data is malformed.
func DecodeReport(data []byte) *Report {
	r := &Report{}
	n, err := binary.Decode(data, binary.BigEndian, &r.Vitals)
	linkSize := binary.Size(Link{})
	if err != nil || len(data[n:])%linkSize != 0 {
		return nil
	}
	r.Links = make([]Link, len(data[n:])/linkSize)
	if _, err := binary.Decode(data[n:], binary.BigEndian, r.Links); err != nil {
		return nil
	}
	return r
}
