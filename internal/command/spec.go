package command

import (
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

// Spec is the complete description of one command. The dispatcher, COMMAND and docs/COMMANDS.md are made from
// it. It must not change once it was given to NewTable. See the package comment for how to add one.
type Spec struct {
	// Name is in upper case. The name of a subcommand begins with that of its container: "OBJECT FREQ".
	Name string
	// Arity is the number of words of a call, including the name (and the subcommand's name).
	// A negative arity -n means n or more.
	Arity int
	// Syntax describes the arguments, for example "key field [NX | XX]": see syntax.go. COMMAND DOCS shows it, and
	// tests generate calls from it.
	Syntax string
	Flags  Flags
	Keys   Keys
	// Category is the chapter of docs/COMMANDS.md. It implies the ACL category of the same name, if there is one.
	Category      Category
	ACLCategories ACLCategories // those that neither Category nor Flags imply
	// The release of Origin that introduced the command; sinceNextRelease for a new one of Redoubt.
	Since string
	// Version is the cluster version that introduced the command. Until all nodes run a build that knows it,
	// calls are refused, and scripts and rules of users do not find it. 0 means that the first release has the
	// command. See docs/adr/0013-versions.md.
	Version uint32
	// VersionOf returns the cluster version that a call needs because of its options, if some are newer than
	// the command. Until then scripts get a syntax error, which is what older builds answer.
	VersionOf func(args [][]byte) uint32

	Summary    string // one sentence
	Complexity string
	Tips       []string // hints for cluster clients, in Redis's words

	DeprecatedSince string
	ReplacedBy      string // what the documentation recommends instead

	// Origin says which server defines the command. Subcommands inherit it.
	Origin Origin
	// Differs says in one sentence how the command differs from Redis's; empty for most.
	Differs string
	// Help has the lines of the HELP subcommand: "NAME <args>" and, indented, what it does.
	Help []string
	// Sub makes the command a container: each call is a call of one of these.
	Sub []Spec

	// Run executes the call on the keyspace: see the package comment for its contract. It is nil for commands
	// that package server executes.
	Run func(tx *fsm.Txn, args [][]byte) resp.Reply

	// Wait parses what a call blocks on when Run has answered with null outside a transaction. ok is false
	// for a call that does not block. Wait is nil for commands that never block.
	Wait func(args [][]byte) (w Waiting, ok bool)

	// WritesWith lists the options that make the command write, such as STORE. A call without any of them only reads,
	// and is not logged.
	WritesWith []string

	// BuildsLargeValue marks a command that builds a value from other keys or from a payload. If the value is large,
	// the node builds it outside the log: see fsm.Draft.
	BuildsLargeValue bool
	// BuildsLargeValueIf selects the calls that do so, if not all do.
	BuildsLargeValueIf func(args [][]byte) bool
	// BuildsLargeValueUntil is the cluster version from which the command works in place instead, or 0.
	BuildsLargeValueUntil uint32
	// BytesNeeded estimates how many bytes of pages a call that builds a value reads, if it may need only a part of its
	// sources. It only reads. Since it merely decides where the call runs, a change needs no gate.
	BytesNeeded func(tx *fsm.Txn, args [][]byte) int64

	// Elements locates the arguments that name elements of a collection, so that their pages are prefetched. It is
	// optional.
	Elements elementArgs

	// KeysOf finds the keys of a call, where Keys can't describe their places or how they are used.
	KeysOf func(args [][]byte) []Key

	// anySlot selects the calls that any shard answers, although Keys names one of their arguments.
	anySlot func(args [][]byte) bool

	// Wrapped finds the command that a call of this one executes, as ONCE does. The call needs the keys and
	// the rights of both. The reply is the error if there is no such command, or one that can't be wrapped.
	Wrapped   func(args [][]byte) (*Spec, resp.Reply)
	wrappedAt int // index of the name of the wrapped command

	// Func is the Run of a command that a program adds: see Tx. An error or a panic undoes everything that the call has
	// written. Calls of a writing command run one at a time; calls of a reading command may run concurrently.
	Func func(tx *Tx, args [][]byte) resp.Reply
	// Added is the version of the program's command set that introduced this command; 0 stands for the first set. It
	// has the same effect as Version, so that nodes can be upgraded one by one.
	Added uint32

	// gatesOptions says that Run itself refuses the options that VersionOf names, because other errors take precedence.
	gatesOptions bool
	// logsNothing admits calls before the cluster has reached Version. Only the ACL rules that name the command have to
	// wait.
	logsNothing bool
	// passesFence exempts a write from the write fence, although it is refused while the cluster follows a server.
	passesFence bool

	custom   bool   // a program has added it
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
	// Redis72 is Redis 7.2 or earlier. test/compat compares these commands with recorded replies of that server.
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
const sinceNextRelease = "0.10.0"

// FullName returns the name as Redis prints it: in lower case, with a bar before the subcommand ("object|freq").
func (s *Spec) FullName() string { return s.fullName }

// CheckArity returns Redis's error if the call has a wrong number of words, and a reply of kind None otherwise.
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

// limitOptions makes the command answer options of later cluster versions as an older build does.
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

// sub finds a subcommand by its own name, in any case. It returns nil if there is none.
func (s *Spec) sub(name []byte) *Spec {
	for i := range s.Sub {
		own := s.Sub[i].Name[len(s.Name)+1:]
		if strings.EqualFold(own, string(name)) {
			return &s.Sub[i]
		}
	}
	return nil
}

// Flags say what a command does and when it may run. The bits are in the order in which COMMAND INFO lists
// their names, and part of Fingerprint: new ones go to the end.
type Flags uint32

// Redis's flags, then those that only Redoubt has and clients do not see.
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
	AtNode      // of the keyspace, but has no Run: the node executes it as several other calls
	WriteSystem // changes scripts, users or sessions: goes through the log, as with Write
	ReadSystem  // reads scripts, users or sessions, as with ReadOnly
	RunsScript  // goes through the log, or is a read if the script turns out to write nothing; see Scripts
	KeyMisses   // writes, and reports keys that are missing (event keymiss), as reads do
	NoKeyMisses // reads, and does not report missing keys

	WhileFollowing // is no write of a client, and so is not refused while the cluster follows a server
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
	CategoryCustom       Category = "custom" // commands that a program has added, unless it names another one
)

// Module is a module of Redis whose commands are built in here.
type Module struct {
	Name     string
	Category Category
}

// Modules lists them.
var Modules = []Module{{"ReJSON", CategoryJSON}, {"search", CategorySearch}, {"bf", CategoryBloom}}

// ACLCategories are those of rules of users such as +@read, in the order in which Redis lists them.
type ACLCategories uint32

// All of Redis 7.2's ACL categories, and those of the modules of Redis 8.0 whose commands exist here.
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

// names returns the names of the bits that are set. Bits beyond the list have none.
func names(bits uint32, all []string) []string {
	var set []string
	for i, name := range all {
		if bits&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	return set
}
