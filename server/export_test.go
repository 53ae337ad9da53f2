package server

import "redoubt/internal/cluster/metric"

// All tests run with poisoned buffers, so that an argument that is used after its pipeline shows.
func init() {
	beforeReuse = func(b []byte) {
		for i := range b {
			b[i] = '!'
		}
	}
}

func (s *Server) blockedClients() int64 { return s.recorder.Stats.Load(metric.BlockedClients) }
