# shellcheck shell=bash
# redis-benchmark must run without errors against every node.

# loads NODE ARGS... runs redis-benchmark. It fails on any error and if no rates are printed.
loads() {
	local port=${client_port[$1]}
	shift
	timeout 120 redis-benchmark -h 127.0.0.1 -p "$port" --csv "$@" >"$work/bench.out" 2>"$work/bench.err" || {
		cat "$work/bench.out" "$work/bench.err"
		return 1
	}
	cat "$work/bench.out" "$work/bench.err"
	# redis-benchmark prints an error reply as "Error from server: ...". CSV rows begin with a quote.
	! grep -qi error "$work/bench.out" "$work/bench.err" && grep -q '^"[A-Z]' "$work/bench.out"
}

# The counter reveals increments that were lost or executed twice.
counter_is_exact() {
	cli 1 DEL bench:counter && loads "$1" -n 5000 -c 50 INCR bench:counter &&
		expect 5000 cli $(($1 % 3 + 1)) GET bench:counter
}

redis_benchmark_checks() {
	local id
	for id in 1 2 3; do
		check "redis-benchmark: SET and GET, node $id" loads "$id" -t set,get -n 3000 -c 50 -d 64 -r 100000
		check "redis-benchmark: SET and GET in pipelines of 32, node $id" loads "$id" -t set,get -n 20000 -c 50 -P 32 -d 64 -r 100000
		check "redis-benchmark: an exact counter, node $id" counter_is_exact "$id"
	done
	check "redis-benchmark: 500 connections" loads 1 -t set -n 5000 -c 500 -d 64 -r 100000
	check "redis-benchmark: MSET of 10 keys" loads 2 -t mset -n 2000 -c 50 -r 100000
}
