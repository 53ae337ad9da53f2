package raftnode

import pb "go.etcd.io/raft/v3/raftpb"

// A client's messages travel on two paths, as broadcasts and in the log, and neither may overtake the other.
//
// A broadcast must follow the logged messages before it. Each frame therefore names the last entry with messages that
// the sender had applied when the delivery began. The sender waits for the members to apply that entry, but not
// for absent ones, so a receiver holds the frame, and all later ones of that sender, until it has applied
// the entry. Frames that are held for too long, or take too much memory, are dropped, and count as a gap.
//
// A logged message must follow the broadcasts before it. Those were acknowledged before it was proposed, so a member
// has either received them, or finds its own absence earlier in the log. The applier ends its batch at an absence, so
// that Config.Missed precedes the message. It also ends it at an entry for which a frame is held.

// follows returns the log index that must be applied before the frame's messages are delivered.
func (f *receivedFrame) follows() uint64 {
	if f.header == nil || len(f.messages) == 0 {
		return 0
	}
	return f.header.applied
}

// hold queues a frame. mu is held.
func (b *broadcastReceiver) hold(s *broadcastSource, f receivedFrame) {
	if s.heldBytes < broadcastQueueMax {
		s.held = append(s.held, f)
		s.heldBytes += f.size
	}
	b.release()
}

// release accepts the held frames whose entries are applied. mu is held.
func (b *broadcastReceiver) release() {
	for due := true; due; {
		var awaited uint64
		for from, s := range b.sources {
			for len(s.held) > 0 && s.held[0].follows() <= b.index.applied() {
				b.accept(from, s, s.held[0])
				s.heldBytes -= s.held[0].size
				s.held[0] = receivedFrame{}
				s.held = s.held[1:]
			}
			if len(s.held) > 0 && (awaited == 0 || s.held[0].follows() < awaited) {
				awaited = s.held[0].follows()
			}
		}
		b.awaited.Store(awaited)
		due = awaited != 0 && awaited <= b.index.applied() // the applier may have passed it before it could know
	}
}

// noteApplied is called by the applier after each batch.
func (b *broadcastReceiver) noteApplied(index uint64) {
	if awaited := b.awaited.Load(); awaited != 0 && awaited <= index {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.release()
	}
}

// limitBatch returns how many of the entries may be applied together.
func (b *broadcastReceiver) limitBatch(entries []*pb.Entry) int {
	awaited := b.awaited.Load()
	for i, e := range entries {
		if data := e.GetData(); e.GetIndex() == awaited || len(data) > 0 && data[0] == entryAttendance {
			return i + 1
		}
	}
	return len(entries)
}
