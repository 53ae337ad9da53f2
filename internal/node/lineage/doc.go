// Package lineage relates a node to the clusters recorded in its archive. It only reads. See
// docs/internals/design/archive.md for the rules.
//
//	watch.go       tells an empty node whether there was an earlier cluster
//	succession.go  distinguishes a cluster's successor from a copy
//	copies.go      describes the archives of all shards as the copies of a recovery plan
//	point.go       finds the state of an archive at a time
package lineage
