package torture_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// history parses operations, one a line, each by a client of its own. The fields are the times of call and return in
// ms, the commands, and their replies; ? stands for an unknown outcome. A transaction with WATCH begins with "seen"
// and the last transfer that it has read.
func history(text string) (out []*operation) {
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		parts, seen := strings.Split(strings.TrimSpace(line), " | "), ""
		if before, is := strings.CutPrefix(parts[0], "seen "); is {
			seen, parts = before, parts[1:]
		}
		op := &operation{Client: i, Seen: seen, CallMS: int64(atoi(parts[0])), ReturnMS: int64(atoi(parts[1])),
			Unknown: parts[3] == "?", Replies: strings.Split(parts[3], "; ")}
		op.Call, op.Return = op.CallMS*1e6, op.ReturnMS*1e6
		for c := range strings.SplitSeq(parts[2], "; ") {
			op.Commands = append(op.Commands, strings.Fields(c))
		}
		out = append(out, op)
	}
	return out
}

// TestExplained checks that the checker accepts linearizable histories and rejects others.
func TestExplained(t *testing.T) {
	for _, test := range []struct {
		name, history string
		can           bool
	}{
		{"plain", "1 | 2 | SET k:0 a | +OK\n 3 | 4 | GET k:0 | $a", true},
		{"stale read", "1 | 2 | SET k:0 a | +OK\n 3 | 4 | SET k:0 b | +OK\n 5 | 6 | GET k:0 | $a", false},
		{"concurrent read", "1 | 2 | SET k:0 a | +OK\n 3 | 9 | SET k:0 b | +OK\n 5 | 6 | GET k:0 | $a", true},
		{"reads that go back", "1 | 20 | SET k:0 b | +OK\n 5 | 6 | GET k:0 | $b\n 7 | 8 | GET k:0 | (nil)", false},
		{"lost write", "1 | 2 | SET k:0 a | +OK\n 3 | 4 | GET k:0 | (nil)", false},
		{"unknown, not executed", "1 | 2 | SET k:0 a | ?\n 3 | 4 | GET k:0 | (nil)", true},
		{"unknown, executed late", "1 | 2 | SET k:0 a | ?\n 3 | 4 | GET k:0 | (nil)\n 5 | 6 | GET k:0 | $a", true},
		{"unknown, taken back", "1 | 2 | SET k:0 a | ?\n 3 | 4 | GET k:0 | $a\n 5 | 6 | GET k:0 | (nil)", false},
		{"never written", "1 | 2 | GET k:0 | $a", false},
		{"two locks", "1 | 2 | SET k:0 a NX | +OK\n 1 | 2 | SET k:0 b NX | +OK", false},
		{"one lock", "1 | 2 | SET k:0 a NX | +OK\n 1 | 2 | SET k:0 b NX | (nil)\n 3 | 4 | GETDEL k:0 | $a", true},
		{"compared",
			"1 | 2 | SET k:0 a | +OK\n 3 | 4 | SET k:0 b IFEQ a | +OK\n 5 | 6 | SET k:0 c IFEQ a | (nil)\n 7 | 8 | GET k:0 | $b", true},
		{"compared with what is not there", "1 | 2 | SET k:0 b IFEQ a | +OK", false},
		{"one value replaced twice",
			"1 | 2 | SET k:0 a | +OK\n 3 | 9 | SET k:0 b IFEQ a | +OK\n 3 | 9 | SET k:0 c IFEQ a | +OK", false},
		{"a ticket twice", "1 | 5 | INCRBY k:0 1 | :1\n 1 | 5 | INCRBY k:0 1 | :1", false},
		{"counted twice", "1 | 2 | INCRBY k:0 1 | ?\n 3 | 4 | INCRBY k:0 1 | :3", false},
		{"element twice", "1 | 2 | APPEND k:0 a; | ?\n 3 | 4 | GET k:0 | $a;a;", false},
		{"half of an MSET", "1 | 5 | MSET k:0 a k:1 a | +OK\n 2 | 3 | MGET k:0 k:1 | [$a (nil)]", false},
		{"whole MSET", "1 | 5 | MSET k:0 a k:1 a | +OK\n 2 | 3 | MGET k:0 k:1 | [$a $a]", true},
		{"pipeline apart", "1 | 5 | INCRBY k:0 1; GET k:0 | :1; $2\n 1 | 5 | INCRBY k:0 1 | :2", false},
		{"pipeline", "1 | 5 | INCRBY k:0 1; GET k:0 | :1; $1\n 1 | 5 | INCRBY k:0 1 | :2", true},
		{"refusal as a reply", "1 | 5 | SET k:0 a; GET k:0 | +OK; !CLUSTERDOWN no", false},
		{"copy", "1 | 2 | MSET k:0 a k:1 a | +OK\n 3 | 4 | SORT slots; LRANGE made | :4; [$a $a $ $]", true},
		{"copy of half an MSET", "1 | 5 | MSET k:0 a k:1 a | +OK\n 3 | 4 | SORT slots; LRANGE made | :4; [$a $ $ $]",
			false},
		{"expired", "1 | 2 | SET k:0 a PX 50 | +OK\n 40 | 41 | GET k:0 | $a\n 60 | 61 | GET k:0 | (nil)", true},
		{"expired early", "1 | 2 | SET k:0 a PX 50 | +OK\n 30 | 40 | GET k:0 | (nil)", false},
		{"expired late", "1 | 2 | SET k:0 a PX 50 | +OK\n 60 | 61 | GET k:0 | $a", false},
		{"seen again", "1 | 20 | SET k:0 a PX 50 | +OK\n 51 | 52 | GET k:0 | (nil)\n 53 | 54 | GET k:0 | $a", false},
		{"time to live", "1 | 5 | SET k:0 a PX 50 | +OK\n 10 | 11 | PTTL k:0 | :42", true},
		{"longer to live", "1 | 5 | SET k:0 a PX 50 | +OK\n 10 | 11 | PTTL k:0 | :50", false},
		{"kept", "1 | 5 | SET k:0 a PX 50 | +OK\n 10 | 11 | PERSIST k:0 | :1\n 90 | 91 | GET k:0 | $a", true},
		{"transaction",
			"1 | 5 | MULTI; INCRBY k:0 1; GET k:0; EXEC | +OK; +QUEUED; +QUEUED; [:1 $1]\n 6 | 7 | GET k:0 | $1", true},
		{"transaction that does not see itself",
			"1 | 5 | MULTI; INCRBY k:0 1; GET k:0; EXEC | +OK; +QUEUED; +QUEUED; [:1 (nil)]", false},
		{"half of a transaction", "1 | 5 | MULTI; SET k:0 1; SET k:1 1; EXEC | +OK; +QUEUED; +QUEUED; [+OK +OK]\n" +
			" 2 | 3 | MULTI; GET k:0; GET k:1; EXEC | +OK; +QUEUED; +QUEUED; [$1 (nil)]", false},
		{"unknown transaction, executed twice",
			"1 | 2 | MULTI; APPEND k:3 a; SET k:0 1; EXEC | ?\n 3 | 4 | GET k:3 | $aa", false},
		{"watched and changed",
			"1 | 2 | SET k:2 b | +OK\n seen $a | 3 | 4 | MULTI; SET k:0 1; EXEC | +OK; +QUEUED; [+OK]", false},
		{"stale",
			"1 | 2 | SET k:2 b | +OK\n seen $a | 3 | 4 | MULTI; SET k:0 1; EXEC | +OK; +QUEUED; (nil)\n 5 | 6 | GET k:0 | (nil)", true},
		{"stale without a change",
			"1 | 2 | SET k:2 a | +OK\n seen $a | 3 | 4 | MULTI; SET k:0 1; EXEC | +OK; +QUEUED; (nil)", false},
		{"queue",
			"1 | 2 | RPUSH k:0 a | :1\n 3 | 4 | BLMOVE k:0 k:1 LEFT RIGHT 0.05 | $a\n 5 | 6 | BLPOP k:0 0.05 | (nil)\n" +
				" 7 | 8 | BLPOP k:1 0.05 | [$k:1 $a]", true},
		{"a job twice", "1 | 2 | RPUSH k:0 a | :1\n 3 | 6 | BLPOP k:0 0.05 | [$k:0 $a]\n 3 | 6 | LPOP k:0 | $a", false},
		{"a job lost", "1 | 2 | RPUSH k:0 a | :1\n 3 | 4 | BLPOP k:0 0.05 | (nil)\n 5 | 6 | LRANGE k:0 0 -1 | []",
			false},
		{"kept too late", "1 | 5 | SET k:0 a PX 50 | +OK\n 70 | 71 | PERSIST k:0 | :1", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := history(test.history)
			result := linearizable(h)
			if (result == porcupine.Ok) != test.can {
				t.Fatalf("the history is %s", result)
			}
			file := filepath.Join(t.TempDir(), "group")
			if err := draw(h, file); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{file + ".html", file + ".json"} {
				if info, err := os.Stat(name); err != nil || info.Size() == 0 {
					t.Errorf("missing or empty file: %v", err)
				}
			}
		})
	}
}

// TestNotExecuted checks which replies guarantee that a request was not executed.
func TestNotExecuted(t *testing.T) {
	for reply, want := range map[string]bool{
		"!CLUSTERDOWN The cluster has no leader; nothing was executed":     true,
		"!LOADING Redoubt is loading the dataset in memory":                true,
		"!ERR Server is shutting down":                                     true,
		"!UNCERTAIN outcome unknown: the write may or may not take effect": false,
		"!EXECABORT Transaction discarded because of previous errors.":     true,
		"!ERR no such key": false,
		"$CLUSTERDOWN ":    false,
	} {
		if notExecuted(reply) != want {
			t.Errorf("%s: %v", reply, !want)
		}
	}
}
