# shellcheck shell=bash
# Checks redis-cli and redis-py by TLS, against a separate node without a plaintext port.

# tls_sign NAME creates a certificate for 127.0.0.1, signed by the test's CA.
tls_sign() {
	local name=$work/tls/$1
	openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$name.key" -out "$name.csr" -subj "/CN=$1" &&
		openssl x509 -req -in "$name.csr" -CA "$work/tls/ca.crt" -CAkey "$work/tls/ca.key" -CAcreateserial -days 2 \
			-extfile <(printf 'subjectAltName=IP:127.0.0.1') -out "$name.crt"
}

tls_start() {
	mkdir -p "$work/tls"
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$work/tls/ca.key" \
		-out "$work/tls/ca.crt" -subj "/CN=ca" -days 2 && tls_sign server && tls_sign client || return 1
	free_port && tls_port=$free_port_result
	free_port
	"$redoubt" --listen '' --tls-listen "127.0.0.1:$tls_port" --raft-listen "127.0.0.1:$free_port_result" \
		--data-dir "$work/tls/data" --tls-cert-file "$work/tls/server.crt" --tls-key-file "$work/tls/server.key" \
		--tls-ca-cert-file "$work/tls/ca.crt" >>"$work/tls/log" 2>&1 </dev/null &
	node_pid[99]=$!
	wait_until expect PONG tls_cli PING
}

tls_cli() {
	timeout 20 redis-cli -p "$tls_port" --tls --cacert "$work/tls/ca.crt" --cert "$work/tls/client.crt" \
		--key "$work/tls/client.key" "$@"
}

tls_large_values() {
	head -c 3000000 /dev/urandom | base64 -w0 >"$work/tls/large"
	[[ $(tls_cli -x SET large <"$work/tls/large") == OK ]] || return 1
	tls_cli GET large | head -c -1 | cmp - "$work/tls/large"
}

tls_needs_a_certificate() { ! redis-cli -p "$tls_port" --tls --cacert "$work/tls/ca.crt" PING | grep PONG; }

tls_redis_py() {
	/usr/bin/python3 - "$tls_port" "$work/tls" <<-'END'
		import redis, sys, threading
		port, d = int(sys.argv[1]), sys.argv[2]
		new = lambda: redis.Redis(port=port, ssl=True, ssl_ca_certs=d + "/ca.crt", ssl_certfile=d + "/client.crt", ssl_keyfile=d + "/client.key")
		a, b = new(), new()
		p = a.pipeline(transaction=True)
		for _ in range(2000): p.incr("n")
		assert p.execute()[-1] == 2000
		s = a.pubsub(); s.subscribe("news"); s.get_message(timeout=120)
		b.publish("news", "hello")
		assert s.get_message(timeout=120)["data"] == b"hello"
		threading.Timer(0.2, lambda: b.rpush("queue", "v")).start()
		assert a.blpop("queue", 120) == (b"queue", b"v")
	END
}

tls_checks() {
	check "TLS: a node without a plain port" tls_start
	check "TLS: redis-cli, large values" tls_large_values
	check "TLS: a certificate is asked for" tls_needs_a_certificate
	check "TLS: redis-py, pipelines, messages, blocking" tls_redis_py
	check "TLS: health" "$redoubt" health --addr "127.0.0.1:$tls_port" --tls --cacert "$work/tls/ca.crt" \
		--cert "$work/tls/client.crt" --key "$work/tls/client.key"
	stop_node 99 TERM
}
