// Package shard divides the 16384 slots among several Raft groups. docs/adr/0030-shards.md explains the protocol.
//
// A shard is one Raft group. Its log says which slots it serves. The first shard is the home, which also stores the
// Map. The map only routes: every other shard logs a copy of it, and its own Record overrides that copy.
//
// This package is the deterministic part, which all nodes of a shard execute. Everything that changes a Record is a
// Step in the shard's log.
//
//	map.go        the Map
//	record.go     the Record, and how it is stored in the state machine
//	step.go       the encoding and execution of steps
//	members.go    the steps that change the shards and the settings of the map
//	common.go     the step that copies users and settings from the home
//	catalog.go    the steps that copy libraries, and delete the copies of sessions
//	move.go       the steps of a move
//	repair.go     the steps of SHARD REPAIR and SHARD HOLD
//	plan.go       the choice of the next move
//	view.go       what a node knows of all shards
//	summary.go    the same for operators
//
// The packages below it run on single nodes:
//
//	mover    the leader's work: plans moves, copies slots, and settles what other shards have decided
//	keeper   gives all shards the same sessions, libraries and scripts
//	link     the connections between shards, and the leaders and members of each
//	repair   brings restored shards back into service, and fences the shards that they replace
//	cut      chooses the log entries at which the archives of all shards are restored
//	router   serves clients that know nothing of shards
//	admin    the commands of operators, and the copying of users and settings
package shard
