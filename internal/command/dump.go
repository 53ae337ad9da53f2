package command

import (
	"errors"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

var dumpCommands = []Spec{
	{
		Name:          "DUMP",
		Arity:         2,
		Syntax:        "key",
		Flags:         ReadOnly,
		Keys:          oneKey(KeyRO | KeyAccess),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.6.0",
		Complexity:    "O(N), N bytes of the value",
		Tips:          []string{"nondeterministic_output"},
		Summary:       "Returns the value of a key in Redis's serialised form.",
		Run:           cmdDump,
	},
	{
		Name:          "RESTORE",
		Arity:         -4,
		Syntax:        "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
		Flags:         Write | DenyOOM,
		Keys:          oneKey(KeyOW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace | ACLDangerous,
		Since:         "2.6.0",
		Complexity:    "O(N*log(N)), N elements of the value",
		Summary: "Makes a key of a serialised value, with a time to live (0: none, ABSTTL: a point in time) and " +
			"over what is there (REPLACE).",
		Run:              cmdRestore,
		BuildsLargeValue: true,
		Differs: "IDLETIME and FREQ have no effect. Payloads are always validated, as with sanitize-dump-payload, " +
			"and are limited to 512 MB after decompression.",
	},
	{
		Name:             "RESTORE-ASKING",
		Arity:            -4,
		Syntax:           "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
		Flags:            Write | DenyOOM,
		Keys:             oneKey(KeyOW | KeyUpdate),
		Category:         CategoryGeneric,
		ACLCategories:    ACLKeyspace | ACLDangerous,
		Since:            "3.0.0",
		Version:          gate.Redis8,
		Complexity:       "O(N*log(N)), N elements of the value",
		Summary:          "RESTORE, as MIGRATE of a node of Redis Cluster calls it.",
		Run:              cmdRestore,
		BuildsLargeValue: true,
	},
}

var (
	errBusyKey      = resp.NewError("BUSYKEY Target key name already exists.")
	errDumpFooter   = resp.NewError("ERR DUMP payload version or checksum are wrong")
	errDumpFormat   = resp.NewError("ERR Bad data format")
	errDumpTTL      = resp.NewError("ERR Invalid TTL value, must be >= 0")
	errDumpIdleTime = resp.NewError("ERR Invalid IDLETIME value, must be >= 0")
	errDumpFreq     = resp.NewError("ERR Invalid FREQ value, must be >= 0 and <= 255")
)

func cmdDump(tx *fsm.Txn, args [][]byte) resp.Reply {
	row := tx.LookupLazy(args[1])
	if row == nil {
		return resp.Nil
	}
	if row.Kind == fsm.String || row.Kind == fsm.LongString {
		tx.WillVisit(stringLen(tx, row) / datatype.DumpedBytesPerUnit)
		if s := tx.LongString(args[1], row); s.Streams() && isDumpedPlain(tx, s) {
			return dumpPlain(s)
		}
	}
	row, bad := whole(tx, args[1], row)
	if bad.IsError() {
		return bad
	}
	return resp.NewBulk(rdb.Seal(dump(tx, args[1], row)))
}

const (
	// openedBytesPerUnit is how many bytes of a payload are decompressed and checked for one unit.
	openedBytesPerUnit = 4
	// dumpSample is the length of the prefix of a long string that decides whether DUMP compresses the string.
	dumpSample = 1 << 20
)

// isDumpedPlain reports whether DUMP leaves a string uncompressed. Compressing needs twice the size of the string in
// memory.
func isDumpedPlain(tx *fsm.Txn, s *fsm.LongStringValue) bool {
	return s.Len() > wholeMax(tx) || s.Len() > dumpSample && !rdb.IsCompressible(s.Read(0, dumpSample))
}

// dumpPlain returns the payload of a string as a streamed reply.
func dumpPlain(s *fsm.LongStringValue) resp.Reply {
	var payload rdb.PlainString
	head := payload.Head(s.Len())
	text := s.Reply(0, s.Len())
	if text.IsError() {
		return text
	}
	parts := text.Parts()
	begun := false
	ended := false
	next := func() ([]resp.Reply, error) {
		if ended {
			return nil, nil
		}
		if !begun {
			begun = true
			return []resp.Reply{resp.NewBulk(head)}, nil
		}
		part, err := parts.Next()
		ended = len(part) == 0 && err == nil
		if ended {
			return []resp.Reply{resp.NewBulk(payload.Tail())}, nil
		}
		for i := range part {
			payload.Add(part[i].Bytes)
		}
		return part, err
	}
	size := int64(len(head)) + s.Len() + rdb.TailSize
	return resp.NewStream(&resp.Stream{Kind: resp.Bulk, Len: size, Next: next, Close: parts.Close})
}

// dump returns the value of a row in Redis's serialised form, without version and checksum.
func dump(tx *fsm.Txn, key []byte, row *fsm.Row) []byte {
	return registry.Of(row.Kind).Dump(fsm.StoreOf(tx), key, row)
}

// restoreOptions are the options of RESTORE.
type restoreOptions struct{ replace, absolute bool }

func parseRestoreOptions(args [][]byte) (o restoreOptions, bad resp.Reply) {
	idle, freq := false, false
	for ; len(args) > 0; args = args[1:] {
		switch more := len(args) > 1; {
		case isOption(args[0], "REPLACE"):
			o.replace = true
			continue
		case isOption(args[0], "ABSTTL"):
			o.absolute = true
			continue
		case isOption(args[0], "IDLETIME") && more && !freq:
			idle = true
		case isOption(args[0], "FREQ") && more && !idle:
			freq = true
		default:
			return o, errSyntax
		}
		args = args[1:]
		n, ok := parseInt(args[0])
		switch {
		case !ok:
			return o, errNotInteger
		case idle && n < 0:
			return o, errDumpIdleTime
		case freq && (n < 0 || n > 255):
			return o, errDumpFreq
		}
	}
	return o, resp.Reply{}
}

// openPayload validates a DUMP payload and returns its value. Cluster version 1 rejects payloads from Redis 7.4 and
// later.
func openPayload(tx *fsm.Txn, payload []byte) (*rdb.Value, resp.Reply) {
	tx.AddWork(int64(len(payload)) / openedBytesPerUnit)
	v, err := rdb.Open(payload)
	switch {
	case errors.Is(err, rdb.ErrFooter), tx.Version() < gate.Redis8 && rdb.IsLater(payload):
		return nil, errDumpFooter
	case err != nil, tx.Version() < gate.Redis8 &&
		(v.Expires() || v.Stream != nil && (v.Stream.Producers != nil || v.Stream.Miscounted)):
		return nil, errDumpFormat
	}
	return v, resp.Reply{}
}

func cmdRestore(tx *fsm.Txn, args [][]byte) resp.Reply {
	key := args[1]
	o, bad := parseRestoreOptions(args[4:])
	if bad.IsError() {
		return bad
	}
	if !o.replace && tx.Lookup(key) != nil {
		return errBusyKey
	}
	at, ok := parseInt(args[2])
	switch {
	case !ok:
		return errNotInteger
	case at < 0:
		return errDumpTTL
	}
	v, bad := openPayload(tx, args[3])
	if bad.IsError() {
		return bad
	}
	if o.absolute {
		at = tx.FromClock(at)
	} else if at != 0 {
		at, ok = addInts(at, tx.Now())
		if !ok { // the sum overflows in Redis, too
			at = 1
		}
	}
	t := registry.OfPayload(v, tx.Version())
	if t == nil {
		return errDumpFormat
	}
	deleted := tx.Delete(key)
	if at != 0 && at <= tx.ExpiredUntil() {
		if deleted {
			tx.Notify(fsm.EventGeneric, "del", key)
		}
		return resp.OK
	}
	t.Restore(fsm.StoreOf(tx), key, v)
	if at != 0 {
		tx.SetExpire(key, at)
	}
	tx.Notify(fsm.EventGeneric, "restore", key)
	return resp.OK
}
