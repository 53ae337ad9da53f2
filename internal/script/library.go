package script

import (
	"errors"
	"strings"

	"redoubt/internal/redis/resp"
)

// Function is a function of a library.
type Function struct {
	Name        string
	Description string
	HasDesc     bool // a description was given
	Flags       Flags
}

// Library is a compiled library of FUNCTION LOAD. It is safe for concurrent use: each call starts with the
// variables as they were after loading, and leaves no changes behind.
type Library struct {
	Name      string
	Functions []Function // in the order of registration
	proto     *proto
	heap      *heap // nil: each call loads the library anew
}

// loading holds the functions that a library registers while it is loaded.
type loading struct {
	env       *table
	open      bool
	functions []Function
	callbacks map[string]value
}

// ErrLimit is the error of Load for a library that was ended by its Limits.
var ErrLimit = errors.New("script exceeded its limit")

// Load compiles a library and registers its functions. The text of the error is the reply without "ERR ".
// Calls of the library must have the same Options.ValkeyNames.
func Load(source []byte, o Options) (*Library, error) {
	name, body, err := header(string(source))
	if err != nil {
		return nil, err
	}
	p, err := compile(body, "@user_function")
	if err != nil {
		return nil, refuse("Error compiling function: %v", err)
	}
	l := &Library{Name: name, proto: p}
	host := &loadHost{}
	r := newRun(host, &o)
	r.spares.close() // the heap outlives the run
	var found *loading
	reply := r.perform("", func(th *thread) resp.Reply {
		before := r.left + r.fuel
		failure := th.load(l)
		found = r.loading
		if failure != nil {
			message := "ERR " + errorText(failure.v)
			if t := failure.v.table(); t != nil {
				message, _ = toText(t.field("err"))
			}
			return resp.NewError("ERR Error registering functions: " + cString(message))
		}
		if !host.spoke {
			l.heap = keepHeap(r, before-r.left-r.fuel)
		}
		return resp.OK
	})
	if IsLimit(reply.Cause) {
		return nil, ErrLimit
	}
	if reply.IsError() {
		return nil, errors.New(strings.TrimPrefix(reply.Text, "ERR "))
	}
	if len(found.functions) == 0 {
		return nil, refuse("No functions registered")
	}
	l.Functions = found.functions
	return l, nil
}

// loadHost is the Host while a library is loaded, which must not call commands.
type loadHost struct {
	spoke bool // the library logged a message, which every call must repeat
}

func (*loadHost) Call([][]byte) (resp.Reply, int64) {
	return resp.NewError("ERR no command can be called here"), 0
}
func (*loadHost) Allowed([][]byte) (allowed, known bool) { return false, false }
func (s *loadHost) Log(int, string)                      { s.spoke = true }
func (*loadHost) SetRESP(int)                            {}

// header parses "#!lua name=x".
func header(source string) (name, body string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return "", "", refuse("Missing library metadata")
	}
	end := strings.IndexByte(source, '\n')
	if end < 0 {
		return "", "", refuse("Invalid library metadata")
	}
	parts, ok := splitArgs(source[:end])
	if !ok || len(parts) == 0 {
		return "", "", refuse("Invalid library metadata")
	}
	engine := strings.TrimPrefix(parts[0], "#!")
	named := false
	for _, part := range parts[1:] {
		if len(part) < 5 || !strings.EqualFold(part[:5], "name=") {
			return "", "", refuse("Invalid metadata value given: %s", part)
		}
		if named {
			return "", "", refuse("Invalid metadata value, name argument was given multiple times")
		}
		name, named = part[5:], true
	}
	switch {
	case !named:
		return "", "", refuse("Library name was not given")
	case !goodName(name):
		return "", "",
			refuse("Library names can only contain letters, numbers, " +
				"or underscores(_) and must be at least one character long")
	case !strings.EqualFold(engine, "lua"):
		return "", "", refuse("Engine '%s' not found", engine)
	}
	return name, source[end:], nil
}

func goodName(name string) bool {
	for _, c := range []byte(name) {
		if !isAlnum(int(c)) {
			return false
		}
	}
	return name != ""
}

// load runs the source of a library, in an environment in which redis has only register_function, log and the
// like.
func (th *thread) load(l *Library) *luaError {
	r := th.r
	meta := &table{id: r.id(), readonly: true}
	meta.set(r, value{o: keyIndex}, value{o: r.env.loading})
	env := &table{id: r.id(), meta: meta, readonly: true}
	r.loading = &loading{env: env, open: true, callbacks: map[string]value{}}
	_, failure := th.tryMain(value{o: &closure{proto: l.proto, env: env, id: r.id()}}, nil)
	r.loading.open = false
	meta.set(r, value{o: keyIndex}, value{o: r.env.functions})
	return failure
}

// loadingLimit exceeds the instructions that any accepted library needs to register its functions.
const loadingLimit = 1 << 40

// Call calls a function of the library.
func (l *Library) Call(function string, h Host, keys, args [][]byte, o Options) resp.Reply {
	r := newRun(h, &o)
	if l.heap == nil {
		r.spares.close() // loading may take long, and is not counted as spent
	}
	left := r.left
	r.left = loadingLimit
	return r.perform(function, func(th *thread) resp.Reply {
		if l.heap != nil {
			r.restore(l.heap, function)
		} else if failure := th.load(l); failure != nil {
			return resp.NewError("ERR Error registering functions: " + errorText(failure.v))
		}
		if o.CountLoading {
			left = max(0, left-(loadingLimit-r.left-r.fuel))
		}
		r.left = left
		r.fuel = 0
		r.random = seed(0)
		r.watchMemory()
		fn, ok := r.loading.callbacks[function]
		if !ok {
			return resp.NewError("ERR Function not found")
		}
		r.arguments(keys, args)
		return th.protected(fn, []value{r.keys, r.argv}, function)
	})
}

func registerFunction(th *thread, args []value) []value {
	l := th.r.loading
	if l == nil || !l.open {
		th.failRedis("redis.register_function can only be called on FUNCTION LOAD command")
	}
	if len(args) < 1 || len(args) > 2 {
		th.failRedis("wrong number of arguments to redis.register_function")
	}
	var f Function
	var callback value
	if len(args) == 1 {
		f, callback = th.namedFunction(args[0])
	} else {
		name, ok := toText(args[0])
		if !ok {
			th.failRedis("first argument to redis.register_function must be a string")
		}
		if !args[1].isFunction() {
			th.failRedis("second argument to redis.register_function must be a function")
		}
		f.Name, callback = name, args[1]
	}
	if !goodName(f.Name) {
		th.failRedis("Library names can only contain letters, numbers, " +
			"or underscores(_) and must be at least one character long")
	}
	if _, taken := l.callbacks[f.Name]; taken {
		th.failRedis("Function already exists in the library")
	}
	l.callbacks[f.Name] = callback
	l.functions = append(l.functions, f)
	return nil
}

// namedFunction parses the arguments of register_function if they are a table.
func (th *thread) namedFunction(v value) (f Function, callback value) {
	t := v.table()
	if t == nil {
		th.failRedis("calling redis.register_function with a single argument is only applicable to Lua table " +
			"(representing named arguments).")
	}
	named := false
	for k, v, more, _ := t.next(th.r, nilValue); more; k, v, more, _ = t.next(th.r, k) {
		key, ok := toText(k)
		if !ok {
			th.failRedis("named argument key given to redis.register_function is not a string")
		}
		s, isText := toText(v)
		switch strings.ToLower(cString(key)) {
		case "function_name":
			if !isText {
				th.failRedis("function_name argument given to redis.register_function must be a string")
			}
			f.Name = s
			named = true
		case "description":
			if !isText {
				th.failRedis("description argument given to redis.register_function must be a string")
			}
			f.Description = s
			f.HasDesc = true
		case "callback":
			if !v.isFunction() {
				th.failRedis("callback argument given to redis.register_function must be a function")
			}
			callback = v
		case "flags":
			f.Flags = th.functionFlags(v)
		default:
			th.failRedis("unknown argument given to redis.register_function")
		}
	}
	if !named {
		th.failRedis("redis.register_function must get a function name argument")
	}
	if callback.isNil() {
		th.failRedis("redis.register_function must get a callback argument")
	}
	return f, callback
}

func (th *thread) functionFlags(v value) (flags Flags) {
	t := v.table()
	if t == nil {
		th.failRedis("flags argument to redis.register_function must be a table representing function flags")
	}
	for i := 1; ; i++ {
		v := th.index(value{o: t}, number(float64(i)), nil)
		if v.isNil() {
			return flags
		}
		name, ok := toText(v)
		flag, known := flagNamed(cString(name), true)
		if !ok || !known {
			th.failRedis("unknown flag given")
		}
		flags |= flag
	}
}
