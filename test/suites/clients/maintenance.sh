# shellcheck shell=bash
# go-redis and redis-py increment counters with their default retries, while leadership is transferred and the nodes are
# restarted in turn. No increment may fail or run twice.

declare -A tally_pid=()

start_tally() {
	local library=$1 program=("$gored" tally)
	[[ $library != redis-py* ]] || program=(/usr/bin/python3 "$here/tally.py")
	: >"$work/tally.$library"
	"${program[@]}" --library "$library" --addrs "$addresses" --journal "$work/tally.$library" --prefix "$library" \
		--workers 4 >"$work/tally.$library.out" 2>&1 </dev/null &
	tally_pid[$library]=$!
}

tally_of() { wc -l <"$work/tally.$1"; }
tally_reaches() { (($(tally_of "$1") >= $2)); }

# tallies_grow waits until every client has made some more increments.
tallies_grow() {
	local library
	local -A goals
	for library in "${!tally_pid[@]}"; do goals[$library]=$(($(tally_of "$library") + 100)); done
	for library in "${!goals[@]}"; do wait_until tally_reaches "$library" "${goals[$library]}" || return 1; done
}

end_tally() {
	local status=0
	kill -s TERM "${tally_pid[$1]}" && wait "${tally_pid[$1]}" || status=1
	unset "tally_pid[$1]"
	cat "$work/tally.$1.out"
	return "$status"
}

transfer_around() {
	local id
	for id in 2 3 1 2; do wait_until takes_the_lead "$id" && tallies_grow || return 1; done
}

is_ready() { [[ $(cli "$1" INFO persistence) == *loading:0* ]] && accepts_write "$1"; }

# restart_in_turn ID... restarts the nodes. After transfer_around, node 1 has led before, and node 2 leads.
restart_in_turn() {
	local id
	for id in "$@"; do
		stop_node "$id" TERM
		tallies_grow && start_node "$id" && wait_until is_ready "$id" && tallies_grow || return 1
	done
}

# maintain LIBRARY... runs the clients side by side through both kinds of maintenance.
maintain() {
	local library id
	start_cluster 3
	addresses=127.0.0.1:${client_port[1]},127.0.0.1:${client_port[2]},127.0.0.1:${client_port[3]}
	wait_until takes_the_lead 1
	for library in "$@"; do start_tally "$library"; done
	check "the clients write" tallies_grow
	check "they write on after four transfers" transfer_around
	check "they write on after two rolling restarts" restart_in_turn 1 2 3 3 2 1
	for library in "$@"; do
		check "$library: every increment runs once" end_tally "$library"
		tail -n 1 "$work/tally.$library.out" | sed 's/^/     /'
	done
	for id in 1 2 3; do stop_node "$id" KILL; done
	rm -r "$work"/node[123]
}

end_tallies() { ((${#tally_pid[@]} == 0)) || kill -s KILL "${tally_pid[@]}" 2>/dev/null || true; }

maintenance_checks() {
	maintain go-redis go-redis-sentinel go-redis-sentinel-dialing go-redis-sentinel-anonymous redis-py redis-py-sentinel
	node_flags=--cluster-face maintain go-redis-cluster redis-py-cluster
}
