package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// Admit validates a call from a client or the embedding application. The command must exist, be supported by every node
// and have the right arity. Admit returns the Spec, or nil and an error reply.
func (t *Table) Admit(args [][]byte, cluster interface{ Version() uint32 }) (*Spec, resp.Reply) {
	spec, refusal := t.Resolve(args)
	if spec == nil {
		return nil, refusal
	}
	if v := spec.NeedsVersion(args); v > 1 && v > cluster.Version() && !spec.logsNothing {
		return nil, NotYet(spec)
	}
	return spec, refusal
}

// CallOf converts a call accepted by Admit into a state machine call.
func (s *Spec) CallOf(db int, args [][]byte) fsm.Call {
	if s.Name == "ACL SETUSER" {
		args = hashPasswords(args)
	}
	makes := s.BuildsLargeValue || s.BuildsLargeValueIf != nil && s.BuildsLargeValueIf(args)
	read := !s.MayWrite(args)
	script := s.Flags&RunsScript != 0
	slow := script || read && s.Flags&Fast == 0
	takes := s.takes || s.records
	call := fsm.Call{DB: db, Args: args, Read: read, Script: script, Slow: slow, Makes: makes, Takes: takes}
	call.Custom = s.custom && !read
	return call
}

// onlyRecords reports whether a command records something that is often already recorded. Like a pop, it is first tried
// as a read, but it returns no elements.
func onlyRecords(name []byte) bool { return isOption(name, "XACK") || isOption(name, "PFADD") }

// mayBeTried reports whether a write command can run speculatively as a read (see fsm.Txn.TryWrite). Keyless commands
// cannot, because they modify other parts of the state. Custom commands may have side effects, and commands that build
// large values would do the work twice.
func (s *Spec) mayBeTried() bool {
	return s.Flags&(Write|Internal|AtNode) == Write && len(s.Keys) > 0 && !s.custom && s.Wrapped == nil &&
		!s.BuildsLargeValue
}

// removesFromKeys reports whether the command deletes keys or elements.
func (s *Spec) removesFromKeys() bool {
	return slices.ContainsFunc(s.Keys, func(k KeySpec) bool { return k.Flags&KeyDelete != 0 })
}

// FirstKey returns the first key of a call with valid arity, or nil. It ignores KeysOf and does not allocate.
func (s *Spec) FirstKey(args [][]byte) []byte {
	if len(s.Keys) > 0 {
		if first, last, ok := s.Keys[0].bounds(args); ok && first <= last {
			return args[first]
		}
	}
	return nil
}

// MayWrite reports whether a call may write. It searches all arguments for the options in WritesWith, so a key or a
// value with the name of such an option also makes the call a write.
func (s *Spec) MayWrite(args [][]byte) bool {
	if s.WritesWith == nil || !s.Flags.IsWrite() {
		return s.Flags.IsWrite()
	}
	return slices.ContainsFunc(args[1:], func(arg []byte) bool {
		return slices.ContainsFunc(s.WritesWith, func(option string) bool { return isOption(arg, option) })
	})
}
