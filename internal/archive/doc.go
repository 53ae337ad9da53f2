// Package archive is the format of the continuous archive: the committed log of a cluster, and bases from which the log
// can be replayed, in an object store. ADR 28 gives the reasons for the design.
//
//	redoubt-archive.json           identifies the archive
//	lines/CLUSTER.json             one Line of history for each cluster id
//	CLUSTER/line.json              a copy of that manifest
//	CLUSTER/writers/...            an empty object for each node that writes the line
//	CLUSTER/epochs/...             the branch of history to which the log belongs: see epochs.go
//	CLUSTER/log/...                each Segment holds consecutive log entries
//	CLUSTER/bases/INDEX-TIME.json  the manifest of a Base
//	CLUSTER/files/...              the files of the bases, which share them
//	shard-N/...                    the archive of shard N of a sharded cluster, except for the home
//
// No object is ever changed, and several nodes may write to a line at once without coordination. Segments and files are
// optionally encrypted. A Writer reads only names and manifests, so it needs no private key.
//
// Read line.go, segment.go and base.go for the format; writer.go, base_write.go and prune.go for the writing side; and
// history.go, relist.go, moment.go and download.go for the reading side.
package archive
