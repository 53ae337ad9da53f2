package embedding_test

import (
	"context"
	"errors"
	"math"
	"testing"

	"redoubt"
	"redoubt/internal/redis/resp"
)

func TestReplyOf(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	cancel()
	unanswered := cluster(t, 1, nil)[0].Do(ctx, "PING")
	for _, c := range []struct {
		value any
		want  string // RESP3
	}{
		{nil, "_\r\n"}, {"s", "$1\r\ns\r\n"}, {[]byte{}, "$0\r\n\r\n"}, {true, ":1\r\n"}, {uint8(7), ":7\r\n"},
		{1.5, ",1.5\r\n"},
		{errors.New("CODE text"), "-CODE text\r\n"}, {errors.New("no code"), "-ERR no code\r\n"},
		{errors.New(""), "-ERR \r\n"},
		{[]any{1, nil, []string{"x"}}, "*3\r\n:1\r\n_\r\n*1\r\n$1\r\nx\r\n"},
		{map[string]int{"b": 2, "a": 1, "c": 3}, "%3\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:2\r\n$1\r\nc\r\n:3\r\n"},
		{redoubt.OK, "+OK\r\n"}, {redoubt.ReplyOf(3), ":3\r\n"}, {redoubt.Reply{}, "_\r\n"},
		{unanswered, "-ERR context canceled\r\n"},
		{struct{}{}, "-ERR a value of type struct {} can't be a reply\r\n"},
		{map[int]int{}, "-ERR a value of type map[int]int can't be a reply\r\n"},
	} {
		if got := string(redoubt.ReplyOf(c.value).Reply().Append(nil, 3)); got != c.want {
			t.Errorf("%v: %q, want %q", c.value, got, c.want)
		}
	}
}

// TestRepliesOfAllKinds calls every accessor of every kind of reply. Each returns a value or an error, and
// none panics.
func TestRepliesOfAllKinds(t *testing.T) {
	one := resp.NewInt(1)
	for name, reply := range map[string]resp.Reply{
		"ok": resp.OK, "status": resp.NewSimple("a\r\n+b"), "error": resp.NewError("ERR syntax error"), "integer": one,
		"lowest integer": resp.NewInt(math.MinInt64), "bytes": resp.NewBulk([]byte("Hello World")),
		"text":  resp.NewBulkString("\x00\r\n\xff"),
		"empty": resp.NewBulk([]byte{}), "nil bytes": resp.NewBulk(nil), "null": resp.Nil, "null array": resp.NilArray,
		"none": {}, "none inside": resp.ArrayOf(resp.Reply{}, resp.OK), "array": resp.ArrayOf(one, one, one),
		"empty array": resp.NewArray(nil), "strings": resp.BulkArray([]string{"a", ""}),
		"nested": resp.ArrayOf(resp.ArrayOf(resp.Nil), resp.NilArray), "set": resp.NewSet([]resp.Reply{one}),
		"map":                    resp.NewMap([]resp.Reply{one, resp.NewBool(false)}),
		"map without last value": resp.NewMap([]resp.Reply{one, one, one}),
		"pairs":                  resp.NewPairs([]resp.Reply{one, one}),
		"pair map":               resp.NewPairMap([]resp.Reply{one, resp.NewSet([]resp.Reply{one})}),
		"push":                   resp.NewPush([]resp.Reply{one}), "true": resp.NewBool(true),
		"false":    resp.NewBool(false),
		"double":   resp.NewDouble(3.141),
		"bignum":   resp.NewBigNumber("1234567999999999999999999999999999999"),
		"verbatim": resp.NewVerbatim("txt", "This is verbatim"),
	} {
		v := redoubt.ReplyOf(reply)
		_, text := v.Text()
		_, number := v.Int()
		_, float := v.Float()
		_, slice := v.Slice()
		_, _ = v.Map()
		_, _ = v.Bool()
		_ = v.String()
		switch {
		case v.Err() != nil && (!errors.Is(text, v.Err()) || !errors.Is(number, v.Err()) || !errors.Is(slice, v.Err())):
			t.Errorf("%s: the error is not handed on: %v, %v, %v", name, text, number, slice)
		case v.IsNil() && !errors.Is(text, redoubt.ErrNil):
			t.Errorf("%s: null is %v", name, text)
		case v.Err() == nil && !v.IsNil() && (text == nil) == (slice == nil):
			t.Errorf("%s is text (%v) and a list (%v)", name, text, slice)
		case number == nil && float != nil:
			t.Errorf("%s is an integer and no number", name)
		}
	}
}
