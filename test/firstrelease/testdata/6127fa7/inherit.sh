#!/usr/bin/env bash
# Adds the recorders of the previous release to the sources in the current directory: see make.sh.
set -euo pipefail
earlier=$(dirname "$0")/../6988fce
"$earlier/inherit.sh"
[[ ! -e $earlier/make ]] || cp -r "$earlier/make/." .

# Call the recorders of cluster version 5.
sed -i 's/^recorded = append(recorded, recordVersion4(t)...)/&\nrecorded = append(recorded, recordVersion5(t)...)/' \
	test/compat/make_log_test.go
sed -E -i 's/^\tfillLater(\(t, .*\))$/&\nfillVersion5\1/
	s/askVersion4\(t, addr\)/append(&, askVersion5(t, addr)...)/' test/e2e/recovery/make_*
