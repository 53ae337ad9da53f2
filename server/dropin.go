package server

import (
	"errors"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// Internal holds the Server methods reserved for the redoubt binary. It is not part of the supported API.
type Internal struct{ s *Server }

// Internal is not part of the supported API.
func (s *Server) Internal() Internal { return Internal{s} }

// ApplyConfig replaces the users and cluster-wide settings of a single node by the configured ones, as a restart of
// Redis does. It must be called after the node has loaded its data, and before any client is served.
func (i Internal) ApplyConfig() error {
	for {
		// The replay of a long log may outlast the timeout of a request.
		if err := i.s.applyConfig(); !errors.Is(err, nodeinfo.ErrNoLeader) && !errors.Is(err, nodeinfo.ErrUncertain) {
			return err
		}
	}
}

func (s *Server) applyConfig() error {
	if err := s.state.awaitVersions(s.ctx); err != nil {
		return err
	}
	if err := s.users.ApplyConfigured(); err != nil {
		return fmt.Errorf("apply the configured users: %w", err)
	}
	changes := s.params.SettingChanges(s.cfg.Parameters, s.engine.Settings(), s.log)
	if changes == nil {
		return nil
	}
	req := &fsm.Request{Calls: []fsm.Call{command.SetConfigFromFileCall(changes...)}, Users: fsm.Unchecked}
	if err := s.selfEngine().ForNode(req); err != nil {
		return err
	}
	if reply := req.Replies[0]; reply.IsError() {
		return fmt.Errorf("apply the settings %q: %s", changes, reply.Text)
	}
	return nil
}
