# shellcheck shell=bash disable=SC2154 # test/suites/deploy/container/run sets the variables
# Tells the stories of docs/guides/recover-with-compose.md.

# tell PAGE HEADING N [PLACEHOLDER VALUE] executes block N under a heading as it is printed, but with the names, ports and
# directories of this test. It fails at the first command that fails, and bounds the loops that wait.
tell() {
	local block
	block=$(awk -v heading="$2" -v wanted="$3" '
		/^#/ { inside = $0 ~ "^#+ " heading "$" }
		inside && /^    / { if (last == "") blocks++; if (blocks == wanted) print $0 (/ do$/ ? "" : " || return 1") }
		{ last = $0 }' "$root/docs/$1.md" | grep .) || return 1
	block=${block//docker compose/compose}
	block=${block//redoubt_/${project}_}
	block=${block//redoubt:/$project:}
	block=${block//redis-cli/patient_cli 1}
	block=${block//\/srv\/redoubt/$work/mounted}
	block=${block//nightly.backup/$work/nightly.backup}
	block=${block//until /wait_until eval \"}
	block=${block//; do sleep 1; done/\"}
	[[ -z ${4:-} ]] || block=${block//$4/$5}
	eval "$block"
}

tell_recovery() { tell guides/recover-with-compose "$@"; }

# cluster_is_back waits for three voters that have all keys and archive them.
cluster_is_back() {
	nodes_answer && wait_until has_voters 1 3 && read_keys 2 300 && wait_until status_shows "no write is waiting; last base backup"
}

lost_volume_heals() { tell_recovery "Replace one volume" 1 && cluster_is_back; }

tell_flush() { tell_recovery "Undo a flush" "$@"; }
find_flush() { tell_flush 2 | awk 'tolower($4) ~ /^flushall/ { print $1, $2 }' | grep . >"$work/flush"; }

keys_are_copied_back() {
	expect OK cli 1 FT.CREATE carts PREFIX 1 cart: SCHEMA item TAG && expect 1 cli 1 HSET cart:3 item plums &&
		tell_flush 1 && expect OK cli 1 SET later yes && wait_until find_flush || return 1
	read -r flush_index flush_time <"$work/flush"
	before_flush=$(date --utc --date "$flush_time - 0.001 seconds" +%FT%T.%3NZ)
	tell_flush 3 INDEX "$flush_index" && expect $'apples\n\nyes' cli 2 MGET cart:1 visits later &&
		wait_until expect $'1\ncart:3' cli 2 FT.SEARCH carts '@item:{plums}' NOCONTENT
}

# Tokyo is nine hours ahead of UTC all year.
zone_is_known() {
	TZ=Asia/Tokyo compose run --rm -T copy restore --from /archive --data-dir /tmp/restored \
		--at "$(date --utc --date "$before_flush + 9 hours" '+%F %T.%3N')" >"$work/restored" 2>&1
	local status=$?
	cat "$work/restored"
	((status == 0)) && grep -E 'JST|\+09' "$work/restored"
}

cluster_is_taken_back() { tell_flush 4 TIME "$before_flush" && cluster_is_back && expect $'\n7' cli 3 MGET later visits; }

# The node that has restored the archive loses its volume, while the variables of the restore are still set.
restore_is_spent() {
	expect OK cli 2 SET later yes && compose rm --stop --force node1 && docker volume rm "${project}_node1" && up &&
		cluster_is_back && expect yes cli 1 GET later
}

find_cluster_id() { { tell_recovery "Recover from one surviving volume" 2 2>&1 || true; } | grep -oP 'not-copied=\K\w+' >"$work/id"; }

survivor_is_recovered() {
	tell_recovery "Recover from one surviving volume" 1 && wait_until find_cluster_id && ! accepts_write 1 &&
		tell_recovery "Recover from one surviving volume" 3 CLUSTER-ID "$(<"$work/id")" && cluster_is_back && expect yes cli 1 GET later
}

waits_for_setting() { docker logs "$(container_of "$1")" 2>&1 | grep -e --restore-to; }

lost_volumes_are_restored() {
	local id
	tell_recovery "Restore the archive" 1 || return 1
	for id in 1 2 3; do
		wait_until waits_for_setting "$id" && ! accepts_write "$id" || return 1
	done
	tell_recovery "Restore the archive" 2 && cluster_is_back && expect yes cli 1 GET later
}

backup_is_restored() {
	tell_recovery "Restore a backup" 1 && remove_project && tell_recovery "Restore a backup" 2 && cluster_is_back
}

released_commit=6127fa7
released_version=5

# build_release makes the image of the last release, from the history of git unless $REDOUBT_OLD_BIN names its program.
build_release() {
	if [[ ! -e $old_program ]]; then
		mkdir "$work/release" && git -C "$root" archive "$released_commit" | tar -x -C "$work/release" &&
			CGO_ENABLED=0 go -C "$work/release" build -trimpath ./cmd/redoubt || return 1
	fi
	image_from_program "$old_program" "$project:old"
}

# has_versions CLUSTER BUILD checks the version of the cluster, and the highest that node 1 supports.
has_versions() { [[ $(cli 1 RAFT STATUS | paste -s -d ' ') == *" version $1 "*"version_max $2 "* ]]; }

upgrade_has_way_back() {
	local old=$released_version new=$((released_version + 1))
	build_release && remove_project && REDOUBT_IMAGE=$project:old up && nodes_answer && wait_until has_versions "$old" "$old" &&
		write_keys 1 1 100 || return 1
	tell_recovery "Roll back an upgrade" 1 && nodes_answer && write_keys 2 101 200 && has_versions "$old" "$new" &&
		tell_recovery "Roll back an upgrade" 2 && nodes_answer && write_keys 3 201 300 && has_versions "$old" "$old" &&
		tell_recovery "Roll back an upgrade" 3 && cluster_is_back && wait_until has_versions "$new" "$new"
}

check_stories() {
	check "story: one volume is gone" lost_volume_heals
	check "story: after a flush, keys and search indexes are copied back" keys_are_copied_back
	check "image: a moment is read in the zone of TZ" zone_is_known
	check "story: after a flush, the cluster is taken back" cluster_is_taken_back
	check "story: the variables of the restore do no harm later" restore_is_spent
	check "story: two volumes are gone" survivor_is_recovered
	check "story: all volumes are gone" lost_volumes_are_restored
	check "story: only a backup is left" backup_is_restored
	check "story: the new image was bad" upgrade_has_way_back
}
