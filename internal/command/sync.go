package command

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// syncCommands are the commands that Redis replicas and redis-cli --rdb use to request a full sync.
var syncCommands = []Spec{
	{
		Name:       "SYNC",
		Arity:      1,
		Flags:      syncFlags,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Version:    gate.Following,
		Complexity: "O(N), N bytes of all data",
		Summary:    "Sends all data as an RDB file, for `redis-cli --rdb`.",
		Differs: "Needs `REPLCONF rdb-only 1`, and a user who may read all keys. No writes follow the file: replicas " +
			"use PSYNC. The file has no search indexes.",
	},
	{
		Name:       "PSYNC",
		Arity:      -3,
		Syntax:     "replicationid offset [FAILOVER]",
		Flags:      syncFlags,
		Category:   CategoryServer,
		Since:      "2.8.0",
		Version:    gate.Following,
		Complexity: "O(1)",
		Summary:    "Makes the connection the link of a Redis replica.",
		Differs:    "Needs `replicate-for`, and a user who may read all keys. `FAILOVER` is refused.",
	},
	{
		Name:       "REPLCONF",
		Arity:      -1,
		Syntax:     "[(setting: option value)...]",
		Flags:      Admin | NoScript | Loading | Stale | AllowBusy,
		Category:   CategoryServer,
		Since:      "3.0.0",
		Version:    gate.Following,
		Complexity: "O(1)",
		Summary:    "Says what the following SYNC is to send.",
		Differs: "Takes `capa`, `listening-port`, `ip-address`, `version`, `rdb-only` and `rdb-filter-only`, " +
			"and `rdb-for` with the values of `redoubt export --for`.",
	},
	{
		Name:       "SYNCDUMP",
		Arity:      3,
		Flags:      ReadOnly | Internal | Scan,
		Category:   CategoryServer,
		Since:      "0.6.0",
		Complexity: "O(N), N bytes of all data",
		Run:        cmdSyncDump,
		Summary:    "Returns an RDB file for a loader, with ALL or only the FUNCTIONS; for SYNC and SAVE.",
	},
}

const syncFlags = Admin | NoScript | NoAsyncLoading | NoMulti

// loaders maps each supported target server to the oldest RDB format written for it. Whether any hash field has a TTL
// is known up front and selects between two formats. The features that streams need are not known in advance.
var loaders = map[string]struct{ usual, withFieldTimes rdb.Format }{
	"redis":     {rdb.Redis70, rdb.Redis74},
	"redis-7.2": {rdb.Redis72, rdb.Redis74},
	"redis-8.6": {rdb.Redis86, rdb.Redis86},
	"valkey":    {rdb.Redis72, rdb.Valkey9},
}

// Loaders returns the names of the target servers that SYNCDUMP supports.
func Loaders() []string { return slices.Sorted(maps.Keys(loaders)) }

// cmdSyncDump streams all data as an RDB file: see fsm.Txn.LongText.
func cmdSyncDump(tx *fsm.Txn, args [][]byte) resp.Reply {
	loader, now := loaders[string(args[1])], tx.ToClock(tx.Now())
	format, keys := loader.usual, !isOption(args[2], "FUNCTIONS")
	summarize := isOption(args[2], "SUMMARY")
	if keys && tx.FieldsExpire() {
		format = loader.withFieldTimes
	}
	return tx.LongText(func(tx *fsm.Txn, out func(part []byte)) {
		w := rdb.NewWriter(out, format, now)
		exportLibraries(tx, w)
		if keys {
			exportDatabases(tx, w)
		}
		w.End()
		if summarize {
			out(nil)
			out(fmt.Appendf(nil, saveSummaryFormat, format, w.HasModules(), hasIndexes(tx)))
		}
	})
}

func hasIndexes(tx *fsm.Txn) bool {
	for db := range fsm.Databases {
		tx.Use(db)
		if len(index.All(fsm.IndexesOf(tx))) > 0 {
			return true
		}
	}
	return false
}

// SaveCall returns the read whose reply CopySave takes: the RDB file for one of Loaders, an empty part, and a summary.
func SaveCall(loader string) fsm.Call {
	return fsm.Call{Read: true, Args: [][]byte{[]byte("SYNCDUMP"), []byte(loader), []byte("SUMMARY")}}
}

// SaveSummary describes an RDB file.
type SaveSummary struct {
	Format  rdb.Format
	Modules bool // it has keys of module types
	Indexes bool // it omits search indexes
}

const saveSummaryFormat = "%d %t %t"

// CopySave copies the RDB file in the reply to SaveCall, and closes the reply.
func CopySave(to io.Writer, reply resp.Reply) (s SaveSummary, err error) {
	if reply.Stream == nil {
		return s, errors.New(reply.Text)
	}
	defer reply.Stream.Close()
	ended := false
	err = reply.Stream.EachPart(func(parts []resp.Reply) (err error) {
		switch part := parts[0].Bytes; {
		case ended:
			_, err = fmt.Sscanf(string(part), saveSummaryFormat, &s.Format, &s.Modules, &s.Indexes)
		case len(part) == 0:
			ended = true
		default:
			_, err = to.Write(part)
		}
		return err
	})
	if err == nil && s.Format == 0 {
		err = io.ErrUnexpectedEOF
	}
	return s, err
}

// ReadsAll reports whether a user may make a call that needs no selected database, and read all keys.
func (t *versionTable) ReadsAll(u *acl.User, args [][]byte) bool {
	return (&acl.Checker{}).ReadsAll(u, t.Find(args).rule, acl.AnyDatabase, args)
}

// exportLibraries writes the function libraries to an RDB file.
func exportLibraries(tx *fsm.Txn, w *rdb.Writer) {
	for _, name := range tx.Libraries() {
		text, _, _ := tx.Library(name)
		w.Library(text)
	}
}

// exportDatabases writes all keys to an RDB file.
func exportDatabases(tx *fsm.Txn, w *rdb.Writer) {
	for db := range fsm.Databases {
		tx.Use(db)
		keys, expires := tx.Stored()
		if keys == 0 {
			continue
		}
		w.Database(db, keys, expires)
		for name, row := range tx.Rows() {
			key := rdb.Key{Name: name, ExpireAt: tx.ToClock(row.ExpireAt)}
			registry.Of(row.Kind).Write(fsm.StoreOf(tx), w, key, row)
		}
	}
}
