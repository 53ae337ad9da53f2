package redoubt

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// Reply is the result of a command. Call the accessor for the type that you expect:
//
//	n, err := node.Do(ctx, "INCR", "visits").Int()
//
// Every accessor returns an error if the command failed (see Err), if the reply is null (ErrNil), or if it has
// another type. The zero Reply is null.
type Reply struct {
	reply resp.Reply
	err   error // why there is no reply
}

// Error is a command's error reply; extract it with errors.As. Its text starts with a code, as in "WRONGTYPE Operation
// against...".
type Error string

// Error returns the text with its code.
func (e Error) Error() string { return string(e) }

// Code returns the first word: ERR, WRONGTYPE, NOSCRIPT and so on.
func (e Error) Code() string {
	code, _, _ := strings.Cut(string(e), " ")
	return code
}

// Is lets errors.Is recognize ErrNotEnabled.
func (e Error) Is(target error) bool {
	return target == ErrNotEnabled && strings.HasSuffix(string(e), command.NotYetText)
}

// OK is the reply of a command that has no other result.
var OK = ReplyOf(resp.OK)

// Errorf formats an error reply. The code ERR is prepended unless the text starts with an upper-case code.
func Errorf(format string, args ...any) Reply { return ReplyOf(fmt.Errorf(format, args...)) }

// ReplyOf converts a Go value to the Reply of a custom Command.
//
// nil becomes null, and booleans become 1 or 0. Numbers, strings, slices and string-keyed maps become the corresponding
// RESP types, with maps sorted by key. An error becomes an error reply, as with Errorf. A Reply is returned unchanged.
// Any other type yields an error reply.
func ReplyOf(v any) Reply {
	switch v := v.(type) {
	case nil:
		return Reply{}
	case Reply:
		return v
	case resp.Reply:
		return Reply{reply: v}
	case error:
		return Reply{reply: resp.NewError(withCode(v.Error()))}
	case []byte:
		return Reply{reply: resp.NewBulk(append([]byte{}, v...))}
	}
	r := reflect.ValueOf(v)
	switch r.Kind() {
	case reflect.String:
		return Reply{reply: resp.NewBulkString(r.String())}
	case reflect.Bool:
		if r.Bool() {
			return Reply{reply: resp.NewInt(1)}
		}
		return Reply{reply: resp.NewInt(0)}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return Reply{reply: resp.NewInt(r.Int())}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return Reply{reply: resp.NewInt(int64(r.Uint()))}
	case reflect.Float32, reflect.Float64:
		return Reply{reply: resp.NewDouble(r.Float())}
	case reflect.Slice, reflect.Array:
		elems := make([]resp.Reply, r.Len())
		for i := range elems {
			elems[i] = ReplyOf(r.Index(i).Interface()).Reply()
		}
		return Reply{reply: resp.NewArray(elems)}
	case reflect.Map:
		return mapReply(r)
	}
	return Reply{reply: resp.NewError(fmt.Sprintf("ERR a value of type %T can't be a reply", v))}
}

func mapReply(m reflect.Value) Reply {
	if m.Type().Key().Kind() != reflect.String {
		return Reply{reply: resp.NewError(fmt.Sprintf("ERR a value of type %s can't be a reply", m.Type()))}
	}
	keys := m.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	pairs := make([]resp.Reply, 0, 2*len(keys))
	for _, key := range keys {
		pairs = append(pairs, resp.NewBulkString(key.String()), ReplyOf(m.MapIndex(key).Interface()).Reply())
	}
	return Reply{reply: resp.NewMap(pairs)}
}

// withCode prepends ERR unless text already starts with an error code.
func withCode(text string) string {
	code, _, _ := strings.Cut(text, " ")
	if code == "" || strings.ToUpper(code) != code || code[0] < 'A' || code[0] > 'Z' {
		return "ERR " + text
	}
	return text
}

// failed wraps an error that prevented a command from producing a reply.
func failed(err error) Reply { return Reply{err: err} }

// Reply returns the value that package server sends to clients. The caller must not change it.
func (r Reply) Reply() resp.Reply {
	switch {
	case r.err != nil:
		return resp.NewError(withCode(r.err.Error()))
	case r.reply.Kind == resp.None:
		return resp.Nil
	}
	return r.reply
}

// Err returns nil if the command succeeded, even with a null reply. Otherwise it returns an Error for an error reply,
// or the error that prevented a reply, such as ErrNoLeader.
func (r Reply) Err() error {
	switch {
	case r.err != nil:
		return r.err
	case r.reply.IsError():
		return Error(r.reply.Text)
	}
	return nil
}

// IsNil reports whether the reply is null.
func (r Reply) IsNil() bool { return r.err == nil && (r.reply.Kind == resp.None || r.reply.IsNull()) }

// valueErr is like Err, but returns ErrNil for a null reply.
func (r Reply) valueErr() error {
	if r.IsNil() {
		return ErrNil
	}
	return r.Err()
}

// Text returns a string, a status line or a number as text.
func (r Reply) Text() (string, error) {
	if err := r.valueErr(); err != nil {
		return "", err
	}
	switch v := &r.reply; v.Kind {
	case resp.Bulk:
		if v.Bytes != nil {
			return string(v.Bytes), nil
		}
		return v.Text, nil
	case resp.Simple, resp.BigNumber:
		return v.Text, nil
	case resp.Verbatim:
		return v.VerbatimText(), nil
	case resp.Integer, resp.Boolean:
		return strconv.FormatInt(v.Int, 10), nil
	case resp.Double:
		if v.Text != "" {
			return v.Text, nil
		}
		return string(resp.AppendDouble(nil, v.Float)), nil
	}
	return "", r.mismatch("text")
}

// Bytes is like Text, but returns a byte slice that the caller may modify.
func (r Reply) Bytes() ([]byte, error) {
	if r.reply.Kind == resp.Bulk && r.reply.Bytes != nil && r.err == nil {
		return append([]byte{}, r.reply.Bytes...), nil
	}
	text, err := r.Text()
	if err != nil {
		return nil, err
	}
	return []byte(text), nil
}

// Int returns an integer. It also parses one from a text reply.
func (r Reply) Int() (int64, error) {
	if r.err == nil && (r.reply.Kind == resp.Integer || r.reply.Kind == resp.Boolean) {
		return r.reply.Int, nil
	}
	text, err := r.Text()
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, r.mismatch("an integer")
	}
	return n, nil
}

// Float returns a number. It also parses one from a text reply.
func (r Reply) Float() (float64, error) {
	text, err := r.Text()
	if err != nil {
		return 0, err
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, r.mismatch("a number")
	}
	return f, nil
}

// Bool returns true for a non-zero integer or the status OK, and false for zero.
func (r Reply) Bool() (bool, error) {
	if r.err == nil && r.reply.Kind == resp.Simple && r.reply.Text == resp.OK.Text {
		return true, nil
	}
	n, err := r.Int()
	if err != nil {
		return false, err
	}
	return n != 0, nil
}

// Slice returns the elements of a list or a set. For a map it returns keys and values alternately.
func (r Reply) Slice() ([]Reply, error) {
	if err := r.valueErr(); err != nil {
		return nil, err
	}
	switch r.reply.Kind {
	case resp.Array, resp.Map, resp.Set, resp.Push, resp.Pairs, resp.PairMap:
		elems := make([]Reply, len(r.reply.Elems))
		for i := range elems {
			elems[i].reply = *r.reply.Elems[i].In(2)
		}
		return elems, nil
	}
	return nil, r.mismatch("a list")
}

// Texts returns the elements of a list as text. A null element becomes the empty string.
func (r Reply) Texts() ([]string, error) {
	elems, err := r.Slice()
	if err != nil {
		return nil, err
	}
	texts := make([]string, len(elems))
	for i := range elems {
		if elems[i].IsNil() {
			continue
		}
		if texts[i], err = elems[i].Text(); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

// Map returns a map. It also accepts a list of alternating keys and values, such as the reply to HGETALL.
func (r Reply) Map() (map[string]Reply, error) {
	elems, err := r.Slice()
	if err != nil {
		return nil, err
	}
	if len(elems)%2 != 0 {
		return nil, r.mismatch("a map")
	}
	m := make(map[string]Reply, len(elems)/2)
	for i := 0; i < len(elems); i += 2 {
		key, err := elems[i].Text()
		if err != nil {
			return nil, err
		}
		m[key] = elems[i+1]
	}
	return m, nil
}

// String formats the reply for display. Use Text to get its value.
func (r Reply) String() string {
	switch {
	case r.Err() != nil:
		return "(error) " + r.Err().Error()
	case r.IsNil():
		return "(nil)"
	}
	if elems, err := r.Slice(); err == nil {
		return fmt.Sprint(elems)
	}
	text, _ := r.Text() // all remaining kinds convert to text
	return text
}

func (r Reply) mismatch(want string) error {
	return fmt.Errorf("the reply is not %s: %.100q", want, r.reply.Append(nil, 3))
}

// ErrNil is returned by the accessors of a null Reply.
var ErrNil = errors.New("the reply is null")
