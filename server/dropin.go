package server

import (
	"errors"
	"fmt"
	"maps"
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/saving"
	"redoubt/server/internal/params"
)

// saver returns nil unless the process runs as redis-server.
func (s *Server) saver() *saving.Saver { return s.cfg.Saver }

// saverParameters returns the parameters in which a node that runs as redis-server describes Redis's files.
func saverParameters(saver *saving.Saver) []params.Parameter {
	if saver == nil {
		return nil
	}
	files := saver.Status().Config
	return []params.Parameter{
		params.Fixed("dir", files.Dir),
		params.Fixed("dbfilename", files.DumpName),
		params.Immutable("appenddirname", files.AppendDir),
		params.Immutable("appendfilename", files.AppendName),
		{
			Name:  "appendonly",
			Get:   func() string { return params.YesNo(saver.Status().AppendOnly) },
			Check: params.Bool,
			Apply: func(value string) { saver.SetAppendOnly(value == "yes") },
		},
		{
			Name:  "auto-aof-rewrite-percentage",
			Value: "100",
			Check: params.Int(0, math.MaxInt32),
			Apply: func(value string) { saver.Hold(value == "0") },
		},
		{
			Name: "save",
			Get:  func() string { return saver.Status().Rules.String() },
			Check: func(value string) (string, error) {
				if _, err := saving.ParseRules(value); err != nil {
					return "", params.RedisError("Invalid save parameters")
				}
				return value, nil
			},
			Apply: func(value string) {
				rules, _ := saving.ParseRules(value) // it was checked
				saver.SetRules(rules)
			},
		},
	}
}

// startupValues returns the configured users and cluster-wide settings. As redis-server there are none, since
// ApplyConfig applies them. Whatever the node is given later, as redoubt, then counts as an edit.
func (s *Server) startupValues() startup.Values {
	if s.saver() != nil {
		return nil
	}
	values := s.users.StartupValues()
	maps.Copy(values, s.params.SettingsIn(s.cfg.Parameters, s.log))
	return values
}

// ApplyConfig replaces the users and cluster-wide settings of a single node by the configured ones, as a restart of
// Redis does. It must be called after the node has loaded its data, and before any client is served.
func (s *Server) ApplyConfig() error {
	for {
		// The replay of a long log may outlast the timeout of a request.
		if err := s.applyConfig(); !errors.Is(err, nodeinfo.ErrNoLeader) && !errors.Is(err, nodeinfo.ErrUncertain) {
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
