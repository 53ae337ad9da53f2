# shellcheck shell=bash
# Client-side caching with rueidis: clients read through caches while others write, and the leader is killed or
# paused. No cached value may be older than a limit. When the writes have ended, every cache must match the nodes.

caching_checks() {
	writer_program=("$gored" cache --addrs "$addresses")
	check "rueidis: caches are right after kill -9 of the leader" under_load cache kill_the_leader
	sed 's/^/     /' "$work/writer.out"
	check "rueidis: caches are right past a paused leader" under_load cache-paused pause_the_leader
}
