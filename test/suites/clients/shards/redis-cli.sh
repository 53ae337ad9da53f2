# shellcheck shell=bash
# Raises counters with redis-cli -c until SIGTERM, and fails at the first error or wrong value. Arguments: port, journal.
set -euo pipefail
stopping=0
trap 'stopping=1' TERM
for ((n = 1; !stopping; n++)); do
	replies=$(printf 'INCR redis-cli:%d\n' {0..7} | timeout 60 redis-cli -c -p "$1" | grep -v '^-> Redirected')
	[[ ${replies//$'\n'/ } == "$n $n $n $n $n $n $n $n" ]] || { echo "round $n: $replies" && exit 1; }
	echo "$n" >>"$2"
	sleep 0.05
done
