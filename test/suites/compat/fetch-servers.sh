#!/usr/bin/env bash
# Fetches the servers that tests compare with into a directory: fetch-servers.sh bin/servers. Needs Debian's apt-get.
#
# Nothing is installed. The packages of each suite are unpacked with their own C library, and a script for each server, such
# as redis-8.0, runs it with that library. A suite that is there already is not fetched again.
set -euo pipefail
target=$(realpath -m "${1:?usage: fetch-servers.sh DIRECTORY}")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# shellcheck disable=SC2016 # apt-get expands it
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | awk '/\/debian\/?$/ && !found++')

# unpack SUITE PACKAGE... unpacks packages and their dependencies.
unpack() {
	local suite=$1 state=$scratch/$1 package
	shift
	mkdir -p "$state"/{lists/partial,archives/partial,none,root} "$target/suites"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $suite main" >"$state/sources.list"
	local apt=(apt-get -qq -o "Dir::Etc::SourceList=$state/sources.list" -o "Dir::Etc::SourceParts=$state/none"
		-o "Dir::State::Lists=$state/lists" -o Dir::State::Status=/dev/null -o "Dir::Cache=$state" -o Acquire::Retries=3
		-o Acquire::Languages=none)
	chmod 755 "$scratch" # for the user as which apt-get downloads
	"${apt[@]}" update
	"${apt[@]}" install --download-only --no-install-recommends "$@" >/dev/null
	for package in "$state"/archives/*.deb; do dpkg-deb --extract "$package" "$state/root"; done
	mv "$state/root" "$target/suites/$suite"
}

# fetch SUITE KIND... provides the servers of a suite. A kind is redis or valkey.
fetch() {
	local suite=$1 root=$target/suites/$1 kind loader libraries run script
	shift
	[[ -d $root ]] || unpack "$suite" "${@/%/-tools}"
	loader=$(find "$root" -type f -name 'ld-linux*' -print -quit)
	libraries=$(find "$root" -maxdepth 3 -type d -name '*-linux-gnu' | paste -sd :)
	for kind; do
		# The checker and the server are one program, which looks at its own name.
		ln -f "$root/usr/bin/$kind-check-rdb" "$root/usr/bin/$kind-server"
		run=("$loader" --library-path "$libraries" "$root/usr/bin/$kind-server")
		script=$target/$kind-$("${run[@]}" --version | sed -E 's/.* v=([0-9]+\.[0-9]+).*/\1/')
		printf '#!/bin/sh\nexec %s "$@"\n' "${run[*]@Q}" >"$script"
		chmod +x "$script"
		"$script" --version
	done
}

[[ $(redis-server --version 2>/dev/null) == *v=7.0.* ]] || fetch bookworm redis
fetch forky redis valkey
