package commands

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/internal/redis/resp"
)

// Handler executes a command of the connection or of the node. args begins with the name of the command, and has the
// declared arity. It is valid only during the call.
type Handler[C any] func(client C, args [][]byte) resp.Reply

// Handlers holds the handlers of the entries of a Table. C is the type of the server's clients.
type Handlers[C any] struct {
	table    *Table
	builtin  map[string]*Entry
	byEntry  []Handler[C]
	mistakes []error
}

// NewHandlers returns an empty set.
func NewHandlers[C any](table *Table) *Handlers[C] {
	h := &Handlers[C]{
		table:   table,
		builtin: map[string]*Entry{},
		byEntry: make([]Handler[C], len(table.all)),
	}
	for _, e := range table.all {
		if !e.Spec.OfProgram() {
			h.builtin[e.Spec.Name] = e
		}
	}
	return h
}

// Set replaces the handler of an entry, which may be that of an application's command.
func (h *Handlers[C]) Set(e *Entry, handler Handler[C], properties Properties) {
	h.byEntry[e.index] = handler
	e.mark(properties)
}

// Call executes a call of a command that is Handled.
func (h *Handlers[C]) Call(e *Entry, client C, args [][]byte) resp.Reply {
	if handler := h.byEntry[e.index]; handler != nil {
		return handler(client, args)
	}
	if isHelp(e) {
		return h.Help(args)
	}
	return ErrNotHere
}

// Help answers a HELP subcommand. Those need no handler.
func (h *Handlers[C]) Help(args [][]byte) resp.Reply {
	return h.table.Specs.Lookup(args[0]).HelpReply()
}

// Check returns an error unless the registered handlers and the built-in commands match. It is for tables without
// commands of an application, since those may replace built-in ones.
func (h *Handlers[C]) Check() error {
	err := errors.Join(h.mistakes...)
	for _, e := range h.table.all {
		if h.lacks(e) && e.Spec.Sub == nil {
			err = errors.Join(err, fmt.Errorf("%s has no handler: call Add(%[1]q, ...) in the Register function of "+
				"its family, as server/internal/commands/doc.go describes", e.Spec.Name))
		}
	}
	return err
}

func (h *Handlers[C]) lacks(e *Entry) bool {
	return e.Handled && h.byEntry[e.index] == nil && !isHelp(e)
}

func isHelp(e *Entry) bool { return strings.HasSuffix(e.Spec.Name, " HELP") }

// find returns the entry of a built-in command, or nil.
func (h *Handlers[C]) find(name string) *Entry {
	e := h.builtin[name]
	if e == nil {
		h.mistake("%s is registered but not declared: add a Spec without Run to internal/command, as "+
			"server/internal/commands/doc.go describes", name)
	}
	return e
}

func (h *Handlers[C]) mistake(format, name string) {
	h.mistakes = append(h.mistakes, fmt.Errorf(format, name))
}

// AlwaysOK is the handler of commands that have nothing to do in Redoubt.
func AlwaysOK[C any](C, [][]byte) resp.Reply { return resp.OK }
