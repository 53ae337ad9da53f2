# shellcheck shell=bash disable=SC2154 # test/suites/deploy/container/run sets the variables
# Tells the manual's Compose stories about lost data, copies and upgrades.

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
	block=${block// nightly.backup/ $work/mounted/nightly.backup}
	block=${block//=staging/=$project-staging}
	block=${block//until /wait_until eval \"}
	block=${block//; do sleep 1; done/\"}
	[[ -z ${4:-} ]] || block=${block//$4/$5}
	eval "$block"
}

tell_recovery() { tell guides/recover-a-cluster "With Docker Compose" "$@"; }
tell_copy() { tell guides/make-a-copy "With Docker Compose" "$@"; }
tell_upgrade() { tell guides/upgrade "With Docker Compose" "$@"; }

# find_token ROW COMMAND... runs a plan that must see all copies, and saves the token of the first row that matches.
find_token() {
	"${@:2}" >"$work/plan" 2>&1
	cat "$work/plan"
	! grep -q "Not seen" "$work/plan" && sed -n "/$1/,\$p" "$work/plan" | grep -oP -m 1 -e '--recovery \Kr1-\w+' >"$work/token"
}

# recover ROW COMMAND... carries out a row of the plan that the command prints.
recover() { wait_until find_token "$@" && tell_recovery 2 TOKEN "$(<"$work/token")"; }

remove_volumes() { compose rm --stop --force "$@" && docker volume rm "${@/#/${project}_}"; }

# cluster_is_back waits for three voters that have all keys and archive them.
cluster_is_back() {
	nodes_answer && wait_until has_voters 1 3 && read_keys 2 300 && wait_until status_shows "no write is waiting; last base snapshot"
}

lost_volume_heals() { tell guides/replace-a-node "With Docker Compose" 1 && cluster_is_back; }

find_flush() { tell_copy 1 | awk 'tolower($4) ~ /^flushall/ { print $1, $2 }' | grep . >"$work/flush"; }

keys_are_copied_back() {
	expect OK cli 1 FT.CREATE carts PREFIX 1 cart: SCHEMA item TAG && expect 1 cli 1 HSET cart:3 item plums &&
		expect OK cli 1 MSET cart:1 apples visits 7 && sleep 1 && expect OK cli 1 FLUSHALL &&
		expect OK cli 1 SET later yes && wait_until find_flush || return 1
	read -r flush_index flush_time <"$work/flush"
	before_flush=$(date --utc --date "$flush_time - 0.001 seconds" +%FT%T.%3NZ)
	tell_copy 2 INDEX "$flush_index" && expect $'apples\n7\nyes' cli 2 MGET cart:1 visits later &&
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

is_before_flush() { cluster_is_back && expect $'\n7' cli 3 MGET later visits && expect OK cli 2 SET later yes; }

cluster_is_rewound() { recover "Keep timeline" tell_recovery 1 --plan "--plan --at $before_flush" && is_before_flush; }

# The node that has built the cluster loses its volume, while the variable is still set.
token_is_spent() { remove_volumes node1 && up && cluster_is_back && expect yes cli 1 GET later; }

survivor_is_recovered() {
	remove_volumes node1 node2 && up && ! accepts_write 1 && recover "Keep node3" tell_recovery 1 && cluster_is_back &&
		expect yes cli 1 GET later
}

waits_for_plan() { docker logs "$(container_of "$1")" 2>&1 | grep "redoubt recover --plan"; }

lost_volumes_are_restored() {
	local id
	remove_volumes node1 node2 node3 && up || return 1
	for id in 1 2 3; do
		wait_until waits_for_plan "$id" && ! accepts_write "$id" || return 1
	done
	recover "Keep timeline" tell_recovery 1 && cluster_is_back && expect yes cli 1 GET later
}

# The node must refuse the variable, which it can do only if Compose passes it on.
time_is_refused() {
	! REDOUBT_OVERWRITE_TO=$before_flush compose run --rm -T node1 check-config >"$work/refusal" 2>&1 &&
		grep -e "recover --plan" "$work/refusal"
}

backup_is_copied() {
	unset REDOUBT_RECOVERY
	mkdir -p "$work/mounted" && tell_copy 3 && compose up --detach copy &&
		wait_until expect yes compose exec -T copy redoubt call GET later
}

is_at_newest_version() { has_versions "$((released_version + 1))" "$((released_version + 1))"; }

# Without an archive, the empty nodes bootstrap. A plan from before their first epoch would not give up its writes.
backup_is_restored() {
	chmod -R a+rX "$work" && remove_project && up && wait_until is_at_newest_version &&
		recover "including any made until" tell_recovery 3 && cluster_is_back
}

# snapshot_volumes fills the volumes of the staging project.
snapshot_volumes() {
	local id target
	compose stop && COMPOSE_PROJECT_NAME=$project-staging compose up --no-start || return 1
	for id in 1 2 3; do
		target=$(project=$project-staging container_of "$id") &&
			docker cp "$(container_of "$id"):/data" - | docker cp - "$target:/" || return 1
	done
	up
}

# The subshell keeps the variables of the copy away from the original.
staging_is_flushed() (
	recover "Keep a separate cluster" tell_copy 4 &&
		wait_until expect "value 300" compose exec -T node2 redoubt call GET container:300 &&
		compose exec -T node1 redoubt call FLUSHALL && remove_project
)

snapshots_are_copied() { snapshot_volumes && staging_is_flushed && cluster_is_back; }

released_commit=0f19b08
released_version=6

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
	unset REDOUBT_RECOVERY
	build_release && remove_project && REDOUBT_IMAGE=$project:old up && nodes_answer && wait_until has_versions "$old" "$old" &&
		write_keys 1 1 100 || return 1
	tell_upgrade 1 && nodes_answer && write_keys 2 101 200 && has_versions "$old" "$new" &&
		tell_upgrade 2 && nodes_answer && write_keys 3 201 300 && has_versions "$old" "$old" &&
		tell_upgrade 3 && cluster_is_back && wait_until has_versions "$new" "$new"
}

check_stories() {
	check "story: one volume is gone" lost_volume_heals
	check "story: after a flush, keys and search indexes are copied back" keys_are_copied_back
	check "image: a moment is read in the zone of TZ" zone_is_known
	check "story: after a flush, the cluster is rewound" cluster_is_rewound
	check "story: the token does no harm later" token_is_spent
	check "story: two volumes are gone" survivor_is_recovered
	check "story: all volumes are gone" lost_volumes_are_restored
	check "story: REDOUBT_OVERWRITE_TO is refused" time_is_refused
	check "story: a backup is restored into a copy" backup_is_copied
	check "story: only a backup is left" backup_is_restored
	check "story: snapshots of the volumes become a separate cluster" snapshots_are_copied
	check "story: the new image was bad" upgrade_has_way_back
}
