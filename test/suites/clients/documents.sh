# shellcheck shell=bash
# Runs the tests of go-redis and rueidis/om for JSON, Bloom filters and search against a node. Sourced by run.
# shellcheck disable=SC2154 # run and lib.sh set here, work and client_port

# goredis_build ADDRESS compiles those tests in a copy of the module, with every address of a server replaced.
goredis_build() {
	local copy=$work/go-redis from
	from=$(cd "$here/gored" && go mod download github.com/redis/go-redis/v9 && go list -m -f '{{.Dir}}' github.com/redis/go-redis/v9) &&
		cp -r --no-preserve=mode "$from" "$copy" && rm "$copy"/*_test.go || return 1
	local file
	for file in json probabilistic search search_builders search_resp search_aliaslist_integration; do
		sed -E "s/\"(localhost)?:6379\"/\"$1\"/" "$from/${file}_test.go" >"$copy/${file}_test.go" || return 1
	done
	sed "s/NODE_ADDRESS/$1/" "$here/documents/main_test.go.txt" >"$copy/main_test.go" &&
		(cd "$copy" && go test -c -gcflags='-N -l' -ldflags=-w -o "$work/go-redis.test" .)
}

# goredis_suite runs the tests, and compares their results with the list of expected failures.
goredis_suite() {
	(cd "$work" && ./go-redis.test -test.timeout 10m -test.run TestGinkgoSuite -ginkgo.no-color \
		-ginkgo.label-filter '!(cuckoo || cms || topk || tdigest)' -ginkgo.json-report go-redis.json >go-redis.log 2>&1) || true
	/usr/bin/python3 "$here/documents/judge.py" "$work/go-redis.json" "$here/documents/expected.txt" "$work/counts"
}

# om_suite ADDRESS runs the tests of rueidis/om in a copy of the last release of rueidis whose module contains om.
om_suite() {
	local module=github.com/redis/rueidis@v1.0.27 copy=$work/rueidis
	(cd "$work" && go mod download "$module") && cp -r --no-preserve=mode "$(go env GOMODCACHE)/$module" "$copy" &&
		sed -i "s/127.0.0.1:6377/$1/" "$copy/om/repo_test.go" && grep -qF "$1" "$copy/om/repo_test.go" || return 1
	# With more processors, rueidis opens several connections, and the tests depend on the order in which it reads them.
	(cd "$copy" && go test -v -cpu 1 -timeout 5m -ldflags=-w ./om) | tee "$work/om.log" | grep -v '^=== \|--- PASS'
	grep -q '^ok' "$work/om.log" && grep -q -- '--- PASS' "$work/om.log" &&
		say "rueidis/om: $(grep -c -- '--- PASS' "$work/om.log") passed, with subtests" >>"$work/counts"
}

# documents_checks uses a node of its own, because the tests delete all keys.
documents_checks() {
	start_cluster 1
	check "go-redis: its tests compile" goredis_build "127.0.0.1:${client_port[1]}"
	check "go-redis: its tests of JSON, Bloom filters and search" goredis_suite
	check "go-redis: search replies alike in RESP2 and RESP3" "$work/go-redis.test" \
		-test.run TestSearchCommandsRESP2AndRESP3Equivalence -test.skip '/FTSpellCheck'
	check "rueidis/om: its tests" om_suite "127.0.0.1:${client_port[1]}"
	[[ ! -e $work/counts ]] || sed 's/^/     /' "$work/counts"
	stop_node 1 KILL
	rm -r "$work/node1" "$work/node1.log"
}
