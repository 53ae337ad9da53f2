# shellcheck shell=bash
# Programs that use well-known libraries with their state in Redis. They run against three nodes while the leader is
# killed and restarted, and the job queues also across a rolling restart. Their source is in apps/.
# The ones in Python are rq_app.py with rq_jobs.py, celery_app.py with celery_tasks.py, django_app.py and channels_app.py.
# They share application.py with cache_app.py and search_app.py, which growth.sh runs.

declare -A app_pid=()
app_quota=

# app NAME sets $app_command to the command line of a program. $app_addrs has the addresses of the nodes; the node that
# will be killed is the last. A suffix such as "-away" names a second instance.
app() {
	case ${1%-*} in
	rq | celery | django | channels | cache | search) app_command=(/usr/bin/python3 -B "$here/apps/${1%-*}_app.py") ;;
	node) app_command=(env NODE_PATH=/usr/share/nodejs node "$here/apps/node_app.js") ;;
	php) app_command=(php "$here/apps/php_app.php") ;;
	sidekiq) app_command=(ruby "$here/apps/sidekiq_app.rb") ;;
	hiredis) app_command=("$work/hiredis") ;;
	*) app_command=("$apps" "$1") ;;
	esac
	app_command+=(--addrs "$app_addrs" --face "$app_face" --journal "$work/$app_round.$1" --prefix "$app_round.$1")
	((app_calm == 0)) || app_command+=(--calm)
	[[ -z $app_quota ]] || app_command+=(--quota "$app_quota")
}

app_start() {
	app "$1"
	: >"$work/$app_round.$1"
	"${app_command[@]}" >"$work/$app_round.$1.out" 2>&1 </dev/null &
	app_pid[$1]=$!
}

# apps_start begins with the programs whose workers take seconds to load. The others would only use up CPU time
# meanwhile.
apps_start() {
	local name slow=() quick=()
	for name in "${app_names[@]}"; do
		if [[ $name =~ ^(rq|celery|sidekiq)$ ]]; then slow+=("$name"); else quick+=("$name"); fi
	done
	for name in "${slow[@]}"; do app_start "$name"; done
	# apps_go_on reports a program that does nothing.
	for name in "${slow[@]}"; do wait_until app_has "$work/$app_round.$name" 1 || break; done
	for name in "${quick[@]}"; do app_start "$name"; done
}

# apps_end ends the programs that still run when the script exits.
apps_end() {
	local name
	for name in "${!app_pid[@]}"; do kill -s TERM "${app_pid[$name]}" 2>/dev/null || true; done
	((${#app_pid[@]} == 0)) || sleep 1 # the first signal lets a program finish its work; the second ends it
	for name in "${!app_pid[@]}"; do kill -s TERM "${app_pid[$name]}" 2>/dev/null || true; done
	for name in "${!app_pid[@]}"; do wait "${app_pid[$name]}" 2>/dev/null || true; done
	app_pid=()
}

app_has() { (($(wc -l <"$1") >= $2)); }

# apps_go_on N [COMMAND...] waits until every program has written N more lines to its journal. N has to be large enough that the
# work in progress at the time of the call is done, too. The command runs once the lines so far are counted.
apps_go_on() {
	local name file
	declare -A want
	for name in "${app_names[@]}"; do
		file=$work/$app_round.$name
		want[$name]=$(($(wc -l <"$file") + $1))
	done
	"${@:2}"
	for name in "${app_names[@]}"; do
		wait_until app_has "$work/$app_round.$name" "${want[$name]}" || {
			cat "$work/$app_round.$name.out"
			return 1
		}
	done
}

apps_lose_the_leader() {
	apps_go_on 30 && keep_leader && stop_node "$leader" KILL && apps_go_on 30 &&
		start_node "$leader" && wait_until accepts_write "$leader" && apps_go_on 30
}

# app_ends NAME waits until a program exits, prints its report, and returns its exit status.
app_ends() {
	local pid=${app_pid[$1]} status=0
	wait "$pid" || status=$?
	unset "app_pid[$1]"
	cat "$work/$app_round.$1.out"
	return "$status"
}

# apps_run ROUND FACE CALM TITLE ACTION... starts the programs, runs the action, and lets the programs finish.
apps_run() {
	app_round=$1 app_face=$2 app_calm=$3
	local title=$4 name
	shift 4
	apps_start
	check "programs $title" "$@"
	for name in "${app_names[@]}"; do kill -s TERM "${app_pid[$name]}" 2>/dev/null || true; done
	for name in "${app_names[@]}"; do
		check "$name: all is done $title" app_ends "$name"
		head -n 12 "$work/$app_round.$name.out" | sed 's/^/     /'
	done
}

# redis_answers succeeds when the redis-server for comparison is ready.
redis_answers() { [[ $(redis-cli -p "$app_redis_port" PING) == PONG ]]; }

# apps_on_redis runs the programs against a redis-server. A program that fails there has a fault of its own.
apps_on_redis() {
	local redis
	app_names=("${all_apps[@]}")
	free_port && app_redis_port=$free_port_result
	mkdir "$work/redis"
	redis-server --port "$app_redis_port" --save '' --dir "$work/redis" >"$work/redis/log" 2>&1 </dev/null &
	redis=$!
	app_addrs=127.0.0.1:$app_redis_port
	wait_until redis_answers
	apps_run redis plain 1 "on redis-server" apps_go_on 60
	kill -s KILL "$redis"
	wait "$redis" 2>/dev/null || true
}

# apps_round FACE TITLE runs the programs while the leader is killed. Several of them scan all keys again and again, so
# the keys of earlier checks are deleted first.
apps_round() {
	check "programs begin without keys" expect OK cli 1 FLUSHALL
	followers_first
	app_addrs=$followers,127.0.0.1:${client_port[leader]}
	apps_run "$1" "$1" 0 "$2" apps_lose_the_leader
}

# apps_restart_all JOBS restarts each node gracefully while each queue works on another third of its jobs.
apps_restart_all() {
	local id
	for id in 1 2 3; do
		apps_go_on 10 truncate -s $(($1 * id / 3)) "$app_quota" && stop_node "$id" TERM && start_node "$id" &&
			wait_until curl -fs "http://127.0.0.1:${http_port[id]}/readyz" || return 1
	done
}

# apps_rolling_restart has each job queue finish $JOBS jobs. No job may be lost, and no worker may exit.
apps_rolling_restart() {
	local name jobs=${JOBS:-2500}
	app_names=()
	for name in "${all_apps[@]}"; do
		if [[ $name =~ ^(asynq|rq|celery|sidekiq)$ ]]; then app_names+=("$name"); fi
	done
	((${#app_names[@]} > 0)) || return 0
	app_addrs=$addresses app_quota=$work/quota
	truncate -s 1 "$app_quota"
	apps_run restart plain 0 "across a rolling restart" apps_restart_all "$jobs"
	app_quota=
}

apps_checks() {
	local name
	apps_rolling_restart
	app_names=("${all_apps[@]}")
	apps_round plain "after kill -9 of the leader"
	app_names=()
	for name in "${all_apps[@]}"; do
		# Neither rq's scheduler nor these versions of node-redis and hiredis support Sentinel.
		[[ $name =~ ^(rq|node|hiredis)$ ]] || app_names+=("$name")
	done
	((${#app_names[@]} > 0)) || return 0
	apps_round sentinel "after kill -9 of the leader, found by Sentinel"
}
