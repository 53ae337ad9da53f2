package command

import "testing"

// The replies are those of Redis 8.6.

func TestMSetEX(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK",
		"MSETEX 2 a 1 b 2", ":1", "MSETEX 2 a 1 c 2 NX", ":0", "MSETEX 2 a 1 c 2 XX", ":0", "EXISTS c", ":0",
		"MSETEX 2 a 3 b 4 EX 100 XX", ":1", "TTL a", ":100", "MSETEX 2 a 1 b 2 KEEPTTL", ":1", "TTL b", ":100",
		"MSETEX 2 a 1 b", "-ERR wrong number of key-value pairs", "MSETEX 0 a 1", "-ERR invalid numkeys value",
		"MSETEX -1 a 1", "-ERR invalid numkeys value", "MSETEX x a 1", "-ERR invalid numkeys value",
		"MSETEX 2 a 1 b 2 EX 0", "-ERR invalid expire time in 'msetex' command",
		"MSETEX 2 a 1 b 2 EX 10 PX 10", "-ERR syntax error", "MSETEX 2 a 1 b 2 NX XX", "-ERR syntax error",
		"MSETEX 2 a 1 b 2 GET", "-ERR syntax error", "MSETEX 1 a 1 IFEQ 1", "-ERR syntax error",
		"MSETEX 2 a 1 a 2", ":1", "GET a", "$1\r\n2", "TTL a", ":-1",
		"RPUSH l a", ":1", "MSETEX 1 l v PXAT 1700000001000", ":1", "PTTL l", ":1000",
		"MSETEX 2 l v a 1 PXAT 1", ":1", "EXISTS l a", ":0")
}

func TestBitOpOfRedis8(t *testing.T) {
	m := newFirstMachine(t)
	set := func(key string, value ...byte) {
		t.Helper()
		if reply, err := m.try([][]byte{[]byte("SET"), []byte(key), value}); err != nil || reply.IsError() {
			t.Fatal(reply, err)
		}
	}
	set("a", 0xff, 0x0f, 0)
	set("b", 0x0f, 0)
	set("c", 0xf0, 0x01, 0xaa, 0x01)
	m.expect("BITOP ONE d a b", "-ERR syntax error", "SETVERSION 2", "+OK",
		"BITOP DIFF d a b c", ":4", "GET d", "$4\r\n\x00\x0e\x00\x00",
		"BITOP DIFF1 d a b c", ":4", "GET d", "$4\r\n\x00\x00\xaa\x01",
		"BITOP ANDOR d a b c", ":4", "GET d", "$4\r\n\xff\x01\x00\x00",
		"BITOP ONE d a b c", ":4", "GET d", "$4\r\n\x00\x0e\xaa\x01",
		"BITOP ONE d a", ":3", "GET d", "$3\r\n\xff\x0f\x00",
		"BITOP DIFF d gone a", ":3", "GET d", "$3\r\n\x00\x00\x00",
		"BITOP one d gone gone2", ":0", "EXISTS d", ":0",
		"BITOP diff1 d a", "-ERR BITOP DIFF1 must be called with at least two source keys.")
}
