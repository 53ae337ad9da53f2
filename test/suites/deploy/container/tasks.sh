# shellcheck shell=bash disable=SC2154 # test/suites/deploy/container/run sets the variables
# Runs the manual's Compose tasks.

rollout_succeeds() {
	local container
	container=$(container_of_service rollout) || return 1
	expect 0 docker wait "$container" || ! docker logs --tail 30 "$container"
}

shard_lines() { docker exec "$(container_of 2)" redoubt status | grep -c "│ *$1 │.* ok *│"; }

profiles_add_nodes() {
	compose --profile join --profile shards up --detach && wait_until has_voters 1 4 && wait_until expect 2 shard_lines 8192 &&
		wait_until accepts_write 7 && read_keys 7 300 && read_keys 4 300
}

nothing_is_removed() { up && ! container_of_service rollout && wait_until has_voters 1 4 && wait_until expect 2 shard_lines 8192; }

cluster_grows() {
	tell guides/resize-a-compose-cluster Grow 1 && rollout_succeeds &&
		wait_until has_voters 1 5 && wait_until has_voters 7 5
}

cluster_shrinks() {
	local before
	before=$(container_of 1)
	tell guides/resize-a-compose-cluster Shrink 1 && rollout_succeeds &&
		tell guides/resize-a-compose-cluster Shrink 2 && wait_until has_voters 1 3 && read_keys 2 300 &&
		expect "$before" container_of 1
}

is_refused() { REDISCLI_AUTH=$1 cli 1 PING 2>&1 | grep WRONGPASS; }

# Neither the former password nor the former secret is given. The file is the test's .env.
credentials_change() {
	unset COMPOSE_PROFILES REDOUBT_REQUIREPASS REDOUBT_CLUSTER_SECRET
	REDISCLI_AUTH=second
	printf '%s\n' REDOUBT_REQUIREPASS=second REDOUBT_RESET_PASSWORD=true "REDOUBT_CLUSTER_SECRET=$(openssl rand -hex 32)" \
		REDOUBT_MAXCLIENTS=123 >"$work/env"
	tell getting-started/docker-compose "Change a setting" 1 && nodes_answer && is_refused "$project" &&
		compose exec -T node3 redoubt call CONFIG GET maxclients | grep 123
}

# certify NAME [CA] makes a key and a certificate. Without a CA, the certificate is one.
certify() {
	local dir=$work/mounted signed=()
	[[ -z ${2:-} ]] || signed=(-CA "$dir/$2.crt" -CAkey "$dir/$2.key" -addext subjectAltName=DNS:localhost
		-addext "extendedKeyUsage=serverAuth,clientAuth")
	mkdir -p "$dir" && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=$1" "${signed[@]}" \
		-keyout "$dir/$1.key" -out "$dir/$1.crt" && chmod -R a+rX "$dir"
}

tls_cli() { cli "$1" --tls --cacert "$work/mounted/ca.crt" "${@:2}"; }

tls_is_turned_on() {
	certify peer-ca && certify peer peer-ca && certify ca && certify node ca &&
		tell guides/enable-tls "With Docker Compose" 1 && nodes_answer &&
		tell guides/enable-tls "With Docker Compose" 2 && wait_until expect "value 300" tls_cli 2 GET container:300 &&
		! answers 2 && wait_until status_shows "led by node" && all_healthy || return 1
	tls_cli 2 SENTINEL GET-MASTER-ADDR-BY-NAME mymaster | grep -xE "${client_port[1]}|${client_port[2]}|${client_port[3]}"
}

presents_certificate() { openssl s_client -connect "127.0.0.1:${client_port[1]}" | openssl x509 | cmp - "$work/mounted/node.crt"; }
certificate_is_renewed() { certify node ca && wait_until presents_certificate; }

kept_volumes_return() {
	COMPOSE_PROFILES=1x5 up && rollout_succeeds && wait_until expect "value 300" tls_cli 4 GET container:300
}

check_tasks() {
	check "task: the profiles join and shards add a node and a shard" profiles_add_nodes
	check "task: without a size, nothing is removed" nothing_is_removed
	check "task: two shards of five replicas" cluster_grows
	check "task: back to one shard of three" cluster_shrinks
	check "task: a new password, secret and setting from .env, one node at a time" credentials_change
	check "task: TLS is turned on" tls_is_turned_on
	check "task: a new certificate" certificate_is_renewed
	check "task: five replicas again, by TLS and on kept volumes" kept_volumes_return
}
