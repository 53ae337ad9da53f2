# shellcheck shell=bash
# Checks the HTTP interface of three nodes with curl, in the order of docs/reference/http.md.

# web ID PATH ARGS... requests a path of a node with curl and prints the body.
web() {
	local url=http://127.0.0.1:${http_port[$1]}$2
	shift 2
	timeout 30 curl --silent --show-error --path-as-is "$@" "$url"
}

# status ID PATH ARGS... prints only the status code.
status() { web "$@" --output /dev/null --write-out '%{http_code}'; }

# header NAME ID PATH ARGS... prints the value of a response header, or nothing if there is none.
header() {
	local name=$1
	shift
	web "$@" --output /dev/null --dump-header - | tr -d '\r' | sed -n "s/^$name: //Ip"
}

# error ID PATH ARGS... prints the status code and the redoubt-error header.
error() { web "$@" --output /dev/null --write-out '%{http_code} %header{redoubt-error}'; }

http_verbs() {
	local id other
	for id in 1 2 3; do
		other=$((id % 3 + 1))
		expect 201 status "$id" /db/http:key -X PUT -d one &&
			expect one web "$other" /db/http:key &&
			expect 204 status "$other" /db/http:key -d two &&
			expect two web "$id" /db/http:key &&
			expect two cli "$other" GET http:key &&
			expect 200 status "$other" /db/http:key -I &&
			expect 3 header content-length "$other" /db/http:key -I &&
			expect application/octet-stream header content-type "$id" /db/http:key &&
			expect 204 status "$id" /db/http:key -X DELETE &&
			expect "404 NOTFOUND" error "$other" /db/http:key &&
			expect "404 NOTFOUND" error "$other" /db/http:key -X DELETE || return 1
	done
}

http_bytes() {
	local file=$work/http.bytes
	head -c 3000000 /dev/urandom >"$file"
	expect 201 status 1 /db/http:bytes -T "$file" && web 2 /db/http:bytes | cmp - "$file" &&
		expect 204 status 3 /db/http:bytes -T - <"$file" && web 2 /db/http:bytes | cmp - "$file" && # chunked
		expect 206 status 1 /db/http:bytes -r 5-9 &&
		web 1 /db/http:bytes -r 5-9 | cmp - <(tail -c +6 "$file" | head -c 5) &&
		expect 201 status 1 /db/http:empty -X PUT -d '' && expect '' web 2 /db/http:empty
}

# listed NODE PREFIX COUNT DB prints all keys of a list, page by page. It sets $parts to the number of pages.
listed() {
	local cursor=0
	parts=0
	while [[ -n $cursor ]]; do
		web "$1" "/db/?prefix=$2&count=$3&db=$4&cursor=$cursor" --dump-header "$work/http.head" || return
		cursor=$(tr -d '\r' <"$work/http.head" | sed -n 's/^redoubt-cursor: //Ip')
		parts=$((parts + 1))
	done
}

http_keys() {
	expect 201 status 1 /db/http:a/../b//c%00%FF%2f%3f%25+x -X PUT -d v &&
		expect v cli 2 EVAL 'return redis.call("GET", "http:a/../b//c\0\255/?%+x")' 0 &&
		expect v web 3 '/db/http%3aa/../b//c%00%ff/%3F%25+x' &&
		expect http:a%2F..%2Fb%2F%2Fc%00%FF%2F%3F%25+x listed 2 http:a/ 10000 0 &&
		expect 201 status 1 '/db/http:k?db=3' -X PUT -d three && expect three cli 2 -n 3 GET http:k &&
		expect "404 NOTFOUND" error 1 /db/http:k
}

http_lists_all() {
	local i
	for i in $(seq 50); do say "SET http:list:$i x"; done | cli 1 -n 5 >/dev/null
	listed 2 http:list: 10 5 >"$work/http.list"
	expect 50 eval "sort -u '$work/http.list' | wc -l" && ((parts > 1))
}

http_times() {
	local left
	expect 201 status 1 '/db/http:ttl?ttl=100' -X PUT -d v || return 1
	left=$(header redoubt-ttl-ms 2 /db/http:ttl)
	((left > 90000 && left <= 100000)) &&
		expect 204 status 1 '/db/http:ttl?ttl=keep' -X PUT -d v && left=$(cli 2 PTTL http:ttl) && ((left > 80000)) &&
		expect 204 status 1 /db/http:ttl -X PUT -d v && expect '' header redoubt-ttl-ms 2 /db/http:ttl &&
		expect 204 status 1 '/db/http:ttl?ttl=1ms' -X PUT -d v && wait_until eval '[[ $(status 3 /db/http:ttl) == 404 ]]'
}

http_conditions() {
	local tag
	expect "412 PRECONDITION" error 1 /db/http:if -X PUT -d a -H 'If-Match: *' &&
		expect 201 status 1 /db/http:if -X PUT -d a -H 'If-None-Match: *' &&
		expect "412 PRECONDITION" error 2 /db/http:if -X PUT -d b -H 'If-None-Match: *' || return 1
	tag=$(header etag 2 /db/http:if)
	expect "\"$(cli 1 VERSION http:if)\"" say "$tag" &&
		expect 304 status 3 /db/http:if -H "If-None-Match: $tag" &&
		expect 204 status 3 /db/http:if -X PUT -d c -H "If-Match: $tag" &&
		expect "412 PRECONDITION" error 1 /db/http:if -X PUT -d d -H "If-Match: $tag" &&
		expect "412 PRECONDITION" error 1 /db/http:if -X DELETE -H "If-Match: $tag" &&
		expect 412 status 1 /db/http:if -H "If-Match: $tag" &&
		expect 200 status 1 /db/http:if -H "If-None-Match: $tag" &&
		expect c web 2 /db/http:if || return 1
	tag=$(header etag 1 /db/http:if -X PUT -d e)
	expect 204 status 2 /db/http:if -X DELETE -H "If-Match: $tag" && expect 404 status 3 /db/http:if
}

# http_add NAME N increments a number N times by compare-and-set, each time through a random node. Concurrent callers
# need different names.
http_add() {
	local i node tag now head=$work/http.add.$1
	for ((i = 0; i < $2; i++)); do
		while :; do
			node=$((RANDOM % 3 + 1))
			now=$(web "$node" /db/http:sum --dump-header "$head")
			tag=$(tr -d '\r' <"$head" | sed -n 's/^etag: //Ip')
			[[ $(status "$node" /db/http:sum -X PUT -d $((now + 1)) -H "If-Match: $tag") != 204 ]] || break
		done
	done
}

http_races() {
	local i pids=()
	status 1 /db/http:sum -X PUT -d 0
	for i in 1 2 3; do
		http_add "$i" 20 &
		pids+=($!)
	done
	for i in "${pids[@]}"; do wait "$i" || return 1; done
	expect 60 web 2 /db/http:sum
}

# http_too_long ARGS... succeeds if the node refuses a request because of its long header. It may reply 431, or close
# the connection before curl has sent the whole header.
http_too_long() { [[ $(status "$@" 2>/dev/null) =~ ^(431|000)$ ]]; }

http_refusals() {
	local long
	long=$(head -c 70000 /dev/zero | tr '\0' k)
	cli 1 LPUSH http:list x >/dev/null
	expect "409 WRONGTYPE" error 2 /db/http:list &&
		expect "405 METHOD" error 1 /db/http:k -X PATCH && expect "GET, HEAD, PUT, POST, DELETE" header allow 1 /db/http:k -X OPTIONS &&
		expect "405 METHOD" error 1 /db/ -X PUT -d x && expect "405 METHOD" error 1 /healthz -d x &&
		expect "404 NOTFOUND" error 1 /nothing &&
		expect 400 status 1 '/db/http:%zz' && expect 400 status 1 '/db/http:%2' &&
		http_too_long 1 "/db/$long" && http_too_long 1 /db/k -H "X-Long: $long" &&
		expect 201 status 1 "/db/${long::60000}" -X PUT -d x && expect x web 2 "/db/${long::60000}" &&
		expect "400 ERR" error 1 '/db/k?ttl=1' && expect "400 ERR" error 1 '/db/k?ttl=0' -X PUT -d x &&
		expect "400 ERR" error 1 '/db/k?ttl=soon' -X PUT -d x && expect "400 ERR" error 1 '/db/k?db=16' &&
		expect "400 ERR" error 1 '/db/k?db=%zz' && expect "400 ERR" error 1 '/db/k?db=1&db=2' &&
		expect "400 ERR" error 1 '/db/?count=0' && expect "400 ERR" error 1 '/db/?cursor=x' &&
		expect "400 ERR" error 1 /db/k -X PUT -d x -H 'If-Match: 7' &&
		expect "415 ERR" error 1 /db/k -X PUT -d x -H 'Content-Encoding: gzip' &&
		expect "404 NOTFOUND" error 1 /db/k
}

# Bodies above proto-max-bulk-len are refused: before the client sends them if it announces the length, otherwise
# during the transfer.
http_too_large() {
	local asks=(-H 'Expect: 100-continue' --expect100-timeout 20) # by default curl sends the body after a second
	truncate -s 65m "$work/http.large"
	expect "413 ERR" error 1 /db/http:large -T "$work/http.large" "${asks[@]}" &&
		expect 0 web 1 /db/http:large -T "$work/http.large" "${asks[@]}" -o /dev/null -w '%{size_upload}' &&
		expect "413 ERR" error 1 /db/http:large -T - <"$work/http.large" &&
		expect "404 NOTFOUND" error 1 /db/http:large
}

# An incomplete body is not stored.
http_cut_short() {
	exec 3<>"/dev/tcp/127.0.0.1/${http_port[1]}"
	printf 'PUT /db/http:cut HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n' >&3
	exec 3>&-
	exec 3<>"/dev/tcp/127.0.0.1/${http_port[1]}"
	printf 'PUT /db/http:cut HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nhello' >&3
	exec 3>&-
	expect 201 status 1 /db/http:after -X PUT -d x && expect "404 NOTFOUND" error 1 /db/http:cut
}

# Pipelined requests get their replies in order.
http_pipelined() {
	exec 3<>"/dev/tcp/127.0.0.1/${http_port[1]}"
	printf 'PUT /db/http:pipe HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nhelloGET /db/http:pipe HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' >&3
	expect "201 200 hello" eval 'tr -d "\r" <&3 | sed -n "s/^HTTP.1.1 \([0-9]*\).*/\1/p; s/^hello/&/p" | xargs'
	local result=$?
	exec 3>&-
	return $result
}

# Web pages of other hosts can't write. They can't read by DNS rebinding either, because the node checks the Host header.
http_browsers() {
	expect "403 DENIED" error 1 /db/k -d x -H 'Origin: http://evil.example' &&
		expect "403 DENIED" error 1 /db/k -d x -H 'Sec-Fetch-Site: cross-site' &&
		expect "403 BADHOST" error 1 /db/k -H 'Host: evil.example' &&
		expect "403 BADHOST" error 1 /db/k -d x -H 'Host: evil.example' -H 'Origin: http://evil.example' &&
		expect "404 NOTFOUND" error 1 /db/k -H 'Host: localhost:1234' &&
		expect '' header access-control-allow-origin 1 /db/k -H 'Origin: http://evil.example'
}

http_probes() {
	local id
	for id in 1 2 3; do
		expect ok web "$id" /healthz && wait_until eval "[[ \$(web $id /readyz) == ok ]]" || return 1
	done
	web 1 '/readyz?verbose' | grep -qF '[+] leader: ok' && expect 200 status 1 /readyz -H 'Host: anything'
}

# Users and their rights apply to HTTP. User root may do everything; user web may read and write keys that begin with
# "http:".
http_users() {
	local auth=(-u root:secret) both
	cli 1 ACL SETUSER root on '>secret' '~*' '&*' +@all >/dev/null
	cli 1 ACL SETUSER web on '>word' '~http:*' +get +set +version +pttl +del >/dev/null
	cli 1 ACL SETUSER default resetpass '>guest' >/dev/null
	http_users_checks
	both=$?
	timeout 20 redis-cli --no-auth-warning --user root --pass secret -p "${client_port[1]}" ACL SETUSER default nopass >/dev/null &&
		cli 1 ACL DELUSER web root >/dev/null
	return $both
}

http_users_checks() {
	wait_until eval '[[ $(status 2 /db/http:u) == 401 && $(status 3 /db/http:u) == 401 ]]' &&
		expect "401 NOAUTH" error 2 /db/http:u &&
		expect 'Basic realm="redoubt", charset="UTF-8"' header www-authenticate 3 /db/http:u &&
		expect "401 WRONGPASS" error 2 /db/http:u -u web:wrong && expect "401 WRONGPASS" error 2 /db/http:u -u nobody:word &&
		expect "401 WRONGPASS" error 2 /db/http:u -H 'Authorization: Digest x' &&
		expect 201 status 2 /db/http:u -u web:word -X PUT -d v && expect v web 3 /db/http:u -u web:word &&
		expect "403 NOPERM" error 2 /db/other -u web:word && expect "403 NOPERM" error 2 /db/other -u web:word -X PUT -d v &&
		expect "403 NOPERM" error 2 /db/ -u web:word &&
		expect v web 1 /db/http:u -H 'Authorization: Bearer guest' && expect "401 WRONGPASS" error 1 /db/http:u -H 'Authorization: Bearer x' &&
		expect v web 1 /db/http:u -u root:secret -H 'Host: any.example' &&
		expect "403 NOPERM" error 1 /debug/pprof/ -u web:word && expect 200 status 1 /debug/pprof/ -u root:secret &&
		expect "401 NOAUTH" error 1 /debug/pprof/goroutine && expect 200 status 1 /healthz
}

# http_writer FILE writes numbers through the nodes in turn and records those acknowledged. It retries a write only if
# the node has refused it.
http_writer() {
	local i=0 node=1 code
	while [[ ! -e $work/http.stop ]]; do
		code=$(status $node "/db/http:seq:$i" -X PUT -d "$i" 2>/dev/null) || true
		case $code in
		20?) say "$i" >>"$1" ;;
		503) node=$((node % 3 + 1)) && continue ;;
		520) ;;    # the outcome is unknown
		*) sleep 0.02 ;; # the node is down
		esac
		i=$((i + 1)) node=$((node % 3 + 1))
	done
}

acknowledged() { (($(wc -l <"$work/http.acknowledged") >= $1)); }

http_leader_killed() {
	local file=$work/http.acknowledged writer i n
	rm -f "$work/http.stop"
	: >"$file"
	http_writer "$file" &
	writer=$!
	wait_until acknowledged 50 && find_leader && stop_node "$leader" KILL &&
		n=$(wc -l <"$file") && wait_until acknowledged $((n + 50)) &&
		start_node "$leader" && wait_until accepts_write "$leader" &&
		n=$(wc -l <"$file") && wait_until acknowledged $((n + 30))
	n=$?
	touch "$work/http.stop"
	wait "$writer"
	((n == 0)) || return 1
	# A node that is still behind relays redis-cli to another one, but refuses requests by HTTP.
	wait_until expect ok web "$leader" /readyz || return 1
	for i in 1 2 3; do
		web "$i" "/db/http:seq:{$(paste -sd , "$file")}" --write-out '\n' | diff "$file" - || return 1
	done
}

# A leader whose followers are paused reports the outcome of a write as unknown. Later it steps down and refuses writes.
http_uncertain() {
	local i
	for i in 1 2 3 4 5; do
		http_cut_off && return
		# After a 503 the test was too slow: the leader stepped down before the write arrived. Try again.
		grep -q '^HTTP/1.1 503' "$work/http.once" || return 1
	done
	return 1
}

http_cut_off() {
	local id result
	find_leader || return 1
	for id in 1 2 3; do [[ $id == "$leader" ]] || kill -s STOP "${node_pid[$id]}"; done
	http_uncertain_checks
	result=$?
	for id in 1 2 3; do [[ $id == "$leader" ]] || kill -s CONT "${node_pid[$id]}"; done
	for id in 1 2 3; do wait_until accepts_write "$id" || return 1; done
	return $result
}

http_uncertain_checks() {
	local out=$work/http.once
	timeout 60 curl --silent --retry 2 -X PUT -d x --verbose --output /dev/null --dump-header "$out" "http://127.0.0.1:${http_port[$leader]}/db/http:unknown" 2>/dev/null
	grep -c '^HTTP' "$out" | grep -qx 1 && grep -q '^HTTP/1.1 424' "$out" && grep -qi '^redoubt-error: UNCERTAIN' "$out" &&
		expect "503 CLUSTERDOWN" error "$leader" /db/http:unknown -X PUT -d y &&
		expect 1 header retry-after "$leader" /db/http:unknown &&
		expect 503 status "$leader" /readyz && expect "no leader" eval "web $leader /readyz | sed 's/;.*//'" &&
		expect 200 status "$leader" /healthz
}

http_checks() {
	check "http: verbs through every node" http_verbs
	check "http: values of any bytes, parts, unknown length" http_bytes
	check "http: keys of any bytes, databases" http_keys
	check "http: lists of keys" http_lists_all
	check "http: times to live" http_times
	check "http: conditions" http_conditions
	check "http: conditional writes that race" http_races
	check "http: odd requests" http_refusals
	check "http: bodies that are too large" http_too_large
	check "http: bodies that end too early" http_cut_short
	check "http: pipelined requests" http_pipelined
	check "http: pages of other hosts" http_browsers
	check "http: probes" http_probes
	check "http: users" http_users
	check "http: a leader is killed" http_leader_killed
	check "http: no majority" http_uncertain
}
