package raftlog

import "maps"

// AdmittedPeers returns the incarnations that AdmitPeer has recorded, by node id.
func (l *Log) AdmittedPeers() map[uint64]uint64 {
	l.notes.mu.Lock()
	defer l.notes.mu.Unlock()
	return maps.Clone(l.notes.peers)
}
