#!/usr/bin/env bash
# Adds the recorders of the previous release to the sources in the current directory: see make.sh.
set -euo pipefail
earlier=$(dirname "$0")/../6127fa7
"$earlier/inherit.sh"
[[ ! -e $earlier/make ]] || cp -r "$earlier/make/." .
