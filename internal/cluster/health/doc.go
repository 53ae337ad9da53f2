// Package health judges the members of a Raft group by their progress.
package health
