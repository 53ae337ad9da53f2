#!/usr/bin/env bash
# Adds the recorders of release 0.8.0 to the sources in the current directory: see make.sh.
set -euo pipefail
earlier=$(dirname "$0")/../3a486da/make
cp "$earlier"/test/compat/* test/compat
cp "$earlier"/test/cluster/* test/e2e/recovery
cp "$earlier"/raftnode/transport/* raftnode/transport

# Follow the packages and helpers that have moved.
sed -E -i 's,internal/gate",internal/cluster/gate",; s,internal/resp",internal/redis/resp",' test/{compat,e2e/recovery}/make_*
sed -E -i 's/^package cluster_test/package recovery_test/
	s,^(\t".*/test/)nodetest",&\n\1internal/harness",
	s/\bnewCluster\(t\)/harness.StartCluster(t, "--self-heal")/
	s/\bnewProcess\(/harness.NewNode(/
	s/\b(mustRun|awaitFound)\(/harness.\u\1(/
	s/\.(await\w+|leader|roster)\(/.\u\1(/' test/e2e/recovery/make_*
sed -i 's/{RefusedVersion, 3, /{Code: RefusedVersion, Node: 3, Detail: /' raftnode/transport/make_*

# Call the recorders of cluster version 4.
sed -i 's/recordSharded(t)}/&\nrecorded = append(recorded, recordVersion4(t)...)/' test/compat/make_log_test.go
sed -E -i 's/^\tfillAll(\(t, .*\))$/&\nfillVersion4\1/
	s/^\tchange\("DEMOTE", "3"\)/heal(c)\n&/
	s/append\(calls, askVersion3\(t, addr\)\.\.\.\)/append(&, askVersion4(t, addr)...)/
	s/^\treads := fillShard\(home\)/&\nreads = append(reads, fillHome(home, step)...)/' test/e2e/recovery/make_*
sed -i 's/^\t\t{"opening-guest".*/&\n{"opening-inquiry", inquiryOpening}, {"refusal-proven", provenRefusal},/' raftnode/transport/make_*

# At version 4, TIME stands still for 50,000 units of cost, and then tells them to within 100. So the script "measured"
# has to run for that long, and to start after the last time that an earlier script has seen.
sed -i 's/^for i = 1, 10 do$/for i = 1, 1 do/; s/for j = 1, i do end/for j = 1, 50000 do end/
	s/^func (r \*recorder) do(.*/&\nr.spaceOut(calls)/' test/compat/make_log_test.go

# Record the counts of subscribers in a request, and keep a megabyte of suggestions out of the encrypted archive.
sed -i 's/^type recordedBatch struct {/&\nCensus []byte/; s/b := recordedBatch{/&Census: req.Census, /' test/compat/make_log_test.go
sed -i 's/"DEL", "module:long",/& nodetest.ModuleKeys("module:")[6],/' test/e2e/recovery/make_features_test.go
