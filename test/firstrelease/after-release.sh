#!/usr/bin/env bash
# Records HEAD as a release and opens the next one: after-release.sh NEXT, where NEXT is the number of the next release.
# With --no-fixtures after NEXT it only edits the sources and the manual. See docs/internals/releasing.md. Needs GNU sed.
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() {
	echo "after-release.sh: $*" >&2
	exit 1
}

# edit FILE SCRIPT runs sed on a file, which has to change.
edit() {
	local before
	before=$(<"$1")
	sed -E -i "$2" "$1"
	[[ $(<"$1") != "$before" ]] || fail "nothing in $1 matches $2"
}

next=${1:-}
[[ $next =~ ^[0-9]+\.[0-9]+\.[0-9]+$ && ${2:-} =~ ^(--no-fixtures)?$ ]] || fail "usage: after-release.sh 1.2.0 [--no-fixtures]"
git diff --quiet HEAD || fail "there are uncommitted changes"
number=$(sed -En 's/^const sinceNextRelease = "(.*)"/\1/p' internal/command/spec.go)
printf '%s\n' "$number" "$next" | sort -CVu || fail "HEAD is release $number, so the next one needs a higher number"
version=$(($(sed -En 's/^\tReleased = //p' internal/cluster/gate/gate.go) + 1))
commit=$(git rev-parse HEAD)
name=${commit:0:7}
previous=$(sed -En 's/^\t\{"(\w+)",.*/\1/p' test/firstrelease/release.go | tail -n 1)

gates=$(sed -En 's/^\t(\w+) += Next$/\1/p' internal/cluster/gate/gate.go | sort | xargs -n 6 | sed -z 's/\n$//; s/\n/\\n\\t\\t/g')
edit internal/cluster/gate/gate.go "s/^(\tReleased = ).*/\1$version/; s/= Next$/= $version/"
edit internal/cluster/gate/gate_test.go "/^var released/,/^}/ s/^}/\t$version: \`$gates\`,\n}/"

for file in $(git grep -l sinceNextRelease -- '*.go' ':!internal/command/spec.go' ':!*/doc.go'); do
	edit "$file" "s/sinceNextRelease/\"$number\"/g"
	gofmt -w "$file"
done
edit internal/command/spec.go "s/^(const sinceNextRelease = ).*/\1\"$next\"/"

edit CHANGELOG.md "s/^## Unreleased$/&\n\nCluster version $((version + 1)).\n\n## Release $number/"
edit docs/internals/releasing.md "s/^\| $number \| not released .*/| $number | $name | $version |\n| $next | not released | $((version + 1)) |/"
for page in rehearse-recovery upgrade; do
	edit "docs/guides/$page.md" "s/release [0-9.]+, which has cluster version [0-9]+/release $number, which has cluster version $version/"
done
for page in guides/rehearse-recovery guides/upgrade guides/change-a-helm-release; do
	edit "docs/$page.md" "s/(REDOUBT_MAX_CLUSTER_VERSION=|NEW,maxClusterVersion=)[0-9]+/\1$version/"
done
edit docs/getting-started/tutorial.md "s/(, version |│ dev +│ )$version\b/\1$((version + 1))/"
edit test/suites/deploy/container/stories.sh "s/^(released_commit=).*/\1$name/; s/^(released_version=).*/\1$version/"

edit test/firstrelease/release.go "/^var All/,/^}/ s/^}/\t{\"$name\", $version, \"$commit\"},\n}/"
mkdir "test/firstrelease/testdata/$name"
cat >"test/firstrelease/testdata/$name/inherit.sh" <<EOF
#!/usr/bin/env bash
# Adds the recorders of the previous release to the sources in the current directory: see make.sh.
set -euo pipefail
earlier=\$(dirname "\$0")/../$previous
"\$earlier/inherit.sh"
[[ ! -e \$earlier/make ]] || cp -r "\$earlier/make/." .
EOF
chmod +x "test/firstrelease/testdata/$name/inherit.sh"
echo "Release $number is $name. To record what is new in it, add recorders to test/firstrelease/testdata/$name/make,"
echo "and run test/firstrelease/make.sh $name before you commit."
[[ ${2:-} == --no-fixtures ]] || test/firstrelease/make.sh "$name"
