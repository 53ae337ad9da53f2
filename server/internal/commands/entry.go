package commands

import (
	"slices"
	"strings"

	"redoubt/internal/command"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/monitoring/stats"
)

// Entry describes how the server dispatches a command. Only Stats changes once the server is running.
type Entry struct {
	Spec *command.Spec
	// upper and lower are the spellings of the command name that Fits matches. They are empty if a call may be rejected
	// despite a correct name and arity.
	upper, lower string

	// These follow from the Spec.
	Handled    bool // is executed by a handler in the client's goroutine, not by the engine
	Write      bool
	Replicates bool // waits during CLIENT PAUSE WRITE, like what Redis sends to its replicas
	Script     bool // runs a script
	Guarded    bool // is Handled, and must be checked against up-to-date users
	Quick      bool // takes little time outside the log, so an event loop may execute a call that need not wait
	Borrows    bool // outside the log, nothing keeps the arguments of a call after its reply
	Hidden     bool // is not shown by MONITOR
	MayRoute   bool // some calls go to other shards even if the client speaks Cluster

	// These are the Properties of the same names.
	Slow            bool
	AboutNode       bool
	RelaysItself    bool
	AboutAllNodes   bool
	ShowsNode       bool
	Diagnoses       bool
	Routed          bool
	NeverQueued     bool
	Subscribes      bool
	Publishes       bool
	WhileSubscribed bool
	ChangesUsers    bool
	Audience        Audience

	mayBeAudited bool // see IsAudited
	properties   Properties
	index        int // in Table.all, and in Handlers.byEntry

	Stats stats.Command
}

// collections lists the categories whose reads are charged per element, so the engine can decline long reads early.
var collections = []command.Category{
	command.CategoryHash, command.CategoryList, command.CategorySet, command.CategoryZSet, command.CategoryStream,
	command.CategoryJSON,
}

func newEntry(spec *command.Spec) *Entry {
	e := &Entry{
		Spec:     spec,
		Handled:  spec.Run == nil,
		Write:    spec.Flags.IsWrite(),
		Script:   spec.Flags&command.RunsScript != 0,
		MayRoute: router.MayRouteForAll(spec),
	}
	e.Replicates = e.Write
	if !spec.OfProgram() { // an application's command may have the name of a built-in one
		e.Replicates = e.Write && !strings.HasPrefix(spec.Name, "SCRIPT ") || command.MayReplicate(spec.Name)
	}
	e.Hidden = !e.Script && spec.Flags&(command.Admin|command.SkipMonitor) != 0
	e.Guarded = e.Handled &&
		(spec.Flags&(command.Admin|command.PubSub) != 0 || spec.ACLCategories&command.ACLDangerous != 0)
	e.mayBeAudited = isAudited(spec) || spec.Wrapped != nil
	e.mark(Plain)
	return e
}

// mark adds properties, and updates the fields that depend on them.
func (e *Entry) mark(added Properties) {
	e.properties |= added
	p, spec := e.properties, e.Spec
	e.Slow = p&(Slow|ChangesUsers) != 0 || !e.Handled && spec.Flags&command.Scan != 0
	e.AboutNode = e.Handled && p&AboutNode != 0 && p&AboutData == 0
	e.RelaysItself = p&RelaysItself != 0
	e.AboutAllNodes = p&AboutAllNodes != 0
	e.ShowsNode = p&ShowsNode != 0
	e.Diagnoses = p&(Diagnoses|ShowsNode) != 0
	e.Routed = p&Routed != 0
	e.NeverQueued = p&NeverQueued != 0
	e.Subscribes = p&Subscribes != 0
	e.Publishes = p&Publishes != 0
	e.WhileSubscribed = p&WhileSubscribed != 0
	e.ChangesUsers = p&ChangesUsers != 0
	e.Audience = p.audience()
	e.Quick = !e.Handled && !e.Slow && spec.WritesWith == nil &&
		(e.Write || e.Script || spec.Flags&command.Fast != 0 || slices.Contains(collections, spec.Category))
	e.Borrows = e.Quick && len(spec.Keys) > 0 && spec.Wait == nil && !e.MayRunScript() && !spec.OfProgram() &&
		!spec.BuildsLargeValue && spec.BuildsLargeValueIf == nil
}

// Fits reports whether a call is a well-formed call of this command, without a lookup. It may return false for a
// well-formed call. e may be nil.
func (e *Entry) Fits(args [][]byte) bool {
	return e != nil && e.upper != "" && (string(args[0]) == e.upper || string(args[0]) == e.lower) &&
		(len(args) == e.Spec.Arity || e.Spec.Arity < 0 && len(args) >= -e.Spec.Arity)
}

// WorksLoading reports whether the command can run on a node that is still missing part of the log.
func (e *Entry) WorksLoading() bool {
	return e.Handled && e.Spec.Flags&command.Loading != 0 && e.Spec.Flags&command.PubSub == 0
}

// MayRunScript reports whether the command runs a script, or wraps a command that may.
func (e *Entry) MayRunScript() bool { return e.Script || e.Spec.Wrapped != nil }

// IsScan reports whether the command is SCAN.
func (e *Entry) IsScan() bool { return e.Spec.Name == "SCAN" }

// IsQuick is Quick for an entry that may be nil.
func (e *Entry) IsQuick() bool { return e != nil && e.Quick }

// Waits returns what a call waits for if it finds nothing, and whether it waits at all.
func (e *Entry) Waits(args [][]byte) (what command.Waiting, ok bool) {
	if e.Spec.Wait == nil || e.Handled {
		return what, false
	}
	return e.Spec.Wait(args)
}

// MayWait reports whether a call waits if it finds nothing.
func (e *Entry) MayWait(args [][]byte) bool {
	_, ok := e.Waits(args)
	return ok
}

// NeedsData reports whether Redis rejects the command from a client in MONITOR mode.
func (e *Entry) NeedsData() bool {
	return e.Script || e.Spec.Flags&(command.Write|command.ReadOnly) != 0 || e.Publishes
}

// ConcernsConnection reports whether the command is about connections or their transactions.
func (e *Entry) ConcernsConnection() bool {
	return e.Spec.Category == command.CategoryConnection || e.Spec.Category == command.CategoryTransactions ||
		e.Spec.ACLCategories&command.ACLConnection != 0
}

// SetsOtherUser reports whether a call changes a user other than the caller. Such calls may share a request with
// each other, since a pipeline may create thousands of users. They cannot share one with calls on data, which
// would have to be checked against the new rules.
func (e *Entry) SetsOtherUser(args [][]byte, caller string) bool {
	return e.Spec.Name == "ACL SETUSER" && string(args[2]) != caller
}
