#!/usr/bin/env bash
# Makes the fixtures of a release, by that release itself: make.sh 870e2c1. Its sources come from the history of git; the
# tests below testdata/RELEASE/make are added to them and write the files. A second argument selects some of these tests.
#
# Times, seeds and ids are new each time, so the files differ from those before.
set -euo pipefail
cd "$(dirname "$0")"

release=${1:?usage: make.sh RELEASE [TESTS]}
FIXTURES=$PWD/testdata/$release
export FIXTURES
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT
git -C ../.. archive "$release" | tar x -C "$sources"
cp -r "$FIXTURES/make/." "$sources"
mapfile -t packages < <(cd "$FIXTURES/make" && find . -name '*.go' -exec dirname {} \; | sort -u)
cd "$sources"
go test -v -p 1 -count=1 -run "${2:-^TestMake}" "${packages[@]}" # one by one, since some append to a file
ls -l "$FIXTURES"
