package server

import "slices"

// keepsClients implements topology.Config.KeepsClients. In cluster mode a follower redirects its clients.
func (s *Server) keepsClients() bool {
	mayResend := func(c *session) bool {
		return !c.Conn.Sentinel && !c.Subs.Subscribed() && !c.Profile.Get().FollowsLeader()
	}
	return s.engine.Current() && !s.modes.Cluster.Load() && slices.ContainsFunc(s.clients.listed(), mayResend)
}
