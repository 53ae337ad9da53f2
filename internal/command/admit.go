package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// Admit checks a call of a client or a program: the command must exist, the number of arguments must be
// right, and all nodes of the cluster must know the command. It returns the Spec, or nil and the error reply.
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

// CallOf converts a call that Admit has accepted to one for the state machine.
func (s *Spec) CallOf(db int, args [][]byte) fsm.Call {
	if s.Name == "ACL SETUSER" {
		args = hashPasswords(args)
	}
	makes := s.BuildsLargeValue || s.BuildsLargeValueIf != nil && s.BuildsLargeValueIf(args)
	read := !s.MayWrite(args)
	script := s.Flags&RunsScript != 0
	slow := script || read && s.Flags&Fast == 0
	takes := s.takes || s.records
	return fsm.Call{DB: db, Args: args, Read: read, Script: script, Slow: slow, Makes: makes, Takes: takes}
}

// onlyRecords reports whether a command records a fact that its key often has already. Like a pop, it is tried as a
// read, but it delivers no elements.
func onlyRecords(name []byte) bool { return isOption(name, "XACK") || isOption(name, "PFADD") }

// mayBeTried reports whether a command that writes can run within a read: see fsm.Txn.TryWrite. That is not so for a
// command without keys, which changes other parts of the state, nor for one of a program, which may have effects of its
// own. A large value would be built twice.
func (s *Spec) mayBeTried() bool {
	return s.Flags&(Write|Internal|AtNode) == Write && len(s.Keys) > 0 && !s.custom && s.Wrapped == nil &&
		!s.BuildsLargeValue
}

// removesFromKeys reports whether the command deletes keys or elements.
func (s *Spec) removesFromKeys() bool {
	return slices.ContainsFunc(s.Keys, func(k KeySpec) bool { return k.Flags&KeyDelete != 0 })
}

// FirstKey returns the first key of a call whose number of words is right, or nil. It does not allocate, and ignores
// KeysOf.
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
