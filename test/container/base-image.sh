# shellcheck shell=bash
# Makes a replacement for the official Go image on machines without access to an image registry. It contains the
# machine's Go toolchain, a shell, the modules for the build, and what is compiled already.

base_image_made=
build_options=()

# ensure_base_image SOURCE NAME makes the image NAME unless it exists.
ensure_base_image() {
	if docker image inspect "$2" >/dev/null 2>&1; then
		say "using the existing image $2"
		return 0
	fi
	say "making a replacement for $2"
	local dir=$work/base
	mkdir -p "$dir"/{bin,tmp,go,modules,usr/local,etc/ssl/certs}
	cp -L /etc/ssl/certs/ca-certificates.crt "$dir/etc/ssl/certs/"
	chmod 1777 "$dir/tmp"
	add_toolchain "$dir/usr/local/go"
	add_program "$dir" sh
	add_program "$dir" mkdir
	add_modules "$dir" "$1"
	add_compiled "$dir" "$1"
	tar -C "$dir" -c . | docker import \
		--change 'ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOTOOLCHAIN=local GOPROXY=file:///modules GOSUMDB=off GOCACHE=/compiled' \
		- "$2" >/dev/null
	rm -rf "$dir"
	base_image_made=$2
	build_options=(--network none)
}

# add_toolchain DIR copies those parts of the Go toolchain that a build needs. Some storage drivers of Docker copy the
# whole image for each step of a build.
add_toolchain() {
	mkdir "$1"
	tar -C "$(go env GOROOT)" -c --exclude='*_test.go' --exclude=testdata --exclude=src/cmd \
		VERSION go.env bin/go lib src pkg/include "pkg/tool/$(go env GOOS)_$(go env GOARCH)"/{asm,compile,link} | tar -C "$1" -x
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

# add_modules DIR SOURCE copies the modules of go.mod in the layout of a module proxy. It downloads the modules that
# are not in the machine's module cache.
add_modules() {
	local cache file
	cache=$(go env GOMODCACHE)/cache/download
	go -C "$2" mod download
	# A proxy writes a capital letter of a path as "!" and the small letter.
	sed -E 's|[A-Z]|!\l&|g; s|^(\S+) (\S+)/go.mod .*|\1/@v/\2.mod\n\1/@v/\2.info|; s|^(\S+) (\S+) .*|\1/@v/\2.zip|' "$2/go.sum" |
		while read -r file; do [[ ! -e $cache/$file ]] || printf '%s\n' "$file"; done |
		tar -C "$cache" -c --files-from - | tar -C "$1/modules" -x
}

# add_compiled DIR SOURCE copies the program's packages from the machine's build cache. It has a file for each package
# (-d) and one that says from which sources and settings that was made (-a).
add_compiled() {
	local cache package
	cache=$(go env GOCACHE)
	mkdir -p "$1/compiled"
	CGO_ENABLED=0 go -C "$2" list -trimpath -export -deps -f '{{.Export}}' ./cmd/redoubt | grep . >"$work/packages"
	sed 's|.*/\(.*\)-d$|\1|' "$work/packages" >"$work/ids"
	grep -rlFf "$work/ids" --include='*-a' "$cache" >>"$work/packages"
	while read -r package; do
		mkdir -p "$1/compiled/$(basename "$(dirname "$package")")"
		cp "$package" "$1/compiled${package#"$cache"}"
	done <"$work/packages"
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
