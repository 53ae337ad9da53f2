package bounds

// internalCase is a call of an internal command, which has no syntax, as a node makes it.
type internalCase struct {
	kinds  string // all, if it is empty
	before string // calls that come first, with semicolons between them
	call   string
	// mayFail says that the call has a client, who learns of a refusal. Any other would be logged again and again.
	mayFail bool
}

const (
	followed = "FOLLOWBEGIN source:6379 1 false"
	loading  = followed + `; FOLLOWLOAD 1 [{"Addr":"source:6379"}]`
	sharding = `NODE|SHARD ENABLE {"Group":1,"Peers":["a:1"]}`
	evicting = "SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-lru"
	feeding  = "SETCONFIG ALWAYS replicate-for redis-8+modules"
)

var internalCases = []internalCase{
	{call: "SWEEPEXPIRED 512", kinds: "expired-keys expired-hash"},
	{call: "SWEEPEXPIRED 512", kinds: "string list set zset hash expiring-hash stream", before: "PEXPIRE big 1"},
	{call: "EVICT big <version>", before: evicting},
	{call: "EVICT { <key> <version> }", kinds: "keys expired-keys", before: evicting},
	{call: "MIGRATEDUMP big", mayFail: true},
	{call: "MIGRATEDEL big <version>"},
	{call: "MIGRATEDEL { <key> <version> }", kinds: "keys"},
	{call: "WATCHED { <key> }", kinds: "keys string"},
	{call: "PEEK big", kinds: "list zset"},
	{call: "PEEK big backlog", kinds: "stream"},
	{call: "XREADFROM STREAMS big $", kinds: "stream"},
	{call: "CLAIMABLEIN big pending 1", kinds: "stream"},
	{call: "TRY 1 1 BLMPOP 0 1 big LEFT COUNT <most>", kinds: "list", mayFail: true},
	{call: "TRY 1 1 BZMPOP 0 1 big MIN COUNT <most>", kinds: "zset", mayFail: true},
	{call: "TRY 1 1 XREADGROUP GROUP backlog reader BLOCK 0 STREAMS big >", kinds: "stream", mayFail: true},
	{call: "LINEUP 1 1 BLPOP { <key> } 0", kinds: "keys"},
	{call: "NODE|WOULDWAIT 1 1 BLPOP { <key> } 0", kinds: "keys"},
	{call: "NODE|WOULDWAIT 1 1 XREADGROUP GROUP pending reader BLOCK 0 STREAMS big >", kinds: "stream"},
	{call: "NODE|SEEN big pending reader <huge>", kinds: "stream"},
	{call: "NODE|SERVES news", kinds: "string"},
	{call: "NODE|TIME 0", kinds: "string"},
	{call: `NODE|CENSUS {"Range":{"Last":16383},"Names":1000000}`, kinds: "keys"},
	{call: "SLOTCOUNT 1", kinds: "keys"},
	{call: "SLOTKEYS 1 <huge>", kinds: "keys"},
	{call: "SYNCDUMP redis-8.6 ALL"},
	{call: "NODE|RDB true", before: feeding + "; NODE|PSYNC other 0"},
	{call: "NODE|PSYNC ? -1", kinds: "keys", before: feeding},
	{call: "NODE|PING", kinds: "keys", before: feeding},
	{call: "NODE|SENDINDEXES", kinds: "keys", before: feeding + "; FT.CREATE index SCHEMA n NUMERIC"},
	{call: "ADDTODRAFT name <long>", kinds: "string"},
	{call: "COMMITDRAFT name <nodraft>", kinds: "string", before: "ADDTODRAFT name <long>"},
	{call: "HOLDKEYS name { 0 <key> }", kinds: "keys"},
	{call: "REMEMBERSCRIPT return", kinds: "keys"},
	{call: "NODE|NOWRITES EVAL return", kinds: "keys"},
	{call: "NODE|CLAIM name 1 0 user", kinds: "keys"},
	{call: "NODE|RECOVER record01sequence00", kinds: "keys"},
	{call: "NODE|SESSIONS", kinds: "keys"},
	{call: "NODE|BIRTHS name", kinds: "keys"},
	{call: "NODE|LIBRARIES", kinds: "keys"},
	{call: "NODE|REPEATED FUNCTION DELETE name", kinds: "keys"},
	{call: "NODE|SCRIPT digest", kinds: "keys"},
	{call: "NODE|PUBLISHES name", kinds: "keys"},
	{call: "NODE|CURSOR name name 1", kinds: "keys", mayFail: true},
	{call: "NODE|INDEXES", kinds: "keys"},
	{call: "COUNTPROGRAMS", kinds: "keys"},
	{call: "SETUSERS", kinds: "keys"},
	{call: "SETPASSWORD ALWAYS <empty>", kinds: "keys"},
	{call: "NODE|PUBLISH CHANNEL news <long>", kinds: "string"},
	{call: "ACTAS user", kinds: "keys"},
	{call: "LOGIN user 01234567890123456789012345678901", kinds: "keys"},
	{call: "SETCONFIG ALWAYS maxmemory 1", kinds: "keys"},
	{call: "NODE|STARTUP 0 {} maxmemory 1", kinds: "keys"},
	{call: "SETCOMMANDS 0", kinds: "keys"},
	{call: "SETVERSION 3", kinds: "keys"},
	{call: "SETUNITMB 1", kinds: "keys"},
	{call: "NODE|SUCCEED", kinds: "keys"},
	{call: sharding, kinds: "keys"},
	{call: "NODE|SHARD PURGE {}", kinds: "keys", before: sharding},
	{call: "NODE|PIECE PIECE {} <long>", kinds: "string", before: sharding, mayFail: true},
	{call: followed, kinds: "keys"},
	{call: "FOLLOWEND", kinds: "keys", before: loading},
	{call: "FOLLOWCLAIM 2 1", kinds: "keys", before: followed},
	{call: "FOLLOWREPORT 1 {}", kinds: "keys", before: followed},
	{call: `FOLLOWLOAD 1 [{"Addr":"source:6379"}]`, kinds: "keys", before: followed},
	{call: "FOLLOWSTEPS 1 0 -1 <keystep> new <payload>", kinds: "string list set zset hash expiring-hash stream",
		before: loading},
}
