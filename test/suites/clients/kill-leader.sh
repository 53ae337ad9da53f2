# shellcheck shell=bash
# The leader is killed, then paused, and then all nodes are killed while go-redis writes through every node. The writer
# records the outcomes in a journal. No acknowledged write may be missing afterwards.

acknowledged_writes() { grep -c 'done$' "$journal" || true; }
journal_has() { (($(acknowledged_writes) >= $1)); }

# journal_grows waits for 300 more acknowledged writes. How long a failover takes is a figure of make bench.
journal_grows() { wait_until journal_has $(($(acknowledged_writes) + 300)); }

every_node_has_the_journal() {
	"$gored" verify --addrs "$addresses" --journal "$journal"
}

# under_load NAME ACTION runs the action while $writer_program writes. It fails if either of them fails.
under_load() {
	local name=$1 action=$2 writer
	journal=$work/journal.$name
	: >"$journal"
	"${writer_program[@]}" --journal "$journal" --prefix "$name" >"$work/writer.out" 2>&1 </dev/null &
	writer=$!
	journal_grows && "$action" && journal_grows
	local status=$?
	kill -s TERM "$writer" 2>/dev/null
	wait "$writer" || status=1
	cat "$work/writer.out"
	return "$status"
}

kill_the_leader() { find_leader && kill_this_leader; }

# kill_this_leader kills and restarts $leader.
kill_this_leader() {
	keep_leader || return 1
	stop_node "$leader" KILL
	journal_grows && start_node "$leader" && wait_until accepts_write "$leader"
}

pause_the_leader() {
	find_leader || return 1
	local old=${node_pid[$leader]}
	kill -s STOP "$old"
	journal_grows
	local status=$?
	kill -s CONT "$old"
	return "$status"
}

kill_all() {
	local id
	for id in 1 2 3; do kill -s KILL "${node_pid[$id]}"; done
	for id in 1 2 3; do stop_node "$id" KILL; done
	for id in 1 2 3; do start_node "$id"; done
	for id in 1 2 3; do wait_until accepts_write "$id" || return 1; done
}

# On SIGTERM the leader exits with 0, and it works again after a restart.
stops_cleanly() {
	find_leader || return 1
	local pid=${node_pid[$leader]} status=0
	kill -s TERM "$pid" && wait "$pid" || status=$?
	unset "node_pid[$leader]"
	start_node "$leader" && wait_until accepts_write "$leader" && ((status == 0))
}

# survives TITLE NAME ACTION checks that writes succeed after the action and that none is lost. It also prints the
# writer's report.
survives() {
	check "go-redis: writes go on $1" under_load "$2" "$3"
	sed 's/^/     /' "$work/writer.out"
	check "go-redis: nothing acknowledged is missing on any node" every_node_has_the_journal
}

kill_leader_checks() {
	writer_program=("$gored" write --addrs "$addresses")
	survives "after kill -9 of the leader" leader kill_the_leader
	survives "past a paused leader" paused pause_the_leader
	survives "after kill -9 of all nodes" all kill_all
	check "SIGTERM: the leader exits with 0 and comes back" stops_cleanly
}
