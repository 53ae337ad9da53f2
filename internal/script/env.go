package script

import "slices"

// environment holds the tables of the libraries, which are read-only and shared by all runs.
type environment struct {
	globals    *table // for EVAL
	functions  *table // for functions of libraries
	loading    *table // for a library while it is loaded
	stringMeta *table
}

// base defines Redis's globals, and extended adds Valkey's. See Options.ValkeyNames.
var base, extended *environment

func init() {
	b := builder{&run{state: state{fuel: 1 << 40}}}
	base = newEnvironment(b)
	extended = &environment{
		globals:    b.withValkeyNames(base.globals),
		functions:  b.withValkeyNames(base.functions),
		loading:    b.withValkeyNames(base.loading),
		stringMeta: base.stringMeta,
	}
}

// builder creates the shared tables. All objects in them get their identities before the first run.
type builder struct{ r *run }

func newEnvironment(b builder) *environment {
	e := &environment{}
	e.globals = b.environment(e, true)
	e.functions = b.environment(nil, false)
	api := b.table()
	b.functions(api, map[string]func(*thread, []value) []value{"register_function": registerFunction})
	b.logging(api)
	b.protect(api)
	e.loading = b.table()
	b.set(e.loading, "redis", value{o: api})
	b.protect(e.loading)
	for _, t := range []*table{e.globals, e.functions, e.loading} {
		lock(b.r, t)
	}
	return e
}

// withValkeyNames returns a copy of a table of globals in which server is another name for redis.
func (b builder) withValkeyNames(globals *table) *table {
	api := writableCopy(globals.field("redis").table())
	b.set(api, "SERVER_NAME", text("valkey"))
	b.set(api, "VALKEY_VERSION", text(valkeyVersion))
	b.set(api, "VALKEY_VERSION_NUM", number(valkeyVersionNumber))
	g := writableCopy(globals)
	b.set(g, "redis", value{o: api})
	b.set(g, "server", value{o: api})
	if !g.field("_G").isNil() {
		b.set(g, "_G", value{o: g})
	}
	if handler := g.field("__redis__err__handler"); !handler.isNil() {
		b.set(g, "__server__err__handler", handler)
	}
	lock(b.r, g)
	return g
}

// writableCopy returns a shallow copy. It can keep the identity of t, because no run sees both.
func writableCopy(t *table) *table {
	own := *t
	own.array = slices.Clone(t.array)
	own.nodes = slices.Clone(t.nodes)
	own.readonly = false
	return &own
}

// firstID is the first identity of objects that a run creates. Shared objects have lower ones.
const firstID = 1 << 16

func (b builder) table() *table { return &table{id: b.r.id()} }

func (b builder) set(t *table, name string, v value) { t.set(b.r, value{o: constant(name)}, v) }

func (b builder) functions(t *table, functions map[string]func(*thread, []value) []value) {
	for _, name := range sortedNames(functions) {
		b.set(t, name, value{o: &native{name: name, fn: functions[name], id: b.r.id(), lean: lean[name]}})
	}
}

// lean lists the functions that either do not read their entire string arguments or charge for them on their own. This
// way, a script that reads a long string byte by byte is not charged for the whole string each time.
var lean = map[string]bool{
	"byte": true, "len": true, "sub": true, "find": true, "match": true, "gmatch": true, "gsub": true, "type": true,
	"tostring": true, "select": true, "insert": true, "assert": true, "error": true, "call": true,
	"pcall": true, "xpcall": true,
	"create": true, "resume": true, "wrap": true, "yield": true, "unpack": true, "unpack_one": true,
	"unpack_limit": true,
	"log":          true, "setmetatable": true, "decode": true, "encode": true,
}

// protect makes it an error to read a missing field of a table.
func (b builder) protect(t *table) {
	t.meta = b.table()
	b.set(t.meta, "__index", value{o: &native{name: "__index", fn: undefined, id: b.r.id()}})
}

func undefined(th *thread, args []value) []value {
	if len(args) != 2 {
		th.fail("Wrong number of arguments to luaProtectedTableError")
	}
	name, ok := toText(args[1])
	if !ok {
		th.fail("Second argument to luaProtectedTableError must be a string or number")
	}
	if args[0].table() == th.r.env.globals {
		if v := th.r.argument(name); !v.isNil() {
			return th.ret(v)
		}
	}
	th.fail("Script attempted to access nonexistent global variable '%s'", cString(name))
	return nil
}

// lock makes a table read-only, and all tables that it refers to.
func lock(r *run, t *table) {
	if t.readonly {
		return
	}
	t.readonly = true
	for k, v, more, _ := t.next(r, nilValue); more; k, v, more, _ = t.next(r, k) {
		if s := k.str(); s != nil {
			s.sum()
		}
		if inner := v.table(); inner != nil {
			lock(r, inner)
		}
	}
	if t.meta != nil {
		lock(r, t.meta)
	}
}

func (b builder) environment(e *environment, eval bool) *table {
	g := b.table()
	b.functions(g, baseFunctions)
	b.set(g, "_G", value{o: g})
	b.set(g, "_VERSION", text("Lua 5.1"))
	for _, lib := range []struct {
		name      string
		functions map[string]func(*thread, []value) []value
	}{
		{"table", tableFunctions}, {"string", stringFunctions}, {"math", mathFunctions},
		{"coroutine", coroutineFunctions},
		{"cjson", jsonFunctions}, {"struct", structFunctions}, {"cmsgpack", msgpackFunctions}, {"bit", bitFunctions},
		{"redis", redisFunctions},
	} {
		t := b.table()
		b.functions(t, lib.functions)
		b.set(g, lib.name, value{o: t})
	}
	b.constants(g)
	api := g.field("redis").table()
	b.logging(api)
	for _, c := range []struct {
		name string
		n    float64
	}{{"REPL_NONE", 0}, {"REPL_AOF", 1}, {"REPL_SLAVE", 2}, {"REPL_REPLICA", 2}, {"REPL_ALL", 3}} {
		b.set(api, c.name, number(c.n))
	}
	if eval {
		b.functions(api, debugFunctions)
		b.functions(g, map[string]func(*thread, []value) []value{"__redis__err__handler": errorHandler})
		e.stringMeta = b.table()
		b.set(e.stringMeta, "__index", g.field("string"))
		lock(b.r, e.stringMeta)
	}
	b.protect(g)
	return g
}

func (b builder) constants(g *table) {
	m := g.field("math").table()
	b.set(m, "pi", number(3.141592653589793))
	b.set(m, "huge", value{o: isNumber{}, n: infinity})
	b.set(m, "mod", m.field("fmod"))
	s := g.field("string").table()
	b.set(s, "gfind", s.field("gmatch"))
	j := g.field("cjson").table()
	b.set(j, "null", nullValue)
	b.set(j, "_NAME", text("cjson"))
	b.set(j, "_VERSION", text("2.1.0"))
	p := g.field("cmsgpack").table()
	b.set(p, "_NAME", text("cmsgpack"))
	b.set(p, "_VERSION", text("lua-cmsgpack 0.4.0"))
	b.set(p, "_COPYRIGHT", text("Copyright (C) 2012, Redis Ltd."))
	b.set(p, "_DESCRIPTION", text("MessagePack C implementation for Lua"))
}

// The versions of Redis and Valkey that scripts see.
const (
	version       = "7.2.6"
	versionNumber = 0x070206

	valkeyVersion       = "9.1.2"
	valkeyVersionNumber = 0x090102
)

func (b builder) logging(api *table) {
	b.functions(api, map[string]func(*thread, []value) []value{"log": redisLog})
	for i, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		b.set(api, name, number(float64(i)))
	}
	b.set(api, "REDIS_VERSION", text(version))
	b.set(api, "REDIS_VERSION_NUM", number(versionNumber))
}
