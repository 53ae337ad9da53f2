# shellcheck shell=bash
# Clients work while all slots move back and forth between two shards. Every error that a library passes on to its
# program is a failure, and so is every wrong value. The libraries retry and follow redirections as their defaults say.
# The programs are in shards/, gored/count.go and apps/. Each writes a line to its journal for every round of work.

shard_clients=(go-redis rueidis redis-py node-redis phpredis redis-cli asynq django rails symfony)
shard_moves=0
declare -a plain_port
declare -A app_pid

# start_shard ID FLAG... starts a shard of one node. ID is the number of the shard and of the node for test/lib.sh.
start_shard() {
	local id=$1
	free_port && client_port[id]=$free_port_result
	free_port && raft_port[id]=$free_port_result
	free_port && plain_port[id]=$free_port_result
	"$redoubt" --id 1 --listen "127.0.0.1:${client_port[id]}" --raft-listen "127.0.0.1:${raft_port[id]}" \
		--cluster "1=127.0.0.1:${raft_port[id]}" --data-dir "$work/shard$id" --sentinel-port 0 --cluster-face \
		--plain-listen "127.0.0.1:${plain_port[id]}" "${@:2}" >>"$work/shard$id.log" 2>&1 </dev/null &
	node_pid[id]=$!
}

stops_balancing() { [[ $(cli 1 SHARD BALANCE OFF) == OK ]]; }
has_joined() { [[ $(cli 2 INFO sharding) == *shard_state:ok* ]]; }

start_shards() {
	start_shard 1 --sharding
	wait_until stops_balancing || return 1
	expect OK cli 1 SHARD SPREAD 0 && expect OK cli 1 SHARD SPLIT-KEYS ON || return 1
	start_shard 2 --shard-of "127.0.0.1:${client_port[1]}"
	wait_until has_joined
}

# next_move moves half of the slots. Four moves take all slots to the second shard and back.
next_move() {
	local first=$((shard_moves % 2 * 8192)) to=$((2 - shard_moves / 2 % 2))
	shard_moves=$((shard_moves + 1))
	expect OK timeout 120 redis-cli -p "${client_port[1]}" SHARD MOVE "$first" $((first + 8191)) "$to"
}

# cluster_is_sound waits, because a shard may learn the new map a moment after SHARD MOVE has returned.
cluster_is_sound() {
	local command=(timeout 20 redis-cli --cluster check "127.0.0.1:${client_port[$1]}")
	wait_until "${command[@]}" || "${command[@]}"
}

# checks_between_moves leaves both shards with slots.
checks_between_moves() {
	local move
	for move in 1 2 3 4 5; do
		next_move && cluster_is_sound $((1 + move % 2)) || return 1
	done
}

start_shard_client() {
	local name=$1 command addrs=127.0.0.1:${client_port[1]},127.0.0.1:${client_port[2]}
	local journal=$work/$app_round.$name
	local flags=(--journal "$journal" --prefix "$name")
	case $name in
	go-redis | rueidis) command=("$gored" count --library "$name" --addrs "$addrs" "${flags[@]}") ;;
	asynq) command=("$apps" asynq --face cluster --calm --addrs "$addrs" "${flags[@]}") ;;
	redis-py) command=(/usr/bin/python3 -B "$here/shards/redis_py.py" "${client_port[1]}" "$journal") ;;
	node-redis) command=(env NODE_PATH=/usr/share/nodejs node "$here/shards/node.js" "${client_port[1]}" "$journal") ;;
	phpredis) command=(php "$here/shards/phpredis.php" "${client_port[1]}" "$journal") ;;
	redis-cli) command=(bash "$here/shards/redis-cli.sh" "${client_port[1]}" "$journal") ;;
	django) command=(/usr/bin/python3 -B "$here/shards/django_cache.py" "${plain_port[@]}" "$journal") ;;
	rails) command=(ruby "$here/shards/rails_cache.rb" "${plain_port[1]}" "$journal") ;;
	symfony) command=(php "$here/shards/symfony_tags.php" "${plain_port[2]}" "$journal") ;;
	esac
	: >"$journal"
	"${command[@]}" >"$journal.out" 2>&1 </dev/null &
	app_pid[$name]=$!
}

# phpredis_has_connected must hold before the next move, which takes the last slots from a shard. phpredis 5.3.7 crashes when
# its keys move to a shard that had no slots when it connected.
phpredis_has_connected() { [[ -s $work/$app_round.phpredis ]]; }

# moves_under_load N moves slots without pause until every client has completed work during N moves. A client that has
# exited is not waited for; its own check reports it. The deadline only ends a hang.
moves_under_load() {
	local name lines waiting=("${shard_clients[@]}") deadline=$((SECONDS + 180))
	local -A seen=() had=()
	while ((${#waiting[@]} > 0)); do
		((SECONDS < deadline)) || { say "no progress: ${waiting[*]}" && return 1; }
		next_move || return 1
		waiting=()
		for name in "${shard_clients[@]}"; do
			mapfile -t lines <"$work/$app_round.$name"
			((${#lines[@]} == ${had[$name]:-0})) || seen[$name]=$((${seen[$name]:-0} + 1))
			had[$name]=${#lines[@]}
			if ((${seen[$name]:-0} < $1)) && kill -0 "${app_pid[$name]}" 2>/dev/null; then waiting+=("$name"); fi
		done
	done
}

# shard_client_ends NAME fails if the client had exited before it was told to, or if it reports a fault.
shard_client_ends() {
	app_ends "$1" || { say "exit status $?" && return 1; }
	[[ " ${shard_clients_stopped[*]} " == *" $1 "* ]]
}

shards_checks() {
	local name
	app_round=shards shard_clients_stopped=()
	check "shards: a second shard joins" start_shards
	check "shards: redis-cli --cluster check between moves" checks_between_moves
	for name in "${shard_clients[@]}"; do start_shard_client "$name"; done
	check "shards: phpredis knows both shards" wait_until phpredis_has_connected
	check "shards: slots move while clients work" moves_under_load 12
	for name in "${shard_clients[@]}"; do
		if kill -s TERM "${app_pid[$name]}" 2>/dev/null; then shard_clients_stopped+=("$name"); fi
	done
	for name in "${shard_clients[@]}"; do
		check "$name: no error and no wrong value during moves" shard_client_ends "$name"
	done
	check "shards: redis-cli --cluster check afterwards" cluster_is_sound 1
	say "     $shard_moves moves"
	stop_node 2 KILL
	stop_node 1 KILL
}
