package script

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"redoubt/internal/redis/resp"
)

var infinity = math.Inf(1)

func sortedNames(m map[string]func(*thread, []value) []value) []string {
	return slices.Sorted(maps.Keys(m))
}

// redisError is an error whose message matches Redis's.
type redisError string

func (r redisError) Error() string { return string(r) }

func refuse(format string, args ...any) error { return redisError(fmt.Sprintf(format, args...)) }

// Program is a compiled script. It is safe for concurrent use.
type Program struct {
	Flags Flags
	proto *proto
}

// Compile compiles an EVAL script. The text of the error is the reply without "ERR ".
func Compile(source []byte) (*Program, error) {
	body := string(source)
	flags, skip, err := shebang(body)
	if err != nil {
		return nil, err
	}
	p, err := compile(body[skip:], "@user_script")
	if err != nil {
		return nil, refuse("Error compiling script (new function): %v", err)
	}
	return &Program{Flags: flags, proto: p}, nil
}

// maxSource bounds the source of a script. The compiled form takes about a hundred times as much memory.
const maxSource = 2 << 20

func compile(source, name string) (*proto, error) {
	chunk := chunkID(name)
	if len(source) > maxSource {
		return nil, refuse("%s: the source has more than %d bytes", chunk, maxSource)
	}
	fn, err := parse(source, chunk)
	if err != nil {
		return nil, err
	}
	c := &compiler{source: name, chunk: chunk}
	return c.function(fn), nil
}

// shebang parses "#!lua flags=a,b" in the first line. It does not skip the line feed, so that line numbers
// stay right.
func shebang(body string) (flags Flags, skip int, err error) {
	if !strings.HasPrefix(body, "#!") {
		return Compat, 0, nil
	}
	skip = strings.IndexByte(body, '\n')
	if skip < 0 {
		return 0, 0, refuse("Invalid script shebang")
	}
	parts, ok := splitArgs(body[:skip])
	if !ok || len(parts) == 0 {
		return 0, 0, refuse("Invalid engine in script shebang")
	}
	if parts[0] != "#!lua" {
		return 0, 0, refuse("Unexpected engine in script shebang: %s", parts[0])
	}
	for _, part := range parts[1:] {
		list, ok := strings.CutPrefix(part, "flags=")
		if !ok {
			return 0, 0, refuse("Unknown lua shebang option: %s", part)
		}
		if list == "" {
			continue
		}
		for name := range strings.SplitSeq(list, ",") {
			flag, ok := flagNamed(name, false)
			if !ok {
				return 0, 0, refuse("Unexpected flag in script shebang: %s", name)
			}
			flags |= flag
		}
	}
	return flags, skip, nil
}

func flagNamed(name string, anyCase bool) (Flags, bool) {
	for _, each := range flagNames {
		if each.name == name || anyCase && strings.EqualFold(each.name, name) {
			return each.flag, true
		}
	}
	return 0, false
}

// splitArgs splits a line at spaces outside quotes, as inline commands are split.
func splitArgs(line string) (parts []string, ok bool) {
	for i := 0; ; {
		for i < len(line) && strings.IndexByte(spaces, line[i]) >= 0 {
			i++
		}
		if i == len(line) {
			return parts, true
		}
		var part strings.Builder
		for i < len(line) && strings.IndexByte(spaces, line[i]) < 0 {
			if line[i] != '"' && line[i] != '\'' {
				part.WriteByte(line[i])
				i++
				continue
			}
			end := strings.IndexByte(line[i+1:], line[i])
			if end < 0 {
				return nil, false
			}
			part.WriteString(line[i+1 : i+1+end])
			i += end + 2
			if i < len(line) && strings.IndexByte(spaces, line[i]) < 0 {
				return nil, false
			}
		}
		parts = append(parts, part.String())
	}
}

// Run runs the script.
func (p *Program) Run(h Host, keys, args [][]byte, o Options) (reply resp.Reply) {
	r := newRun(h, &o)
	defer r.end(o.Name, &reply)
	r.watchMemory()
	r.arguments(keys, args)
	return r.main.protected(value{o: r.newClosure(p.proto, r.env.globals)}, nil, o.Name)
}

// perform runs do in the main thread.
func (r *run) perform(name string, do func(th *thread) resp.Reply) (reply resp.Reply) {
	defer r.end(name, &reply)
	return do(&r.main)
}

// end is deferred after newRun. It turns a panic into the reply, and ends all coroutines that are left. Nothing that
// happens in a script, not even a defect of the interpreter, ends the process.
func (r *run) end(name string, reply *resp.Reply) {
	defect := false
	switch e := recover().(type) {
	case nil:
	case *abort:
		*reply = e.reply
	case *luaError:
		*reply = e.reply(name)
	default:
		*reply = resp.NewError(fmt.Sprintf("ERR internal error of the interpreter: %v", e))
		defect = true
	}
	if r.used != nil {
		*r.used = r.spent()
	}
	r.finish()
	if !defect {
		r.release()
	}
}

// protected calls a function, and converts its result or error to a reply.
func (th *thread) protected(fn value, args []value, name string) resp.Reply {
	ret, failure := th.tryMain(fn, args)
	if failure != nil {
		return failure.reply(name)
	}
	return th.r.reply(first(ret))
}

// tryMain is try for the main function, which no Go function has called.
func (th *thread) tryMain(fn value, args []value) (ret []value, failure *luaError) {
	s := th.save()
	defer func() {
		if r := recover(); r != nil {
			e, ok := r.(*luaError)
			if !ok {
				panic(r)
			}
			th.restore(s)
			failure = e
		}
	}()
	return th.call(fn, args, nil), nil
}

// reply returns the reply for an error that the script has not caught.
func (e *luaError) reply(name string) resp.Reply {
	message := "ERR " + errorText(e.v)
	source := e.source
	line := fmt.Sprint(e.line)
	placed := e.placed
	if t := e.v.table(); t != nil {
		message = "(null)"
		if s, ok := toText(t.field("err")); ok {
			message = s
		}
		if !placed {
			var a, b bool
			source, a = toText(t.field("source"))
			line, b = toText(t.field("line"))
			placed = a && b
		}
	}
	if placed {
		message += fmt.Sprintf(" script: %s, on %s:%s.", name, source, line)
	}
	return resp.NewError(cString(message))
}

// errorText converts an error to a string, without metamethods.
func errorText(v value) string {
	if s, ok := toText(v); ok {
		return s
	}
	switch v.o.(type) {
	case nil:
		return "nil"
	case isBool:
		return fmt.Sprint(v.truth())
	case isNull:
		return "userdata: (nil)"
	}
	return fmt.Sprintf("%s: 0x%012x", typeName(v), identity(v))
}
