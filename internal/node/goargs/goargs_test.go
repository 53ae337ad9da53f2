package goargs

import (
	"math"
	"strings"
	"testing"
	"time"

	"redoubt/internal/command"
)

func TestEncodeTimes(t *testing.T) {
	t.Parallel()
	table, err := command.NewTable(
		command.Spec{Name: "LEASE", Arity: 4, Syntax: "key seconds ttl", Flags: command.AtNode},
		command.Spec{Name: "PLAIN", Arity: 2, Flags: command.AtNode})
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]any{
		"$d": 1500 * time.Millisecond, "$t": time.Unix(100, 1e6), "$max": time.Duration(math.MaxInt64),
		"$neg": -time.Second, "$zero": time.Time{},
	}
	const refused, nanoseconds = "refused", "1500000000"
	for call, want := range map[string]string{
		"HEXPIRE h $d FIELDS 1 f":                 "2",
		"hpexpire h $d NX FIELDS 1 $d":            "1500 " + nanoseconds,
		"HPEXPIREAT h $t FIELDS 1 f":              "100001",
		"HSETEX h px $d FNX FIELDS 2 EX $d f v":   "1500 " + nanoseconds,
		"SET k $d GET NX EX $d":                   nanoseconds + " 2",
		"SET k v EXAT $t":                         "101",
		"SET k v EXAT $d":                         refused,
		"SET k v EX $t":                           refused,
		"SET k EX $d":                             refused,
		"EXPIRE k $max":                           "9223372037",
		"EXPIRE k $neg":                           "-1",
		"EXPIREAT k $zero":                        refused,
		"RESTORE k $d v IDLETIME $d":              "1500 2",
		"RESTORE k $t v REPLACE ABSTTL":           "100001",
		"RESTORE k $d v ABSTTL":                   refused,
		"BLPOP a b $d":                            "1.5",
		"XCLAIM s g c $d 1-1 2-2 TIME $t IDLE $d": "1500 100001 1500",
		"XPENDING s g IDLE $d - + 1":              "1500",
		"XREAD BLOCK $d COUNT 1 STREAMS a b 0 0":  "1500",
		"XREAD STREAMS a b $d 0":                  refused,
		"XTRIM s MINID $d":                        refused,
		"SESSION OPEN s TTL $d":                   "1500",
		"ONCE s 1 0 SETEX k $d v":                 "2",
		"ONCE s $d 0 SET k v":                     refused,
		"CONFIG SET lfu-decay-time $d":            refused,
		"LRANGE l 0 $d":                           refused,
		"ZRANGE z 0 $d BYSCORE":                   nanoseconds,
		"INCRBY total $d":                         nanoseconds,
		"HSET h at $t":                            "text",
		"EVAL return 0 $d":                        nanoseconds,
		"LEASE k $d $d":                           "2 " + nanoseconds,
		"PLAIN $d":                                nanoseconds,
	} {
		var args [][]byte
		var given []any
		for word := range strings.FieldsSeq(call) {
			given = append(given, values[word])
			if word[0] == '$' {
				word = map[bool]string{true: nanoseconds, false: "text"}[word == "$d"]
			}
			args = append(args, []byte(word))
		}
		got := []string{refused}
		if EncodeTimes(args, given, table.Find(args).TimeUnits) == nil {
			got = nil
			for i := range given {
				if given[i] != nil {
					got = append(got, string(args[i]))
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %s, want %s", call, got, want)
		}
	}
}

func TestArgument(t *testing.T) {
	type name string
	at := time.Date(2020, 1, 2, 3, 4, 5, 6, time.UTC)
	for _, c := range []struct {
		value any
		want  string
	}{
		{nil, ""}, {"a\x00", "a\x00"}, {[]byte("b"), "b"}, {name("n"), "n"}, {-1, "-1"}, {int8(-8), "-8"},
		{uint64(math.MaxUint64), "18446744073709551615"}, {true, "1"}, {false, "0"}, {1.5, "1.5"},
		{float32(0.1), "0.1"},
		{1e21, "1000000000000000000000"}, {time.Second, "1000000000"}, {at, "2020-01-02T03:04:05.000000006Z"},
	} {
		if got, err := encodeValue(c.value); string(got) != c.want || err != nil {
			t.Errorf("%v: %q %v, want %q", c.value, got, err, c.want)
		}
	}
	for _, bad := range []any{struct{}{}, []int{1}, map[string]int{}, new(int)} {
		if got, err := encodeValue(bad); err == nil {
			t.Errorf("%T: %q", bad, got)
		}
	}
}
