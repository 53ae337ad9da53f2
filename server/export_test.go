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

// LetEngineEncode treats a wrapped engine like that of a node. It must be called before a client connects.
func (s *Server) LetEngineEncode() { s.execution.Encodes = true }

func (s *Server) blockedClients() int64 { return s.recorder.Stats.Load(metric.BlockedClients) }
