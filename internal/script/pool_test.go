package script

import (
	"runtime"
	"testing"

	"redoubt/internal/redis/resp"
)

func mustCompile(t *testing.T, source string) *Program {
	t.Helper()
	p, err := Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// hostFunc is a Host that passes the commands to a function.
type hostFunc struct {
	canned
	call func(args [][]byte)
}

func (h hostFunc) Call(args [][]byte) (resp.Reply, int64) {
	h.call(args)
	return resp.OK, 0
}

// TestResultsOutliveTheRun keeps a reply, the argument of a command and a library while other runs reuse the memory.
func TestResultsOutliveTheRun(t *testing.T) {
	var kept []byte
	host := hostFunc{call: func(args [][]byte) { kept = args[1] }}
	p := mustCompile(t,
		`local t = {a = 1, b = 2, ARGV[1] .. 1} redis.call('x', t[1]) return (function() return {t[1], ARGV[1]} end)()`)
	l, err := Load([]byte(
		"#!lua name=l\nlocal t = {a = 'x' .. 1} redis.register_function('f', function() return t.a end)"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	reply := p.Run(host, nil, [][]byte{[]byte("first")}, Options{})
	argument := kept
	for range 200 {
		p.Run(host, nil, [][]byte{[]byte("later")}, Options{})
	}
	got := string(reply.Append(nil, 2)) + string(argument) + l.Call("f", host, nil, nil, Options{}).Text
	if want := "*2\r\n$6\r\nfirst1\r\n$5\r\nfirst\r\nfirst1x1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestDroppedValuesAreFreed fills and drops tables that were created in the first instructions of a run. The limit of
// memory no longer counts them, so nothing may keep them.
func TestDroppedValuesAreFreed(t *testing.T) {
	var live []int64
	host := hostFunc{call: func([][]byte) {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		live = append(live, int64(m.HeapAlloc))
	}}
	mustCompile(t, `
		local all = {} for i = 1, 32 do all[i] = {} end
		redis.call('x')
		for i = 1, 32 do all[i][1] = ('x'):rep(1e6) all[i] = nil end
		redis.call('x')`).Run(host, nil, nil, Options{})
	if len(live) != 2 || live[1]-live[0] > 8<<20 {
		t.Errorf("live bytes before and after: %v", live)
	}
}

// TestNestedRepliesReserveLittle returns a long table whose first element is the table itself. The run ends before it
// has paid for any other element, so it must not have prepared for them at each level.
func TestNestedRepliesReserveLittle(t *testing.T) {
	p := mustCompile(t, `local t = {} for i = 1, 1000 do t[i] = i end t[1] = t return t`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p.Run(hostFunc{}, nil, nil, Options{Limits: Limits{Instructions: 30_000}})
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 20<<20 {
		t.Errorf("%d MB were allocated", allocated>>20)
	}
}
