package server

// LetEngineEncode treats a wrapped engine like that of a node. It must be called before Serve.
func (s *Server) LetEngineEncode() { s.execution.Encodes = true }
