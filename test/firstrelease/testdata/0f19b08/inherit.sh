#!/usr/bin/env bash
# Adds the recorders of the previous release to the sources in the current directory: see make.sh.
set -euo pipefail
earlier=$(dirname "$0")/../6127fa7
"$earlier/inherit.sh"
[[ ! -e $earlier/make ]] || cp -r "$earlier/make/." .

# Call the recorders of cluster version 6.
sed -i 's/^recorded = append(recorded, recordVersion5(t)...)/&\nrecorded = append(recorded, recordVersion6(t)...)/' \
	test/compat/make_log_test.go
sed -E -i 's/^fillVersion5(\(t, .*\))$/&\nfillVersion6\1/' test/e2e/recovery/make_*

# Record the allowance and the awaited keys of a request.
sed -i 's/^type recordedBatch struct {/&\nAllowance int64\nAwaited []byte/
	s/b := recordedBatch{/&Allowance: req.Internal.Allowance, Awaited: req.Internal.Awaited, /' test/compat/make_log_test.go

# Follow a helper that has changed.
sed -i 's/appendCall(nil, begin.call())/begin.append(nil)/' internal/shard/router/make_frames_test.go
