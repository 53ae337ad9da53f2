#!/usr/bin/env bash
# Makes a release of the last commit twice, in two directories, and compares all bytes. PLATFORMS is the list
# of platforms. With CACHE=shared both builds use the same build cache. This takes seconds instead of minutes,
# but does not compare what the compiler does.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../../.." && pwd)
platforms=${PLATFORMS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64}
commit=$(git -C "$root" rev-parse HEAD) # the second build starts minutes later
work=$(mktemp -d "${TMPDIR:-/tmp}/redoubt-reproduce.XXXXXX")
trap 'chmod -R u+w "$work" && rm -rf "$work"' EXIT

# make_release DIRECTORY CACHE TIMEZONE makes a release in a new clone.
make_release() {
	git clone --quiet --no-local "$root" "$work/$1"
	(
		cd "$work/$1"
		git checkout --quiet "$commit"
		[[ ${CACHE:-} == shared ]] || export GOCACHE=$work/cache-$2
		TZ=$3 go run ./internal/release -version v0-test -platforms "$platforms"
	)
}

make_release here 1 UTC
sleep 1 # a time in the output would differ
make_release "there/and a longer name" 2 Asia/Tokyo
diff -r "$work/here/dist" "$work/there/and a longer name/dist"
cat "$work/here/dist/SHA256SUMS"
echo "both releases are the same, byte for byte"
