// Package archive defines the format of the continuous archive, which stores a cluster's committed log in an object
// store, together with base snapshots from which it can be replayed. See archiver.Archiver for how nodes maintain it,
// and docs/internals/design/archive.md for the rationale.
//
// # Layout
//
// Each cluster ID has its own timeline, called a Line in the code. A restore creates a new cluster, and hence a new
// timeline that records its parent.
//
//	redoubt-archive.json           identifies the archive
//	lines/CLUSTER.json             the timeline's manifest
//	CLUSTER/line.json              a backup copy of that manifest
//	CLUSTER/writers/...            an empty object for each node that writes to the timeline
//	CLUSTER/members/...            the members' addresses: see Roster
//	CLUSTER/epochs/...             the epoch history, for fork detection
//	CLUSTER/log/...                runs of consecutive log entries: see Segment
//	CLUSTER/bases/INDEX-TIME.json  the Manifest of a base snapshot
//	CLUSTER/files/...              snapshot files, shared between snapshots
//	shard-N/...                    the archive of shard N, unless that is the home shard
//
// Objects are immutable, and several nodes may write to a timeline concurrently without coordination. Segments and
// snapshot files are optionally encrypted. A Writer reads only listings and unencrypted metadata, so it needs no
// private key.
//
// # Files
//
//	line.go, segment.go, base.go  the format
//	epochs.go, roster.go          metadata objects
//	encrypt.go                    encryption with age
//	writer.go, base_write.go      uploads
//	survey.go, audit.go           checks before and during archiving
//	inventory.go, prune.go        size accounting and pruning
//	history.go, outline.go        listings of what can be restored
//	moment.go                     maps a point in time to a log index
//	download.go, relist.go        downloads that tolerate concurrent pruning
package archive
