package script

import (
	"strings"
	"testing"

	"redoubt/internal/redis/resp"
)

// lister answers each call without arguments with many short texts.
type lister struct{ canned }

func (lister) Call(args [][]byte) (resp.Reply, int64) {
	if len(args) > 1 {
		return resp.OK, 0
	}
	var out resp.List
	for range 200_000 {
		out.Add(new(resp.NewBulkString("member")))
	}
	return out.Reply(resp.Array), 0
}

// TestMemoryLimit runs scripts that keep more than 4 MB, and others that only use more one after the other.
func TestMemoryLimit(t *testing.T) {
	const many = "local n = 0 local function f() n = n + 1 return ('x'):rep(1e5) .. n end "
	for source, ends := range map[string]bool{
		"local t = {} for i = 1, 100 do t[i] = ('x'):rep(1e5) .. i end":                                                                              true,
		"local t = {} for i = 1, 1e5 do t[i] = {i} end":                                                                                              true,
		"local t = {} for i = 1, 1e5 do t['a' .. i] = i end":                                                                                         true,
		"local t = {} for i = 1, 1e5 do t = {t} end":                                                                                                 true,
		"local t = {} for i = 1, 100 do t[i] = ('x'):rep(1e5):gmatch('y' .. i) end":                                                                  true,
		"local t = {} for i = 1, 100 do local s = ('x'):rep(1e5) .. i t[i] = function() return s end end":                                            true,
		"local t = {} for i = 1, 100 do t[i] = coroutine.create(function(s) coroutine.yield(s) end) coroutine.resume(t[i], ('x'):rep(1e5) .. i) end": true,
		"local t = {} for i = 1, 100 do t[i] = ('x'):rep(1e5) .. i end return function() return t end":                                               true,
		"local s = ('x'):rep(1e6) redis.call('x', s, s, s, s, s)":                                                                                    true,
		"local s = ('x'):rep(2e6) redis.call('x', s) return 1":                                                                                       false,
		"local s = '{}' .. (',{}'):rep(1e5) return #cjson.decode('[' .. s .. ']')":                                                                   true,
		"return cmsgpack.unpack('\\221\\0\\1\\134\\160' .. ('\\144'):rep(1e5))":                                                                      true,
		"return #redis.call('x')":                                                                        true,
		"for i = 1, 300 do local s = ('x'):rep(1e5) .. i end return 1":                                   false,
		"local t = {} for i = 1, 1e5 do t[i % 1000] = {i} end return 1":                                  false,
		"local t, s = {}, ('x'):rep(1e5) for i = 1, 1000 do t[i] = s end return 1":                       false,
		"for i = 1, 50 do pcall(cjson.decode, '[' .. ('{},'):rep(1e4) .. 'x') end return 1":              false,
		many + "return {" + strings.Repeat("f(), ", 60) + "1}":                                           true,
		many + "return {" + strings.Repeat("f(), ", 45) + "f()}":                                         true,
		many + "return {" + strings.Repeat("f(), f(), x = f(), ", 20) + "1}":                             true,
		many + "return select('#', " + strings.Repeat("f(), ", 60) + "1)":                                true,
		many + "return #(" + strings.Repeat("f() .. ", 50) + "'')":                                       true,
		many + "local function g(n) local s = f() return n == 0 and 1 or g(n - 1) + #s end return g(50)": true,
		many + "local function g(n) return {f(), n > 0 and g(n - 1)} end return g(50)":                   true,
		many + "for i = 1, 60 do local t = {f(), f(), f()} end return 1":                                 false,
	} {
		p, err := Compile([]byte(source))
		if err != nil {
			t.Fatalf("%s: %v", source, err)
		}
		o := Options{Limits: Limits{Instructions: 1e9, Memory: 4 << 20}}
		got := p.Run(lister{}, nil, nil, o)
		if ended := strings.Contains(got.Text, "exceeded its limit of 4 MB of memory"); ended != ends {
			t.Errorf("%s: %.100q", source, got.Text)
		}
	}
}

// TestReplyLimit returns values that are small in the script, but whose references are each copied into the reply.
func TestReplyLimit(t *testing.T) {
	const long = "local s = ('x'):rep(1e5) "
	for source, ends := range map[string]bool{
		long + "local t = {} for i = 1, 1e3 do t[i] = s end return t":                           true,
		long + "local t, ok = {}, {ok = s} for i = 1, 1e3 do t[i] = ok end return t":            true,
		long + "local t = {} for i = 1, 1e3 do t[i] = s end return {map = t}":                   true,
		"local t = {1} for i = 1, 18 do t = {t, t} end return t":                                true,
		"local t = {} for i = 1, 1e4 do t[i] = 'x' end for i = 1, 6 do t = {t, t} end return t": true,
		long + "local t = {} for i = 1, 30 do t[i] = s end return t":                            false,
		"local t = {} for i = 1, 1e4 do t[i] = {i, 'job'} end return t":                         false,
	} {
		p, err := Compile([]byte(source))
		if err != nil {
			t.Fatal(err)
		}
		reply := p.Run(lister{}, nil, nil, Options{Limits: Limits{Memory: 4 << 20, CountsReply: true}})
		if ended := reply.Cause == resp.CauseScriptMemory; ended != ends {
			t.Errorf("%s: ended is %v: %.80s", source, ended, reply.Text)
		}
	}
}
