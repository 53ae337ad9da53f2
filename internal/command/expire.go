package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var tipsTime = []string{"nondeterministic_output"}

var expireCommands = []Spec{
	{
		Name:          "EXPIRE",
		Arity:         -3,
		Syntax:        "key seconds [condition: NX | XX | GT | LT]",
		Flags:         Write | Fast,
		Keys:          oneKey(KeyRW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "1.0.0",
		Complexity:    "O(1)",
		Summary:       "Lets a key expire in so many seconds, on a condition (NX, XX, GT, LT).",
		Run:           variant(expire, timeArgument{"expire", expireIn, 1000}),
	},
	{
		Name:          "PEXPIRE",
		Arity:         -3,
		Syntax:        "key milliseconds [condition: NX | XX | GT | LT]",
		Flags:         Write | Fast,
		Keys:          oneKey(KeyRW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.6.0",
		Complexity:    "O(1)",
		Summary:       "Lets a key expire in so many milliseconds, on a condition (NX, XX, GT, LT).",
		Run:           variant(expire, timeArgument{"pexpire", expireIn, 1}),
	},
	{
		Name:          "EXPIREAT",
		Arity:         -3,
		Syntax:        "key unix-time-seconds [condition: NX | XX | GT | LT]",
		Flags:         Write | Fast,
		Keys:          oneKey(KeyRW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "1.2.0",
		Complexity:    "O(1)",
		Summary:       "Lets a key expire at a Unix time in seconds, on a condition (NX, XX, GT, LT).",
		Run:           variant(expire, timeArgument{"expireat", expireAtTime, 1000}),
	},
	{
		Name:          "PEXPIREAT",
		Arity:         -3,
		Syntax:        "key unix-time-milliseconds [condition: NX | XX | GT | LT]",
		Flags:         Write | Fast,
		Keys:          oneKey(KeyRW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.6.0",
		Complexity:    "O(1)",
		Summary: "Lets a key expire at a Unix time in milliseconds, on a condition " +
			"(NX, XX, GT, LT).",
		Run: variant(expire, timeArgument{"pexpireat", expireAtTime, 1}),
	},
	{
		Name:          "TTL",
		Arity:         2,
		Syntax:        "key",
		Flags:         ReadOnly | Fast,
		Keys:          oneKey(KeyRO | KeyAccess),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "1.0.0",
		Complexity:    "O(1)",
		Tips:          tipsTime,
		Summary:       "Returns the seconds until a key expires, -1 without expiry, -2 without key.",
		Run:           cmdTTL,
	},
	{
		Name:          "PTTL",
		Arity:         2,
		Syntax:        "key",
		Flags:         ReadOnly | Fast,
		Keys:          oneKey(KeyRO | KeyAccess),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.6.0",
		Complexity:    "O(1)",
		Tips:          tipsTime,
		Summary:       "Returns the milliseconds until a key expires, -1 without expiry, -2 without key.",
		Run:           cmdPTTL,
	},
	{
		Name:          "EXPIRETIME",
		Arity:         2,
		Syntax:        "key",
		Flags:         ReadOnly | Fast,
		Keys:          oneKey(KeyRO | KeyAccess),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "7.0.0",
		Complexity:    "O(1)",
		Summary: "Returns the Unix time in seconds when a key expires, -1 without expiry, " +
			"-2 without key.",
		Run: cmdExpireTime,
	},
	{
		Name:          "PEXPIRETIME",
		Arity:         2,
		Syntax:        "key",
		Flags:         ReadOnly | Fast,
		Keys:          oneKey(KeyRO | KeyAccess),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "7.0.0",
		Complexity:    "O(1)",
		Summary: "Returns the Unix time in milliseconds when a key expires, -1 without expiry, " +
			"-2 without key.",
		Run: cmdPExpireTime,
	},
	{
		Name:          "PERSIST",
		Arity:         2,
		Syntax:        "key",
		Flags:         Write | Fast,
		Keys:          oneKey(KeyRW | KeyUpdate),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.2.0",
		Complexity:    "O(1)",
		Summary:       "Removes the expiry of a key.",
		Run:           cmdPersist,
	},
	{
		Name:       sweepExpired,
		Arity:      -2,
		Flags:      Write | Internal | WhileFollowing,
		Category:   CategoryServer,
		Since:      "0.1.0",
		Complexity: "O(N), N keys",
		Summary:    "Deletes up to so many keys that have expired; the leader proposes it.",
		Run:        cmdSweepExpired,
	},
}

// expire executes EXPIRE and its variants. A time in the past deletes the key.
func expire(tx *fsm.Txn, args [][]byte, t timeArgument) resp.Reply {
	unit, base := t.unit, int64(0)
	if t.mode == expireIn {
		base = tx.Now()
	}
	when, bad := parseExpireConditions(args[3:])
	if bad.IsError() {
		return bad
	}
	at, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	if at > math.MaxInt64/unit || at < math.MinInt64/unit || at*unit > math.MaxInt64-base {
		return invalidExpire(t.command)
	}
	at = at*unit + base
	if base == 0 {
		at = tx.FromClock(at)
	}
	row := tx.Lookup(args[1])
	if row == nil || !when.allow(row.ExpireAt, at) {
		return resp.NewInt(0)
	}
	expireKey(tx, args[1], at)
	return resp.NewInt(1)
}

// expireKey sets the expiry of an existing key, or deletes the key if the time has passed.
func expireKey(tx *fsm.Txn, key []byte, at int64) {
	if at <= tx.ExpiredUntil() {
		remove(tx, key)
		return
	}
	tx.SetExpire(key, at)
	tx.Notify(fsm.EventGeneric, "expire", key)
}

// expireConditions are the options of EXPIRE.
type expireConditions struct{ nx, xx, gt, lt bool }

func parseExpireConditions(args [][]byte) (expireConditions, resp.Reply) {
	var c expireConditions
	for _, arg := range args {
		switch {
		case isOption(arg, "NX"):
			c.nx = true
		case isOption(arg, "XX"):
			c.xx = true
		case isOption(arg, "GT"):
			c.gt = true
		case isOption(arg, "LT"):
			c.lt = true
		default:
			return c, unsupportedOption(arg)
		}
	}
	switch {
	case c.nx && (c.xx || c.gt || c.lt):
		return c, errExpireNX
	case c.gt && c.lt:
		return c, errExpireGTLT
	}
	return c, resp.Reply{}
}

// allow reports whether the expiry may change from current to at. 0 stands for no expiry, which is later than
// any time.
func (c expireConditions) allow(current, at int64) bool {
	switch {
	case c.nx && current != 0, c.xx && current == 0:
		return false
	case c.gt && (current == 0 || at <= current):
		return false
	case c.lt && current != 0 && at >= current:
		return false
	}
	return true
}

func cmdTTL(tx *fsm.Txn, args [][]byte) resp.Reply {
	return expiryOf(tx, args[1], 1000, untilExpiry)
}

func cmdPTTL(tx *fsm.Txn, args [][]byte) resp.Reply { return expiryOf(tx, args[1], 1, untilExpiry) }

func cmdExpireTime(tx *fsm.Txn, args [][]byte) resp.Reply {
	return expiryOf(tx, args[1], 1000, (*fsm.Txn).ToClock)
}

func cmdPExpireTime(tx *fsm.Txn, args [][]byte) resp.Reply {
	return expiryOf(tx, args[1], 1, (*fsm.Txn).ToClock)
}

func untilExpiry(tx *fsm.Txn, at int64) int64 { return at - tx.Now() }

// expiryOf converts the expiry of a key with show, and rounds the result to unit, which is in milliseconds.
func expiryOf(tx *fsm.Txn, key []byte, unit int64, show func(tx *fsm.Txn, at int64) int64) resp.Reply {
	row := tx.Peek(key)
	switch {
	case row == nil:
		return resp.NewInt(-2)
	case row.ExpireAt == 0:
		return resp.NewInt(-1)
	}
	left := uint64(show(tx, row.ExpireAt)) // unsigned, so that rounding does not overflow
	return resp.NewInt(int64((left + uint64(unit)/2) / uint64(unit)))
}

func cmdPersist(tx *fsm.Txn, args [][]byte) resp.Reply { return boolReply(persist(tx, args[1])) }

// persist removes the expiry of a key. It returns false if there was none.
func persist(tx *fsm.Txn, key []byte) bool {
	row := tx.Lookup(key)
	if row == nil || row.ExpireAt == 0 {
		return false
	}
	tx.SetExpire(key, 0)
	tx.Notify(fsm.EventGeneric, "persist", key)
	return true
}

// cmdSweepExpired executes SWEEPEXPIRED limit [NOBUILD].
func cmdSweepExpired(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 2 && tx.Version() < gate.PausedBuilds {
		return wrongArity("sweepexpired")
	}
	limit, bad := parseInt32(args[1])
	if bad.IsError() {
		return bad
	}
	return resp.NewInt(int64(tx.Sweep(max(limit, 0), len(args) == 2)))
}
