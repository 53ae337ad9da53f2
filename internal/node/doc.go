// Package node is the inside of a redoubt.Node: one replica, from its data directory to its Raft group. Node opens the
// parts, connects them (assemble.go), runs their background work (tasks.go), and forwards calls to them. No part knows
// the Node, which test/tidy checks.
//
// The larger parts are packages:
//
//	datadir    the lock, the identity and the files of the data directory
//	start      decides whether the node resumes, founds, joins, heals, restores, waits or refuses
//	replica    the state machine that Raft drives, its replacement by a snapshot, and the watchdog of apply
//	request    executes requests: admission, attempts, reads, writes, large values
//	chore      logs the node's own commands, and sweeps expired keys
//	maxmemory  evicts keys, and throttles writes meanwhile
//	disk       measures free disk space, and reclaims the space of deleted data
//	quarantine    keeps a restored cluster from serving while it has one copy
//	catchup    tracks how stale the state is, and whether the node is behind
//	join       joins a cluster, and checks the proofs of nodes that join
//	backup     makes and reads backups
//	archiver   ships the log and bases to the archive
//	recovery   restores a backup, recovers a survivor, and skips an entry, while no node runs
//
// The smaller parts are types of this package:
//
//	starter      gathers the facts for that decision, with a survey of other nodes, and acts on it
//	lifecycle    orders Load, background tasks and Close
//	versions     raises the versions of the cluster, and delays requests that depend on them
//	settings     offers the node's configuration to a cluster that has none
//	hub          passes messages between other nodes, the server and the program's subscribers
//	relays       connects clients to another node while this one is behind
//	scrubber     verifies the checksums of all rows
//	reporter     assembles the status, the members and the view
//	raftCommand  executes the RAFT command
//	auditor      checks the files of a node that heals itself
//	shardNode    is what the link to other shards and the mover use of a node
//	timings      measures background work
//
// sim_test.go runs clusters of these nodes on simulated clocks, disks and networks.
package node
