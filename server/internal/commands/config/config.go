// Package config implements the CONFIG command on top of the table in package params.
package config

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/params"
	"redoubt/server/internal/syntax"
)

// Client is the caller as this family sees it.
type Client interface {
	commands.Client
	// ChangeEverywhere executes a call that changes users or common settings, at all shards.
	ChangeEverywhere(call fsm.Call) resp.Reply
	// StoreSettings stores name-value pairs, each on the shards to which the setting applies.
	StoreSettings(pairs []string) resp.Reply
}

// Engine is the part of the node that the handlers use.
type Engine interface {
	WaitReplicas(ctx context.Context, n int) (int, error)
	Status() nodeinfo.Status
	Settings() fsm.Settings
}

// Family holds the handlers' dependencies.
type Family struct {
	Engine   Engine
	Params   *params.Table
	Recorder *recorder.Recorder
	File     string // the settings file; empty if there is none
	Level    zap.AtomicLevel
	Log      *zap.Logger
	// Reaches reports whether the cluster is at a version. It waits if the version is about to be raised.
	Reaches func(ctx context.Context, version uint32) bool
}

// Register adds the commands of the family.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Mark("CONFIG", commands.AboutNode)
	r.Add("CONFIG GET", f.get, commands.ShowsNode)
	r.Add("CONFIG SET", f.set, commands.RelaysItself)
	r.Add("CONFIG REWRITE", f.rewrite, commands.Plain)
	r.Add("CONFIG RESETSTAT", f.resetStat, commands.Plain)
}

var errNoConfigFile = resp.NewError("ERR The server is running without a config file")

func (f *Family) get(_ Client, args [][]byte) resp.Reply { return f.Params.Get(args[2:]) }

// errMixedScopes rejects a relayed client's CONFIG SET that would have to run on two different nodes.
var errMixedScopes = resp.NewError("ERR CONFIG SET failed - this node is behind: set the parameters of the cluster " +
	"and those of the node in separate commands")

func (f *Family) set(c Client, args [][]byte) resp.Reply {
	if c.Relayed().IsClient() {
		switch cluster, node := f.Params.Scope(args[2:]); {
		case cluster && node:
			return errMixedScopes
		case !cluster:
			return c.AskOrigin(args)
		}
	}
	return f.Params.Set(c.Context(), args[2:], func(pairs []string) resp.Reply { return f.storeSettings(c, pairs) },
		c.ChangeEverywhere)
}

// storeSettings proposes changes to cluster-wide settings, given as name-value pairs. Older nodes cannot apply a
// setting that the cluster version does not support yet, so it is rejected, or skipped if the value would change
// nothing.
func (f *Family) storeSettings(c Client, settings []string) resp.Reply {
	var pairs []string
	mustSync := false // earlier writes may not be synced yet
	for pair := range slices.Chunk(settings, 2) {
		switch always := pair[1] == "always"; {
		case command.IsDatabaseLimit(pair[0]) && !f.Reaches(c.Context(), gate.DatabaseLimits):
			if pair[1] != "0" && pair[1] != command.InheritedPolicy {
				return params.Failed(pair[0],
					errors.New("some nodes run a version without limits for databases: upgrade them first"))
			}
		case pair[0] == command.ApproximationName && !f.Reaches(c.Context(), gate.IndexStructures):
			// Nothing is stored, and a cluster at the first version may yet turn the setting on.
			if pair[1] != "no" || !f.Reaches(c.Context(), gate.VersionInState) {
				return params.Failed(pair[0],
					errors.New("some nodes run a version without approximate searches: upgrade them first"))
			}
		case command.IsForReplicas(pair[0]) && !f.Reaches(c.Context(), gate.Replicas):
			if n, isNumber := fsm.ParseInt([]byte(pair[1])); n >= replication.FenceReplicas ||
				!isNumber && pair[1] != replication.None.String() {
				return params.Failed(pair[0],
					errors.New("some nodes run a version without Redis replicas: upgrade them first"))
			}
		case !f.Reaches(c.Context(), command.ValueVersion(pair[0], pair[1])):
			return params.Failed(pair[0], errors.New("some nodes run a version without this value: upgrade them first"))
		case pair[0] != "appendfsync":
			pairs = append(pairs, pair...)
		case f.Reaches(c.Context(), gate.AppendFsync):
			pairs = append(pairs, pair...)
			mustSync = always
		case !always:
			return params.Failed(pair[0],
				errors.New("some nodes run a version that syncs each write: upgrade them first"))
		}
	}
	if len(pairs) == 0 {
		return resp.Reply{}
	}
	reply := c.StoreSettings(pairs)
	if !mustSync || reply.IsError() {
		return reply
	}
	ctx, cancel := context.WithTimeout(c.Context(), syncTimeout)
	defer cancel()
	switch _, err := f.Engine.WaitReplicas(ctx, 0); {
	case ctx.Err() != nil:
		return syntax.Errorf("appendfsync is always from now on, but earlier writes may not be synced yet: " +
			"send this again to wait for them")
	case err != nil:
		return c.ErrorReply(err)
	}
	return resp.OK
}

// syncTimeout is how long CONFIG SET appendfsync always waits until a majority has synced all earlier writes.
const syncTimeout = 10 * time.Second

func (f *Family) rewrite(Client, [][]byte) resp.Reply {
	if f.File == "" {
		return errNoConfigFile
	}
	if err := f.Params.Rewrite(f.File, f.Engine.Settings(), f.Level.Level()); err != nil {
		f.Log.Warn("CONFIG REWRITE has failed", zap.Error(err))
		return syntax.Errorf("Rewriting config file: %v", err)
	}
	return resp.OK
}

func (f *Family) resetStat(Client, [][]byte) resp.Reply {
	store := f.Engine.Status().FSM
	f.Recorder.Reset(&store)
	return resp.OK
}
