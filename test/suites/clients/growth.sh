# shellcheck shell=bash
# Job queues, a search index and a full cache work at one plain address, while the cluster grows from one shard to three,
# restarts node by node, and shrinks again. The programs know nothing of shards. A second set of them, named "-away",
# uses a node of shard 2 for as long as that exists. Nodes 1 to 3 are the home, 4 to 6 shard 2, and 7 to 9 shard 3.

growth_at_home=(sidekiq celery rq search cache)
growth_away=("${growth_at_home[@]/%/-away}")
growth_home_node=1
growth_away_node=4

growth_nodes_of() { seq $((3 * $1 - 2)) $((3 * $1)); }

# growth_shows ID SECTION PATTERN... succeeds if each pattern matches a line of the node's INFO.
growth_shows() {
	local info pattern
	info=$(cli "$1" INFO "$2" | tr -d '\r')
	for pattern in "${@:3}"; do grep -Eqx "$pattern" <<<"$info" || return 1; done
}

growth_start_node() {
	local id shard=$((($1 + 2) / 3)) cluster='' node_flags="--split-keys --sentinel-port 0"
	for id in $(growth_nodes_of "$shard"); do cluster+=${cluster:+,}$id=127.0.0.1:${raft_port[id]}; done
	node_flags+=" --election-timeout 3s --request-timeout 15s" # a node that lacks CPU time must not count as failed
	((shard == 1)) || node_flags+=" --shard-of 127.0.0.1:${client_port[1]}"
	start_node "$1"
}

growth_is_ready() { curl -fs "http://127.0.0.1:${http_port[$1]}/readyz"; }

growth_start_shard() {
	local id
	for id in $(growth_nodes_of "$1"); do growth_start_node "$id"; done
	for id in $(growth_nodes_of "$1"); do wait_until growth_is_ready "$id" || return 1; done
}

# growth_feed JOURNAL PID raises the quota of a queue while its workers keep up, until the program exits.
growth_feed() {
	local quota=1 lines
	while kill -0 "$2"; do
		mapfile -t lines <"$1"
		if ((quota < ${#lines[@]} + 20)); then
			printf ... >>"$1.quota"
			quota=$((quota + 3))
		fi
		sleep 0.3
	done
}

# growth_start_programs ID NAME... gives the programs the address of one node.
growth_start_programs() {
	local name app_quota app_addrs=127.0.0.1:${client_port[$1]}
	for name in "${@:2}"; do
		app_names+=("$name")
		if [[ $name =~ ^(search|cache) ]]; then
			app_quota='' app_start "$name"
			continue
		fi
		app_quota=$work/$app_round.$name.quota
		printf . >"$app_quota"
		app_start "$name"
		growth_feed "$work/$app_round.$name" "${app_pid[$name]}" &>/dev/null &
	done
	apps_go_on 10
}

# growth_refused_nothing ID looks at the node, because workers hide the errors that they get. Libraries load their
# scripts after NOSCRIPT. MOVED goes to other nodes, which route the call again; cache_app.py reports any that it gets.
growth_refused_nothing() {
	local errors
	errors=$(cli "$1" INFO errorstats) || return 1
	! grep ^errorstat_ <<<"$errors" | grep -Ev "^errorstat_(NOSCRIPT|MOVED):"
}

growth_has_evicted() {
	local id
	for id in $(growth_nodes_of "$1"); do
		if growth_shows "$id" stats 'evicted_keys:[1-9].*'; then return 0; fi
	done
	return 1
}

growth_settles_at() {
	wait_until growth_shows 2 sharding "shards:$1" shard_balanced:1 shard_move_in_progress:0 || {
		cli 2 SHARD LIST
		return 1
	}
}

growth_begin() {
	growth_start_shard 1 && expect OK cli 2 CONFIG SET db1-maxmemory 512kb db1-maxmemory-policy allkeys-lru &&
		growth_start_programs "$growth_home_node" "${growth_at_home[@]}" && wait_until growth_has_evicted 1
}

growth_spread() { expect OK cli 2 SHARD SPREAD 1 && apps_go_on 10; }

growth_add() {
	growth_start_shard "$1" && wait_until growth_has_evicted "$1" && growth_settles_at "$1" && apps_go_on 10
}

growth_remove() {
	local id
	expect OK cli 2 SHARD REMOVE "$1" && growth_settles_at $(($1 - 1)) || return 1
	for id in $(growth_nodes_of "$1"); do stop_node "$id" TERM; done
	apps_go_on 10
}

# growth_restart ID... restarts one node of each shard, and announces that by files: see steadily in apps/application.py.
growth_restart() {
	local id
	for id; do
		if ((id == growth_home_node || id == growth_away_node)); then growth_refused_nothing "$id" || return 1; fi
	done
	for id; do
		touch "$work/restarting.${client_port[id]}"
		kill -s TERM "${node_pid[id]}"
	done
	for id; do
		wait "${node_pid[id]}"
		growth_start_node "$id"
	done
	for id; do wait_until growth_is_ready "$id" || return 1; done
	apps_go_on 5 sleep 2 && rm "$work"/restarting.* # docs/concepts/pub-sub.md asks for this pause, for the sake of subscribers
}

# growth_end_programs ID NAME... lets the programs of a node finish, and shows their reports.
growth_end_programs() {
	local name
	for name in "${@:2}"; do kill -s TERM "${app_pid[$name]}" 2>/dev/null || true; done
	for name in "${@:2}"; do
		check "growth: $name has done everything" app_ends "$name"
		head -n 12 "$work/$app_round.$name.out" | sed 's/^/     /'
	done
	check "growth: node $1 has refused no call" growth_refused_nothing "$1"
}

growth_checks() {
	local id
	app_round=growth app_face=plain app_calm=0 app_names=()
	with_http=1 plan_cluster 9
	check "growth: programs fill the cache of one shard" growth_begin
	check "growth: the cache is spread" growth_spread
	check "growth: shard 2 takes slots and evicts" growth_add 2
	check "growth: programs start at shard 2" growth_start_programs "$growth_away_node" "${growth_away[@]}"
	check "growth: shard 3 takes slots and evicts" growth_add 3
	check "growth: nodes 9, 6 and 3 restart" growth_restart 9 6 3
	check "growth: nodes 8, 2 and 4 restart" growth_restart 8 2 4
	check "growth: nodes 7, 5 and 1 restart" growth_restart 7 5 1
	check "growth: shard 3 leaves" growth_remove 3
	growth_end_programs "$growth_away_node" "${growth_away[@]}"
	app_names=("${growth_at_home[@]}")
	check "growth: shard 2 leaves" growth_remove 2
	growth_end_programs "$growth_home_node" "${growth_at_home[@]}"
	for id in "${!node_pid[@]}"; do stop_node "$id" KILL; done
	rm -rf "$work"/node?
	client_port=() raft_port=() http_port=()
}
