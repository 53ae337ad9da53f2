package commands

import "redoubt/internal/redis/resp"

// Registrar registers the handlers of one family, which see the server's clients C through the interface N.
type Registrar[C, N any] struct {
	handlers *Handlers[C]
	narrow   func(C) N
}

// Narrow returns a family's Registrar. narrow must be the identity function; the conversion makes the compiler check
// that the server's client type implements the family's interface.
func Narrow[C, N any](handlers *Handlers[C], narrow func(C) N) Registrar[C, N] {
	return Registrar[C, N]{
		handlers: handlers,
		narrow:   narrow,
	}
}

// Add registers the handler of a built-in command, such as "PING" or "CLIENT KILL", with its properties.
func (r Registrar[C, N]) Add(name string, handler Handler[N], properties Properties) {
	h := r.handlers
	switch e := h.find(name); {
	case e == nil:
	case !e.Handled:
		h.mistake("%s has both a handler and a Run function in internal/command: remove one", name)
	case h.byEntry[e.index] != nil:
		h.mistake("%s has two handlers: remove one", name)
	default:
		h.Set(e, r.widen(handler), properties)
	}
}

// AddRest registers one handler for the subcommands of a container that have none yet.
func (r Registrar[C, N]) AddRest(container string, handler Handler[N], properties Properties) {
	h := r.handlers
	if e := h.find(container); e != nil {
		for _, sub := range h.table.Family(e.Spec)[1:] {
			if h.lacks(sub) {
				h.Set(sub, r.widen(handler), properties)
			}
		}
	}
}

// Mark adds properties to a built-in command and all its subcommands, even to those that the engine executes.
func (r Registrar[C, N]) Mark(name string, properties Properties) {
	h := r.handlers
	if e := h.find(name); e != nil {
		for _, member := range h.table.Family(e.Spec) {
			member.mark(properties)
		}
	}
}

func (r Registrar[C, N]) widen(handler Handler[N]) Handler[C] {
	return func(client C, args [][]byte) resp.Reply { return handler(r.narrow(client), args) }
}
