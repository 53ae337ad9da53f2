package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestFieldsExpireToTheMillisecond(t *testing.T) {
	for _, entries := range []string{"512", "0"} {
		m := newFirstMachine(t)
		m.expect("SETVERSION 2", "+OK", "SETCONFIG ALWAYS hash-max-listpack-entries "+entries, "+OK",
			"HSET h a 1 b 2 c 3", ":3", "HPEXPIRE h 1500 FIELDS 3 a b x", "*3\r\n:1\r\n:1\r\n:-2",
			"HTTL h FIELDS 3 a c x", "*3\r\n:2\r\n:-1\r\n:-2",
			"HPEXPIRE h 1500 GT FIELDS 2 a c", "*2\r\n:0\r\n:0", "HPEXPIRE h 1499 LT FIELDS 1 a", "*1\r\n:1")
		m.now += 1499
		m.expect("HGET h a", "_", "HGET h b", "$1\r\n2", "HLEN h", ":2", "HEXISTS h a", ":0", "HPTTL h FIELDS 2 a b",
			"*2\r\n:-2\r\n:1",
			"HDEL h a", ":0", "HINCRBY h b 1", ":3")
		m.now++
		m.expect("HLEN h", ":1", "HKEYS h", "*1\r\n$1\r\nc", "HRANDFIELD h 5", "*1\r\n$1\r\nc", "HSCAN h 0 NOVALUES",
			"*2\r\n$1\r\n0\r\n*1\r\n$1\r\nc",
			"HINCRBY h b 1", ":1", "HPTTL h FIELDS 1 b", "*1\r\n:-1",
			"HGETDEL h FIELDS 2 b c", "*2\r\n$1\r\n1\r\n$1\r\n3", "EXISTS h", ":0", "SWEEPEXPIRED 10", ":0")
	}
}

// TestSweepDeletesFields deletes a few fields at a time, and the rest at once when no other field is left.
func TestSweepDeletesFields(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK", "SETCONFIG ALWAYS notify-keyspace-events KEA", "+OK")
	var fields, values []string
	for i := range 1000 {
		fields = append(fields, fmt.Sprint(i))
		values = append(values, fmt.Sprint(i), "v")
	}
	m.do("HSET h last 1 " + strings.Join(values, " "))
	m.do("HPEXPIRE h 10 FIELDS 1000 " + strings.Join(fields, " "))
	m.now += 10
	m.observed.listens, m.observed.list = true, nil
	m.expect("HLEN h", ":1", "SWEEPEXPIRED 30", ":30", "SWEEPEXPIRED 100", ":100", "HPEXPIRE h 5 FIELDS 1 last",
		"*1\r\n:1", "HLEN h", ":1")
	m.now += 5
	m.expect("HLEN h", ":0", "EXISTS h", ":1", "SWEEPEXPIRED 10", ":10", "EXISTS h", ":0", "SWEEPEXPIRED 10", ":0")
	if events := fmt.Sprint(m.observed.list); strings.Count(events, "hexpired") != 6 ||
		strings.Count(events, ":del") != 1 {
		t.Errorf("the events are %s", events)
	}
	if st := m.fsm.Stats(); st.ExpiredFields != 1001 || st.ExpiredKeys != 0 || st.DB[0].Keys != 0 {
		t.Errorf("INFO shows %+v", st)
	}
}

// TestPayloadsHaveTimesOfFields restores hashes while the log and the wall-clock time differ.
func TestPayloadsHaveTimesOfFields(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK")
	m.ahead = 5000
	for _, entries := range []string{"512", "0"} {
		m.expect("SETCONFIG ALWAYS hash-max-listpack-entries "+entries, "+OK", "DEL h g",
			":"+map[string]string{"512": "0", "0": "2"}[entries],
			"HSET h a 1 b 2", ":2", "HPEXPIREAT h 2000000000123 FIELDS 1 a", "*1\r\n:1")
		payload, err := m.try(words("DUMP h"))
		if err != nil {
			t.Fatal(err)
		}
		if reply, err := m.try([][]byte{[]byte("RESTORE"), []byte("g"), []byte("0"), payload.Bytes}); err != nil ||
			reply.IsError() {
			t.Fatal(reply, err)
		}
		m.expect("HPEXPIRETIME g FIELDS 2 a b", "*2\r\n:2000000000123\r\n:-1", "HGET g a", "$1\r\n1")
		old := newFirstMachine(t) // of the first release's version
		reply, err := old.try([][]byte{[]byte("RESTORE"), []byte("g"), []byte("0"), payload.Bytes})
		if err != nil || encoded(reply) != encoded(errDumpFooter) {
			t.Errorf("cluster version 1 answers %q %v", encoded(reply), err)
		}
	}
}

func TestFieldOptions(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK", "HSET h a 1", ":1", "SET s 1", "+OK")
	for line, want := range map[string]string{
		"HEXPIRE h 10 FIELDS 2 a":                "ERR The `numfields` parameter must match the number of arguments",
		"HEXPIRE h 10 FIELDS 1 a b":              "ERR The `numfields` parameter must match the number of arguments",
		"HEXPIRE h 10 FIELDS 0 a":                "ERR Parameter `numFields` should be greater than 0",
		"HEXPIRE h 10 NX XX FIELDS 1 a":          "ERR Multiple condition flags specified",
		"HEXPIRE h 10 a b c":                     "ERR Mandatory argument FIELDS is missing or not at the right position",
		"HEXPIRE h -1 FIELDS 1 a":                "ERR invalid expire time, must be >= 0",
		"HPEXPIREAT h 70368744177664 FIELDS 1 a": "ERR invalid expire time in 'hpexpireat' command",
		"HTTL s FIELDS 1 a":                      "WRONGTYPE Operation against a key holding the wrong kind of value",
		"HPERSIST h FIELDS x a":                  "ERR Number of fields must be a positive integer",
		"HGETEX h EX 1 PERSIST FIELDS 1 a":       "ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified",
		"HSETEX h FNX FXX FIELDS 1 a 1":          "ERR Only one of FXX or FNX arguments can be specified",
		"HSETEX h FIELDS 2 a 1":                  "ERR wrong number of arguments",
		"HSETEX h NX FIELDS 1 a 1":               "ERR unknown argument: NX",
		"SSCAN set 0 NOVALUES":                   "",
		"SCAN 0 NOVALUES":                        "ERR NOVALUES option can only be used in HSCAN",
	} {
		reply, err := m.try(words(line))
		if err != nil || reply.IsError() != (want != "") || reply.Text != want {
			t.Errorf("%s: %q, want %q", line, reply.Text, want)
		}
	}
	if all := m.content(); !slices.ContainsFunc(all, func(s string) bool { return strings.Contains(s, "0 h ") }) {
		t.Errorf("the hash is gone: %q", all)
	}
}
