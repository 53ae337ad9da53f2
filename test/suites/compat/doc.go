// Package compat compares the replies of Redoubt with those of Redis, byte by byte, in RESP2 and RESP3.
//
// The expected replies are those of Redis 7.2 that were recorded in testdata/*.golden. Further tests
// compare with the live servers that nodetest.Redis finds, and run more random cases. The tested Redoubt is the
// command table with a state machine in memory or, if REDOUBT_ADDR is set, the server at that address. Its
// data is deleted.
//
// Cases are written in testdata/*.txt, generated from the command table (wrong numbers of arguments, COMMAND
// INFO), or random: testdata/random has templates for their calls. differs_test.go lists the known
// differences and their reasons.
//
// After a change of cases, or of templates for random calls, record the replies again: go test ./test/suites/compat
// -record -redis PATH, with the path of a redis-server 7.2. -seeds n runs more random cases.
package compat
