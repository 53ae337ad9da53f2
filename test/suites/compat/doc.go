// Package compat compares Redoubt's replies with Redis's, byte for byte, in RESP2 and RESP3.
//
// The expected replies in testdata/*.golden were recorded from Redis 7.2. Other tests run additional random cases
// against the live servers that nodetest.Redis finds. By default, commands run on an in-memory state machine. If
// REDOUBT_ADDR is set, they run on the server at that address, and its data is deleted.
//
// Cases come from testdata/*.txt, from the command table (arity errors, COMMAND INFO), and from the random templates in
// testdata/random. differs_test.go lists the known differences and their reasons.
//
// After changing a case or a template, re-record the replies with "go test ./test/suites/compat -record -redis PATH",
// where PATH is a redis-server 7.2 binary. Use -seeds n to run more random cases.
package compat
