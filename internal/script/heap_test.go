package script

import (
	"fmt"
	"testing"
)

// TestKeptLibraries: a call gets the same reply at the same cost whether its library was kept or is loaded anew, and
// finds nothing of the calls before.
func TestKeptLibraries(t *testing.T) {
	for name, c := range map[string]struct {
		source string
		kept   bool
	}{
		"variables": {`local n, s = 1, 'x'
			local function add() n = n + 1 s = s .. n return s end
			redis.register_function('f', function(k, a) add() return {add(), n, tostring(add), tostring({})} end)`,
			true},
		"tables": {`local t = {1, 2, 3, a = {b = 1}, [7.5] = 'y'}
			t.self, t.a.up = t, t
			for i = 1, 50 do t['k' .. i] = i end
			local function key() end
			t[key] = 'function'
			redis.register_function('f', function(k, a)
				local all = {}
				for k, v in pairs(t) do all[#all + 1] = tostring(k) .. '=' .. tostring(v) end
				t[#t + 1], t.a.b, t.self.k3 = 4, t.a.b + 1, nil
				return {all, #t, t.a.b, t[key], tostring(t.a.up == t)}
			end)`, true},
		"globals": {`redis.register_function('f', function(k, a)
				local before = tostring(x)
				setfenv(1, {tostring = tostring, x = 'mine'})
				return {before, x}
			end)
			redis.register_function('g', function() end)`, true},
		"iterators": {`local next = ('abc'):gmatch('.') redis.register_function('f', function(k, a) return {next(), next()} end)`, false},
		"long texts": {`local s = ('x'):rep(1000000) redis.register_function('f', function(k, a) return #s end)`,
			false},
		"large": {`local t = {} for i = 1, 20000 do t[i] = i end redis.register_function('f', function(k, a) t[1] = t[1] + 1 return t[1] end)`, false},
	} {
		t.Run(name, func(t *testing.T) {
			source := "#!lua name=x\n" + c.source
			l, err := Load([]byte(source), Options{})
			if err != nil {
				t.Fatal(err)
			}
			if kept := l.heap != nil; kept != c.kept {
				t.Fatalf("kept: %v, want %v", kept, c.kept)
			}
			anew := *l
			anew.heap = nil
			for _, counts := range []bool{true, false, true} {
				call := func(l *Library) string {
					var used int64
					reply := l.Call("f", echo{}, nil, nil, Options{CountLoading: counts, Used: &used})
					return fmt.Sprintf("%q for %d", reply.Append(nil, 3), used)
				}
				if got, want := call(l), call(&anew); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
		})
	}
}
