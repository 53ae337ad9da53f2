// Package shard partitions the 16384 hash slots among several Raft groups. See mover.Agent for the slot move protocol
// and docs/internals/design/sharding.md for the design.
//
// A shard is one Raft group, and its own log is the authority on which slots it serves. The first shard, called the
// home shard, also stores the Map of the whole cluster. Every other shard keeps a copy of the map for routing, but its
// own Record takes precedence over that copy.
//
// This package is the deterministic part, which runs on every node as log entries are applied. A Record changes only
// through a logged Step.
//
//	map.go       the Map
//	record.go    the Record and its storage in the state machine
//	step.go      step encoding and execution
//	members.go   steps that add and remove shards, and change map settings
//	move.go      the steps of a slot move
//	spread.go    steps that set the placement rule
//	common.go    the step that copies users and settings from the home shard
//	catalog.go   steps that copy function libraries and delete ended sessions
//	repair*.go   the steps of SHARD REPAIR and SHARD HOLD
//	scan.go      measures slot sizes
//	balance.go   computes a balanced slot assignment
//	plan.go      chooses the next move
//	view.go      a node's view of all shards
//	summary.go   that view, summarized for operators
//
// The subpackages run outside the state machine:
//
//	mover         plans and performs slot moves on the leaders
//	keeper        shares sessions, function libraries and scripts across shards
//	admin         operator commands, and the copying of users and settings
//	router        routes the commands of standalone clients
//	link          connections between shards
//	trunk         multiplexes client streams over one connection
//	repair        returns restored shards to service, and fences those they replace
//	restorepoint  chooses mutually consistent restore points
package shard
