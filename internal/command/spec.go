package command

import (
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

// Spec declares a command. Dispatch, COMMAND and docs/reference/commands.md all derive from it. A Spec must not be
// modified after it is passed to NewTable. The package comment explains how to add one.
type Spec struct {
	// Name is the upper-case command name. A subcommand's name includes its parent's, as in "OBJECT FREQ".
	Name string
	// Arity is the argument count, including the command and subcommand names. -n means at least n.
	Arity int
	// Syntax describes the arguments, for example "key field [NX | XX]": see syntax.go. COMMAND DOCS shows it, and
	// tests generate calls from it.
	Syntax string
	Flags  Flags
	Keys   Keys
	// Category is the chapter of docs/reference/commands.md. It implies the ACL category of the same name, if there is
	// one.
	Category      Category
	ACLCategories ACLCategories // those that neither Category nor Flags imply
	// Since is the Origin release that introduced the command. Use sinceNextRelease for a new Redoubt command.
	Since string
	// Version is the cluster version that introduced the command, or 0 for the first release. Until the cluster reaches
	// it, the command is rejected and is invisible to scripts and ACL rules. See docs/internals/design/versions.md.
	Version uint32
	// VersionOf returns the cluster version required by a call's options, for commands that gained options later. Below
	// that version scripts get a syntax error, as they would from an older build.
	VersionOf func(args [][]byte) uint32

	Summary    string // one sentence
	Complexity string
	Tips       []string // hints for cluster clients, in Redis's words

	DeprecatedSince string
	ReplacedBy      string // what the documentation recommends instead

	// Origin describes which server defines the command. Subcommands inherit it.
	Origin Origin
	// Differs says in one sentence how the command differs from Redis's; empty for most.
	Differs string
	// Help holds the HELP output: a "NAME <args>" line followed by an indented description.
	Help []string
	// Sub lists the subcommands. If it is set, the command is a container that dispatches to them.
	Sub []Spec

	// Run executes the call on the keyspace: see the package comment for its contract. It is nil for commands
	// that package server executes.
	Run func(tx *fsm.Txn, args [][]byte) resp.Reply

	// Wait describes what a call blocks on after Run returns null outside a transaction. ok is false if this call does
	// not block. Wait is nil for commands that never block.
	Wait func(args [][]byte) (w Waiting, ok bool)

	// WritesWith lists the options that make the command write, such as STORE. A call without any of them only reads,
	// and is not logged.
	WritesWith []string

	// BuildsLargeValue marks a command that builds a value from other keys or from a payload. If the value is large,
	// the node builds it outside the log: see fsm.Draft.
	BuildsLargeValue bool
	// BuildsLargeValueIf, if set, restricts BuildsLargeValue to matching calls.
	BuildsLargeValueIf func(args [][]byte) bool
	// BuildsLargeValueUntil is the cluster version from which the command works in place instead, or 0.
	BuildsLargeValueUntil uint32
	// BytesNeeded estimates how many bytes of pages a call that builds a value reads, if it may need only a part of its
	// sources. It only reads. Since it merely decides where the call runs, a change needs no gate.
	BytesNeeded func(tx *fsm.Txn, args [][]byte) int64

	// Elements locates the arguments that name elements of a collection, so that their pages are prefetched. It is
	// optional.
	Elements elementArgs

	// KeysOf locates a call's keys when Keys cannot express their positions or access flags.
	KeysOf func(args [][]byte) []Key

	// anySlot selects the calls that any shard answers, although Keys names one of their arguments.
	anySlot func(args [][]byte) bool

	// Wrapped resolves the inner command of a wrapper such as ONCE. Key and permission checks cover both commands. It
	// returns an error reply if the inner command is unknown or cannot be wrapped.
	Wrapped   func(args [][]byte) (*Spec, resp.Reply)
	wrappedAt int // index of the name of the wrapped command

	// Func implements a custom command, in place of Run; see Tx. An error or panic rolls back the call's writes. Write
	// commands run one at a time, while read-only commands may run concurrently.
	Func func(tx *Tx, args [][]byte) resp.Reply
	// Added is the version of the application's command set that introduced this command, starting from 0. Like
	// Version, it makes rolling upgrades safe.
	Added uint32

	// gatesOptions is set if Run itself rejects options gated by VersionOf, because other errors take precedence.
	gatesOptions bool
	// logsNothing admits calls before the cluster has reached Version. Only the ACL rules that name the command have to
	// wait.
	logsNothing bool
	// passesFence exempts a write from the write fence, although it is rejected while the cluster follows a server.
	passesFence bool

	custom   bool   // registered by the embedding application
	records  bool   // see onlyRecords
	takes    bool   // see fsm.Call.Takes
	fullName string // as Redis prints it: "object|freq"
	rule     *acl.Command
	effects  effects
}

// Origin is the server that defines a command.
type Origin uint8

// The origins of commands.
const (
	// Redis72 is Redis 7.2 or earlier. test/suites/compat compares these commands with recorded replies of that server.
	Redis72 Origin = iota
	// LaterRedis is a release of Redis after 7.2.
	LaterRedis
	// OtherServer is a relative of Redis, such as Valkey or redis-sentinel. Spec.Differs names it.
	OtherServer
	// RedoubtOnly marks commands that no other server has.
	RedoubtOnly
)

// sinceNextRelease is the Since of the commands that Redoubt adds in its next release.
//
//lint:ignore U1000 a release may have no new command
const sinceNextRelease = "0.12.0"

// FullName returns the name as Redis prints it: in lower case, with a bar before the subcommand ("object|freq").
func (s *Spec) FullName() string { return s.fullName }

// CheckArity returns Redis's wrong-number-of-arguments error, or the zero Reply if the arity is valid.
func (s *Spec) CheckArity(args [][]byte) resp.Reply {
	if s.arityFits(len(args)) {
		return resp.Reply{}
	}
	return wrongArity(s.fullName)
}

func (s *Spec) arityFits(words int) bool {
	if s.Arity < 0 {
		return words >= -s.Arity
	}
	return words == s.Arity
}

// limitOptions makes the command reject options from later cluster versions, as an older build would.
func (s *Spec) limitOptions() {
	if s.VersionOf == nil || s.Run == nil || s.gatesOptions {
		return
	}
	run, versionOf := s.Run, s.VersionOf
	s.Run = func(tx *fsm.Txn, args [][]byte) resp.Reply {
		if versionOf(args) > tx.Version() {
			return errSyntax
		}
		return run(tx, args)
	}
}

// sub finds a subcommand by its own name, ignoring case. It returns nil if there is none.
func (s *Spec) sub(name []byte) *Spec {
	for i := range s.Sub {
		own := s.Sub[i].Name[len(s.Name)+1:]
		if strings.EqualFold(own, string(name)) {
			return &s.Sub[i]
		}
	}
	return nil
}

// Flags describe what a command does and when it may run. The bit order matches COMMAND INFO and feeds into
// Fingerprint, so new flags must be appended.
type Flags uint32

// Redis's flags, followed by Redoubt-specific flags that are hidden from clients.
const (
	Write    Flags = 1 << iota // may change the keyspace: goes through the log
	ReadOnly                   // reads the keyspace
	DenyOOM                    // refused when memory is short
	Admin
	PubSub
	NoScript
	Blocking
	Loading // allowed while the data set is being loaded
	Stale   // allowed on a node that has lost its cluster
	SkipMonitor
	SkipSlowlog
	Fast
	NoAuth
	NoMandatoryKeys // a call without keys is valid
	NoAsyncLoading
	NoMulti // not allowed inside a transaction
	MovableKeys
	AllowBusy

	Internal    // proposed by the nodes themselves, unknown to clients
	Scan        // walks a whole database: runs on a snapshot, never in one request with writes
	AtNode      // uses the keyspace but has no Run: the node executes it as several other calls
	WriteSystem // changes scripts, users or sessions: goes through the log, as with Write
	ReadSystem  // reads scripts, users or sessions, as with ReadOnly
	RunsScript  // goes through the log, or is a read if the script turns out to write nothing; see Scripts
	KeyMisses   // writes, and reports keys that are missing (event keymiss), as reads do
	NoKeyMisses // reads, and does not report missing keys

	WhileFollowing // not a client write, so allowed while the cluster follows a server
)

var flagNames = []string{
	"write", "readonly", "denyoom", "admin", "pubsub", "noscript", "blocking",
	"loading", "stale", "skip_monitor", "skip_slowlog", "fast", "no_auth", "no_mandatory_keys",
	"no_async_loading", "no_multi",
	"movablekeys", "allow_busy",
}

// IsWrite reports whether calls may be in the log.
func (f Flags) IsWrite() bool { return f&(Write|WriteSystem) != 0 }

// readsKeys reports whether lookups count as reads of the keys (INFO's keyspace_hits), and whether missing keys
// are reported.
func (f Flags) readsKeys() (count, report bool) {
	count = f&KeyMisses != 0 || f&(ReadOnly|Internal) == ReadOnly
	return count, count && f&NoKeyMisses == 0
}

// Names returns Redis's names of the flags that clients see.
func (f Flags) Names() []string { return names(uint32(f), flagNames) }

// Category is the chapter of the documentation that a command is in. COMMAND DOCS calls it "group".
type Category string

// Redis's categories.
const (
	CategoryString       Category = "string"
	CategoryBitmap       Category = "bitmap"
	CategoryHLL          Category = "hyperloglog"
	CategoryHash         Category = "hash"
	CategoryList         Category = "list"
	CategorySet          Category = "set"
	CategoryZSet         Category = "sorted-set"
	CategoryGeo          Category = "geo"
	CategoryStream       Category = "stream"
	CategoryJSON         Category = "json"
	CategorySearch       Category = "search"
	CategoryBloom        Category = "bf"
	CategoryGeneric      Category = "generic"
	CategoryServer       Category = "server"
	CategoryConnection   Category = "connection"
	CategoryCluster      Category = "cluster"
	CategorySentinel     Category = "sentinel"
	CategoryPubSub       Category = "pubsub"
	CategoryScripting    Category = "scripting"
	CategoryTransactions Category = "transactions"
	CategoryCustom       Category = "custom" // the default for custom commands
)

// Module is a Redis module whose commands are built into Redoubt.
type Module struct {
	Name     string
	Category Category
}

// Modules lists the built-in modules.
var Modules = []Module{{"ReJSON", CategoryJSON}, {"search", CategorySearch}, {"bf", CategoryBloom}}

// ACLCategories is a set of ACL categories such as @read. The bits follow Redis's listing order.
type ACLCategories uint32

// Redis 7.2's ACL categories, followed by the categories for the built-in Redis 8.0 modules.
const (
	ACLKeyspace ACLCategories = 1 << iota
	ACLRead
	ACLWrite
	ACLSet
	ACLSortedSet
	ACLList
	ACLHash
	ACLString
	ACLBitmap
	ACLHyperLogLog
	ACLGeo
	ACLStream
	ACLPubSub
	ACLAdmin
	ACLFast
	ACLSlow
	ACLBlocking
	ACLDangerous
	ACLConnection
	ACLTransaction
	ACLScripting
	ACLJSON
	ACLSearch
	ACLBloom
)

var aclCategoryNames = []string{
	"keyspace", "read", "write", "set", "sortedset", "list", "hash",
	"string", "bitmap", "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow",
	"blocking", "dangerous", "connection", "transaction", "scripting", "json", "search", "bloom",
}

// aclCategories returns the names of the ACL categories that a cluster of these versions knows.
func (v versions) aclCategories() []string {
	if v.cluster < gate.Documents {
		return (ACLJSON - 1).Names()
	}
	return aclCategoryNames
}

// Names returns the names of the categories, without the "@".
func (c ACLCategories) Names() []string { return names(uint32(c), aclCategoryNames) }

// impliedACL maps a category to the ACL category that all its commands have, except for containers of subcommands.
var impliedACL = map[Category]ACLCategories{
	CategoryString:       ACLString,
	CategoryBitmap:       ACLBitmap,
	CategoryHLL:          ACLHyperLogLog,
	CategoryHash:         ACLHash,
	CategoryList:         ACLList,
	CategorySet:          ACLSet,
	CategoryZSet:         ACLSortedSet,
	CategoryGeo:          ACLGeo,
	CategoryStream:       ACLStream,
	CategoryConnection:   ACLConnection,
	CategoryScripting:    ACLScripting,
	CategoryTransactions: ACLTransaction,
	CategoryJSON:         ACLJSON,
	CategorySearch:       ACLSearch,
	CategoryBloom:        ACLBloom,
}

// aclCategories returns all ACL categories of the command: its own, and those that its category and flags imply.
func (s *Spec) aclCategories() ACLCategories {
	all := s.ACLCategories
	if s.Sub == nil && !s.custom {
		all |= impliedACL[s.Category]
	}
	for _, implied := range []struct {
		flag     Flags
		category ACLCategories
	}{
		{Write, ACLWrite}, {ReadOnly, ACLRead}, {Admin, ACLAdmin | ACLDangerous},
		{PubSub, ACLPubSub}, {Fast, ACLFast}, {Blocking, ACLBlocking},
	} {
		if s.Flags&implied.flag != 0 && (implied.category != ACLRead || all&ACLScripting == 0) {
			all |= implied.category
		}
	}
	if all&ACLFast == 0 {
		all |= ACLSlow
	}
	return all
}

// names returns the names of the set bits. Bits beyond the end of all are ignored.
func names(bits uint32, all []string) []string {
	var set []string
	for i, name := range all {
		if bits&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	return set
}
