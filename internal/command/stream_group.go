package command

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var xgroupSpec = Spec{
	Name:       "XGROUP",
	Arity:      -2,
	Category:   CategoryStream,
	Since:      "5.0.0",
	Complexity: "as the subcommand",
	Summary:    "Makes and changes consumer groups.",
	Help: []string{
		"CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
		"    Makes a group that reads what comes after the id, $ being the last one.",
		"CREATECONSUMER <key> <group> <consumer>", "    Makes a consumer.",
		"DELCONSUMER <key> <group> <consumer>", "    Deletes a consumer and what is pending with it.",
		"DESTROY <key> <group>", "    Deletes a group.",
		"SETID <key> <group> <id|$> [ENTRIESREAD <count>]", "    Sets the id that the group has read up to.",
	},
	Sub: []Spec{
		xgroupSub("CREATE", -5, DenyOOM, KeyInsert, "5.0.0", "O(log N), N groups",
			"Makes a consumer group.", cmdXGroupCreate).
			withSyntax("key group (id-selector: id | new-id=$) [MKSTREAM] [ENTRIESREAD entriesread=entries-read]"),
		xgroupSub("SETID", -5, 0, KeyUpdate, "5.0.0", "O(log N), N groups",
			"Sets the id that a consumer group has read up to.", cmdXGroupSetID).
			withSyntax("key group (id-selector: id | new-id=$) [ENTRIESREAD entriesread=entries-read]"),
		xgroupSub("DESTROY", 4, 0, KeyDelete, "5.0.0", "O(N), N entries that are pending in the group",
			"Deletes a consumer group.", cmdXGroupDestroy).withSyntax("key group"),
		xgroupSub("CREATECONSUMER", 5, DenyOOM, KeyInsert, "6.2.0", "O(log N), N consumers",
			"Makes a consumer in a consumer group.", cmdXGroupCreateConsumer).withSyntax("key group consumer"),
		xgroupSub("DELCONSUMER", 5, 0, KeyDelete, "5.0.0",
			"O(N log M), N entries pending with the consumer, M in the group",
			"Deletes a consumer, and returns how many entries were pending with it.", cmdXGroupDelConsumer).withSyntax(
			"key group consumer"),
		helpSpec("XGROUP", CategoryStream, "5.0.0"),
	},
}

func xgroupSub(name string, arity int, flags Flags, key KeyFlags, since, complexity, summary string,
	run func(tx *fsm.Txn, args [][]byte) resp.Reply) Spec {
	return Spec{
		Name:       "XGROUP " + name,
		Arity:      arity,
		Flags:      Write | flags,
		Keys:       Keys{{Flags: KeyRW | key, First: 2, Step: 1}},
		Category:   CategoryStream,
		Since:      since,
		Complexity: complexity,
		Summary:    summary,
		Run:        run,
	}
}

var xackSpec = Spec{
	Name:       "XACK",
	Arity:      -4,
	Syntax:     "key group id...",
	Flags:      Write | Fast | KeyMisses,
	Keys:       oneKey(KeyRW | KeyUpdate),
	Category:   CategoryStream,
	Since:      "5.0.0",
	Complexity: "O(M log N), M ids, N pending",
	Summary:    "Acknowledges entries, which are not pending any more, and returns how many were.",
	Run:        cmdXAck,
}

var (
	errXGroupKey = resp.NewError("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE " +
		"you may want to use the MKSTREAM option to create an empty stream automatically.")
	errXGroupBusy = resp.NewError("BUSYGROUP Consumer Group name already exists")
	errXGroupRead = resp.NewError("ERR value for ENTRIESREAD must be positive or -1")
)

// noGroup is the error of XGROUP and XINFO for a missing consumer group.
func noGroup(key, group []byte) resp.Reply {
	return resp.NewError(fmt.Sprintf("NOGROUP No such consumer group '%s' for key name '%s'",
		cString(group), cString(key)))
}

// noKeyOrGroup is the error of other commands for a missing stream or consumer group.
func noKeyOrGroup(key, group []byte) resp.Reply {
	return resp.NewError(fmt.Sprintf("NOGROUP No such key '%s' or consumer group '%s'", cString(key), cString(group)))
}

// xgroupOptions are the options of XGROUP CREATE and SETID.
type xgroupOptions struct {
	mkStream bool
	read     int64
	clamps   bool // a followed server clamped read
}

// clampedOption replaces ENTRIESREAD in commands from a followed server that clamps the count. Such a server replicates
// its client's original, unclamped value.
const clampedOption = "ENTRIESREAD-CLAMPED"

// MarkClamped substitutes clampedOption in an XGROUP CREATE or SETID call. It requires gate.ClampingSources.
func MarkClamped(args [][]byte) {
	for i := 5; i < len(args); i++ {
		if isOption(args[i], "ENTRIESREAD") {
			args[i] = []byte(clampedOption)
		}
	}
}

// entriesRead returns the counter for a group of s, which cannot have read more entries than were added. A server that
// the cluster follows may have no such limit.
func (o xgroupOptions) entriesRead(tx *fsm.Txn, s *fsm.StreamValue) int64 {
	clamps := o.clamps || tx.Version() >= gate.ClampedEntriesRead && !tx.Replays()
	if clamps && o.read != readUnknown && uint64(o.read) > s.Added {
		return int64(s.Added)
	}
	return o.read
}

func parseXGroup(tx *fsm.Txn, args [][]byte, create bool) (o xgroupOptions, bad resp.Reply) {
	o.read = readUnknown
	for i := 5; i < len(args); i++ {
		marked := tx.Replays() && tx.Version() >= gate.ClampingSources && string(args[i]) == clampedOption
		switch {
		case create && isOption(args[i], "MKSTREAM"):
			o.mkStream = true
		case (marked || isOption(args[i], "ENTRIESREAD")) && i+1 < len(args):
			o.clamps = marked
			i++
			var ok bool
			o.read, ok = parseInt(args[i])
			if !ok {
				return o, errNotInteger
			}
			if o.read < 0 && o.read != readUnknown {
				return o, errXGroupRead
			}
		default:
			return o, badSubcommand(args)
		}
	}
	return o, resp.Reply{}
}

// lookupXGroup returns the stream and the group of a subcommand of XGROUP. The group is nil if it does not
// exist; a missing stream is an error.
func lookupXGroup(tx *fsm.Txn, args [][]byte) (*fsm.StreamValue, *fsm.StreamGroup, resp.Reply) {
	s, bad := lookupStream(tx, args[2])
	switch {
	case bad.IsError():
		return nil, nil, bad
	case s == nil:
		return nil, nil, errXGroupKey
	}
	return s, s.Group(args[3]), resp.Reply{}
}

// needXGroup is lookupXGroup for subcommands that need an existing group.
func needXGroup(tx *fsm.Txn, args [][]byte) (*fsm.StreamValue, *fsm.StreamGroup, resp.Reply) {
	s, g, bad := lookupXGroup(tx, args)
	if g == nil && !bad.IsError() {
		bad = noGroup(args[2], args[3])
	}
	return s, g, bad
}

func cmdXGroupCreate(tx *fsm.Txn, args [][]byte) resp.Reply {
	const maximum = 8 // words
	o, bad := parseXGroup(tx, args, true)
	if bad.IsError() {
		return bad
	}
	s, bad := lookupStream(tx, args[2])
	switch {
	case bad.IsError():
		return bad
	case s == nil && !o.mkStream:
		return errXGroupKey
	case len(args) > maximum:
		return badSubcommand(args)
	case s == nil:
		s = tx.Stream(args[2], nil)
	}
	last := s.LastID
	if string(cString(args[4])) != "$" {
		last, bad = parseID(args[4])
		if bad.IsError() {
			return bad
		}
	}
	if s.Group(args[3]) != nil {
		return errXGroupBusy
	}
	s.CreateGroup(args[3], last, o.entriesRead(tx, s))
	s.Save()
	tx.Notify(fsm.EventStream, "xgroup-create", args[2])
	return resp.OK
}

func cmdXGroupSetID(tx *fsm.Txn, args [][]byte) resp.Reply {
	const maximum = 7 // words
	o, bad := parseXGroup(tx, args, false)
	if bad.IsError() {
		return bad
	}
	s, g, bad := needXGroup(tx, args)
	switch {
	case bad.IsError():
		return bad
	case len(args) > maximum:
		return badSubcommand(args)
	}
	last := s.LastID
	if string(cString(args[4])) != "$" {
		last, _, bad = parseStreamID(args[4], idMinMax, 0)
		if bad.IsError() {
			return bad
		}
	}
	g.LastID, g.Read = last, o.entriesRead(tx, s)
	g.Save()
	s.Save()
	tx.Notify(fsm.EventStream, "xgroup-setid", args[2])
	return resp.OK
}

func cmdXGroupDestroy(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := lookupXGroup(tx, args)
	switch {
	case bad.IsError():
		return bad
	case g == nil:
		return resp.NewInt(0)
	}
	g.Destroy()
	s.Save()
	tx.Notify(fsm.EventStream, "xgroup-destroy", args[2])
	return resp.NewInt(1)
}

func cmdXGroupCreateConsumer(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := needXGroup(tx, args)
	switch {
	case bad.IsError():
		return bad
	case g.Consumer(args[4]) != nil:
		return resp.NewInt(0)
	}
	g.CreateConsumer(args[4], tx.Now())
	s.Save()
	tx.Notify(fsm.EventStream, "xgroup-createconsumer", args[2])
	return resp.NewInt(1)
}

func cmdXGroupDelConsumer(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := needXGroup(tx, args)
	if bad.IsError() {
		return bad
	}
	c := g.Consumer(args[4])
	if c == nil {
		return resp.NewInt(0)
	}
	pending := c.PendingCount()
	c.Delete()
	s.Save()
	tx.Notify(fsm.EventStream, "xgroup-delconsumer", args[2])
	return resp.NewInt(pending)
}

// lookupGroup returns a stream and its group. Both are nil if there is no such stream, and the group is nil
// if it does not exist.
func lookupGroup(tx *fsm.Txn, key, group []byte) (*fsm.StreamValue, *fsm.StreamGroup, resp.Reply) {
	s, bad := lookupStream(tx, key)
	if s == nil {
		return nil, nil, bad
	}
	return s, s.Group(group), resp.Reply{}
}

// requireGroup is like lookupGroup, but treats a missing stream or group as an error.
func requireGroup(tx *fsm.Txn, key, group []byte) (*fsm.StreamValue, *fsm.StreamGroup, resp.Reply) {
	s, g, bad := lookupGroup(tx, key, group)
	if g == nil && !bad.IsError() {
		bad = noKeyOrGroup(key, group)
	}
	return s, g, bad
}

func cmdXAck(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := lookupGroup(tx, args[1], args[2])
	switch {
	case bad.IsError():
		return bad
	case g == nil:
		return resp.NewInt(0)
	}
	ids, bad := parseIDs(args[3:])
	if bad.IsError() {
		return bad
	}
	acknowledged := countTrue(ids, g.Forget)
	if acknowledged > 0 {
		s.Save()
	}
	return resp.NewInt(acknowledged)
}
