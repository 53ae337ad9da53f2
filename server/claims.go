package server

import (
	"slices"
	"strings"
)

// keepsClients implements topology.Config.KeepsClients. In cluster mode a follower redirects its clients.
func (s *Server) keepsClients() bool {
	clients := s.clients.listed()
	return s.engine.Current() && !s.modes.Cluster.Load() &&
		slices.ContainsFunc(clients, (*session).mayWrite) && !slices.ContainsFunc(clients, (*session).needsLeader)
}

func (s *session) mayWrite() bool { return !s.Conn.Sentinel && !s.Subs.Subscribed() }

// needsLeader reports whether the client is StackExchange.Redis. That library stops writing to a node that has become a
// replica, and waits for +switch-master.
func (s *session) needsLeader() bool {
	labels := s.Profile.Get()
	return s.mayWrite() && (strings.HasPrefix(labels.LibName, "SE.Redis") || strings.Contains(labels.Name, "SE.Redis"))
}
