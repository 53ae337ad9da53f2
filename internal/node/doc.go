// Package node implements redoubt.Node: one replica, from its data directory to its Raft group.
//
// A node starts in two phases. Prepare runs the startup protocol, locks the data directory and listens for peers. Load
// opens the log and the state machine, joins the Raft group and starts the background tasks. Node wires the components
// together and delegates to them. No component refers back to the Node.
//
// # Files
//
//	node.go, lifecycle.go  Node, and the ordering of Load, background tasks and Close
//	config.go, memory.go   configuration defaults, validation and memory budgets
//	assemble.go            constructs and connects the components
//	tasks.go               the list of background tasks
//	prepare.go             connects the configuration to packages start and rival
//	question.go            responds to the questions of a recovery plan
//	healing.go             self-healing: see damageMarker
//	halt.go                counts the lost commands for the halt message
//	versions.go            raises the cluster version, and holds requests that depend on it
//	hub.go, subscribe.go   dispatch messages to peers, the server and embedded subscribers
//	relay.go               relays clients to another node while this one is behind
//	scrub.go               verifies row checksums
//	report.go, timings.go  status and metrics
//	raft*.go               the RAFT command
//	shard*.go              adapters for the packages in internal/shard
//	sim_test.go            runs clusters on simulated clocks, disks and networks
//
// # Subpackages
//
//	request      executes reads and writes
//	replica      the state machine as driven by Raft
//	catchup      tracks replication lag
//	maintenance  proposes internal commands and deletes expired keys
//	maxmemory    evicts keys and throttles writes
//	settings     offers the node's settings to the cluster
//	datadir      the data directory's lock, identity and files
//	disk         monitors and reclaims disk space
//	audit        detects damaged files
//	start        the startup protocol; start/decide is its decision, as a pure function
//	recovery     carries out a recovery token
//	rival        stops a cluster that another has replaced
//	inquiry      queries other nodes during startup
//	join         the join handshake
//	lineage      finds earlier and later clusters in the archive
//	logins       keeps a rewind from reviving revoked logins
//	quarantine   keeps a restored cluster from serving until it is replicated
//	rollover     completes secret rotation and the switch to TLS
//	backup       creates and reads backups
//	archiver     ships the log and base snapshots to the archive
//	offline      restores and inspects the directory of a stopped node
package node
