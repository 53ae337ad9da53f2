# shellcheck shell=bash
# Makes a replacement for the official Go image on machines without access to an image registry. It contains the
# machine's Go toolchain, a shell, the modules for the build, and what is compiled already.

base_image_made=
build_options=(--shm-size 2g) # for the modules, also in a replacement that an earlier run has left

# ensure_base_image SOURCE NAME makes the image NAME unless it exists.
ensure_base_image() {
	if docker image inspect "$2" >/dev/null 2>&1; then
		say "using the existing image $2"
		return 0
	fi
	say "making a replacement for $2"
	local dir=$work/base
	mkdir -p "$dir"/{bin,tmp,go,usr/local,etc/ssl/certs}
	cp -L /etc/ssl/certs/ca-certificates.crt "$dir/etc/ssl/certs/"
	chmod 1777 "$dir/tmp"
	add_program "$dir" sh
	add_program "$dir" mkdir
	(cd "$dir" && find . -mindepth 1 -printf '%P\n') >"$work/files"
	# The large parts are not copied: tar reads them through these links.
	ln -s "$(go env GOROOT)" "$dir/usr/local/go"
	ln -s "$(go env GOMODCACHE)/cache/download" "$dir/modules"
	ln -s "$(go env GOCACHE)" "$dir/compiled"
	{
		list_toolchain "$1" | sed 's|^|usr/local/go/|'
		list_modules "$1" | sed 's|^|modules/|'
		list_compiled "$1" | sed 's|^|compiled/|'
	} >>"$work/files"
	# Modules are unpacked in memory, where their thousands of files become no part of a layer. Go need not index them
	# for a single build. It would touch compiled files that look old, and Docker would copy them.
	tar -C "$dir" -c --no-recursion --mtime=now --files-from "$work/files" -f "$dir.tar" || return 1
	docker import \
		--change 'ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOTOOLCHAIN=local GOPROXY=file:///modules GOSUMDB=off' \
		--change 'ENV GOCACHE=/compiled GOMODCACHE=/dev/shm/modules GOTMPDIR=/dev/shm GODEBUG=goindex=0' \
		"$dir.tar" "$2" >/dev/null
	rm -rf "$dir" "$dir.tar"
	base_image_made=$2
	build_options+=(--network none)
}

# list_toolchain SOURCE prints those files of the Go toolchain that a build of the program needs. Some storage drivers of
# Docker copy or compare the whole image for each step of a build.
list_toolchain() {
	local goroot packages
	goroot=$(go env GOROOT)
	mapfile -t packages < <(CGO_ENABLED=0 go -C "$1" list -deps -f '{{if .Standard}}src/{{.ImportPath}}{{end}}' ./cmd/redoubt)
	printf '%s\n' VERSION go.env bin/go src/go.mod src/vendor/modules.txt \
		"pkg/tool/$(go env GOOS)_$(go env GOARCH)"/{asm,compile,link}
	(cd "$goroot" && find lib pkg/include src/runtime/cgo/*.h -type f && find "${packages[@]}" -maxdepth 1 -type f ! -name '*_test.go')
}

# add_program DIR NAME copies a program and its shared libraries.
add_program() {
	local program library
	program=$(readlink -f "$(command -v "$2")")
	cp "$program" "$1/bin/$2"
	ldd "$program" | { grep -o '/[^ ]*' || true; } | while read -r library; do
		mkdir -p "$1$(dirname "$library")"
		cp -L "$library" "$1$library"
	done
}

# list_modules SOURCE prints the files of the modules of go.mod in the layout of a module proxy. It downloads the modules
# that are not in the machine's module cache.
list_modules() {
	local cache file
	cache=$(go env GOMODCACHE)/cache/download
	go -C "$1" mod download
	# A proxy writes a capital letter of a path as "!" and the small letter.
	sed -E 's|[A-Z]|!\l&|g; s|^(\S+) (\S+)/go.mod .*|\1/@v/\2.mod\n\1/@v/\2.info|; s|^(\S+) (\S+) .*|\1/@v/\2.zip|' "$1/go.sum" |
		while read -r file; do [[ ! -e $cache/$file ]] || printf '%s\n' "$file"; done
}

# list_compiled SOURCE prints the program's packages in the machine's build cache. It has a file for each package (-d)
# and one that says from which sources and settings that was made (-a).
list_compiled() {
	CGO_ENABLED=0 go -C "$1" list -trimpath -export -deps -f '{{.Export}}' ./cmd/redoubt | grep -o '[^/]*/[^/]*$' |
		tee "$work/packages"
	sed 's|.*/\(.*\)-d$|\1|' "$work/packages" >"$work/ids"
	(cd "$(go env GOCACHE)" && grep -rlFf "$work/ids" --include='*-a' -- ??)
}

# remove_base_image removes the replacement and all images built on it, including those of failed builds. It finds them
# by their first layer, which is the replacement's only one.
remove_base_image() {
	[[ -n $base_image_made ]] || return 0
	local layer image
	layer=$(docker image inspect --format '{{index .RootFS.Layers 0}}' "$base_image_made") || return 0
	docker image rm "$base_image_made" >/dev/null 2>&1 || true
	for image in $(docker image ls --all --quiet --no-trunc); do
		if [[ $(docker image inspect --format '{{join .RootFS.Layers " "}}' "$image" 2>/dev/null) == "$layer"* ]]; then
			docker image rm --force "$image" >/dev/null 2>&1 || true
		fi
	done
}

# image_from_program PROGRAM NAME builds the last stage of the Dockerfile around a program that is compiled already.
image_from_program() {
	local dir
	dir=$(mktemp -d "$work/image.XXXXXX") && mkdir -p "$dir"/{out/data,out/tmp,etc/ssl/certs} &&
		cp "$1" "$dir/out/redoubt" && cp -L /etc/ssl/certs/ca-certificates.crt "$dir/etc/ssl/certs/" &&
		cp "$root"/{LICENSE,NOTICE,THIRD-PARTY.txt} "$dir" &&
		sed -n 's/--from=build //; /^FROM scratch/,$p' "$root/Dockerfile" >"$dir/Dockerfile" &&
		docker build --quiet --force-rm --tag "$2" "$dir"
}
