// Package settings loads a node's settings from flags, the environment and the settings file, in that order of
// precedence. It is independent of the flag library.
//
// Each setting is declared once: in dynamic/declare.go if CONFIG SET can change it, and otherwise in one of this
// package's declare_*.go files. The flag, environment variable, settings file entry, help and shell completion are
// derived from the declaration at run time. "make generate" writes the rest: docs/reference/settings.md,
// deploy/redoubt.conf, docker-compose.yml and server/parameters_generated.go. A test in internal/generate fails while
// any of them is stale.
//
// After following one of the checklists below, run "make generate" and add a line to CHANGELOG.md. Do not add a field
// to server.Config or redoubt.Config, where it would become permanent public API. Applications that embed a server pass
// dynamic settings by name, in server.Config.Parameters. To add a counter, see package internal/cluster/metric.
//
// # Adding a per-node setting
//
// Declare it in dynamic/declare.go. That provides CONFIG GET, SET and REWRITE, and the flag option adds a flag:
//
//	LongPipeline = local("long-pipeline-threshold", integer(1, noMax), 1000,
//		"Number of commands at which a pipeline counts as long.", flag("Clients"))
//
// Then read it where it is needed. The values are in Server.settings, which the command path reaches as
// execute.Config.Settings:
//
//	threshold := dynamic.LongPipeline.Get(c.Config.Settings)
//
// If a component must react to a change, add a Watch to its constructor (see recorder.New), or to watchSettings in
// server/parameters.go. To reach a component below the server, let the Watch call a new method of server.Engine.
//
// # Adding a startup-only setting
//
//  1. Add a [Setting] to its group in a declare_*.go file. The value types and ranges are in value.go.
//  2. Point its Value at a new field of the struct whose owner reads it: [Node] for package daemon (see stop-wait),
//     Options in internal/node/config.go for the node, or Config in server/options.go for the server. A
//     declaration reaches the last two through n.Config and n.Server.
//  3. Set InConfig to immutable if CONFIG GET should show it, and PerNode if its value differs between nodes.
//
// # Adding a setting that affects a logged command
//
// Every replica executes a write, and may execute it again when it replays the log or restores an archive. If the
// outcome depended on a per-node setting, replicas with different values would diverge. This also applies to read
// commands, because they are logged when they run in a transaction or script that writes. Code in internal/command and
// fsm must therefore never use a per-node value while it applies an entry.
//
// The simple solution is to enforce the setting in server/internal/execute, before the command is proposed or after its
// reply returns. It can then stay per-node, but it does not cover the commands that a script calls. Otherwise the value
// must be replicated, which changes the state machine. Follow search-approximate-vectors:
//
//  1. Add a gate in internal/cluster/gate. Older nodes cannot apply the setting, so it must be rejected below that
//     cluster version, both in command.HasSetting and in storeSettings (server/internal/commands/config).
//  2. Add a field to Settings in fsm/internal/keyspace. Persist it (meta.go, keyspace.go) and hash it
//     (digest.go). Its zero value must leave behaviour and the hash unchanged, so that old logs replay identically.
//  3. Handle its name in SettingValue and setSetting (internal/command/settings.go), and add it to unsetChecks: its
//     zero value means "never set".
//  4. If all shards share the value, add it to internal/shard/common.go; otherwise to command.IsOfOneShard.
//  5. Declare it with replicated in dynamic/declare.go, and read it from Txn.Settings.
package settings
