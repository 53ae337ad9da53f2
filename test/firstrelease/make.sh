#!/usr/bin/env bash
# Makes the fixtures of a release, by that release itself: make.sh 0f19b08. Its sources come from the history of git; the
# tests below testdata/RELEASE/make are added to them and write the files. A second argument selects some of these tests.
# If the release has an inherit.sh, that script first adds the recorders of earlier releases. They go back to
# 3a486da: the fixtures of the two releases before it cannot be made again.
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
cd "$sources"
mkdir -p test/e2e/recovery
[[ ! -e $FIXTURES/inherit.sh ]] || "$FIXTURES/inherit.sh"
[[ ! -e $FIXTURES/make ]] || cp -r "$FIXTURES/make/." .
# Inherited recorders land where their own release kept the suites, so move them if this one has test/suites.
if [[ -d test/suites ]]; then
	mv test/compat/make_* test/suites/compat
	mv test/e2e/recovery/make_* test/suites/recovery
fi
# Package raftnode creates frames.txt, and others append to it, so it comes first and they run one by one.
mapfile -t packages < <(find . -name 'make_*_test.go' -not -path '*/testdata/*' -exec dirname {} \; | sort -u)
go test -v -tags e2e -p 1 -count=1 -run "${2:-^TestMake}" ./raftnode "${packages[@]}"
ls -l "$FIXTURES"
