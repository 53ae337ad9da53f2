package command

import (
	"errors"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/schema"
)

const (
	schemaSyntax = "(field: identifier [AS attribute] (type: (TEXT [WEIGHT weight:double] [NOSTEM]) | (TAG " +
		"[SEPARATOR separator] [CASESENSITIVE]) | NUMERIC | GEO | (VECTOR (FLAT | HNSW) count parameter...)) " +
		"[SORTABLE [UNF]] [NOINDEX] [INDEXMISSING] [INDEXEMPTY])..."
	querySyntax = "[VERBATIM] [SLOP slop:integer] [INORDER] [LANGUAGE language] [SCORER scorer] [TIMEOUT " +
		"limit-ms:integer] [LIMIT offset num:integer] [PARAMS nargs:integer (name value)...] [DIALECT dialect:integer]"
)

func searchSpec(
	name string, arity int, flags Flags, syntax, complexity, summary string, run func(*fsm.Txn, [][]byte) resp.Reply,
) Spec {
	return Spec{
		Name:       name,
		Arity:      arity,
		Syntax:     syntax,
		Flags:      flags,
		Category:   CategorySearch,
		Origin:     LaterRedis,
		Since:      "8.0.0",
		Version:    gate.Documents,
		Complexity: complexity,
		Summary:    summary,
		Run:        run,
	}
}

// indexCommands implements the FT commands. They need the table for ACL rules.
type indexCommands struct{ table *versionTable }

func (c indexCommands) specs() []Spec {
	drop := searchSpec("FT.DROPINDEX", -2, Write, "index:string [DD]", "O(1); the documents are deleted in steps",
		"Deletes an index, and with DD its documents.", c.dropIndex("DD", false))
	drop.ACLCategories = ACLDangerous
	drop.Differs = "With DD, INFO counts the documents until background deletion finishes."
	oldDrop := searchSpec("FT.DROP", -2, Write, "index:string [KEEPDOCS]", drop.Complexity,
		"Deletes an index, and without KEEPDOCS its documents.", c.dropIndex("KEEPDOCS", true))
	oldDrop.ACLCategories = ACLDangerous
	list := searchSpec("FT._LIST", 1, ReadOnly, "", "O(N), N indexes", "Returns the names of all indexes.",
		c.cmdListIndexes)
	list.ACLCategories = ACLAdmin
	cursor := searchSpec("FT.CURSOR", -2, 0, "", "as the subcommand", "Continues an aggregation.", nil)
	cursor.Differs = "A cursor is local to the node that ran FT.AGGREGATE."
	cursor.Sub = []Spec{
		searchSpec("FT.CURSOR DEL", 4, NoScript, "index:string cursor-id:integer", "O(1)", "Deletes a cursor.", nil),
		searchSpec("FT.CURSOR READ", -4, NoScript, "index:string cursor-id:integer [COUNT count]", "O(N), N rows",
			"Returns the next rows of a cursor.", nil),
	}
	for i := range cursor.Sub {
		cursor.Sub[i].ACLCategories = ACLRead
	}
	cursor.Sub = append(cursor.Sub, helpSpec("FT.CURSOR", CategorySearch, cursor.Since))
	cursor.Help = []string{
		"DEL <index> <cursor>", "    Deletes a cursor.", "READ <index> <cursor> [COUNT <count>]",
		"    Returns the next rows of a cursor.",
	}
	return []Spec{
		searchSpec("FT.CREATE", -5, Write|DenyOOM,
			"index:string [ON (HASH | JSON)] [PREFIX count prefix...] [LANGUAGE language] [SCORE score] "+
				"[FILTER expression] [INDEXALL (ENABLE | DISABLE)] "+
				"[SCORE_FIELD score-field] [STOPWORDS count word...] [SKIPINITIALSCAN] SCHEMA "+schemaSyntax,
			"O(1); existing keys are indexed in steps", "Creates a search index.",
			replicatedAs("FT._CREATEIFNX", c.cmdCreateIndex)),
		searchSpec("FT.ALTER", -6, Write|DenyOOM, "index:string [SKIPINITIALSCAN] SCHEMA ADD "+schemaSyntax,
			"O(1); existing keys are indexed in steps", "Adds fields to an index.",
			replicatedAs("FT._ALTERIFNX", c.onIndex(cmdAlterIndex))),
		drop, oldDrop, list, c.hybridSpec(), cursor, c.checkCursorSpec(),
		searchSpec("FT.ALIASADD", 3, Write|DenyOOM, "alias index:string", "O(N), N indexes",
			"Gives an index another name.", replicatedAs("FT.ALIASUPDATE", c.cmdAddAlias)),
		searchSpec("FT.ALIASUPDATE", 3, Write|DenyOOM, "alias index:string", "O(N), N indexes",
			"Adds an alias, or moves it to another index.", replicatedAs("FT.ALIASUPDATE", c.cmdUpdateAlias)),
		searchSpec("FT.ALIASDEL", 2, Write, "alias", "O(N), N indexes", "Deletes an alias.",
			replicatedAs("FT._ALIASDELIFX", c.cmdDeleteAlias)),
		searchSpec("FT.INFO", 2, ReadOnly, "index:string", "O(N), N fields",
			"Returns the definition and the statistics of an index.",
			c.onIndex(func(db index.Database, d *index.Definition, _ []string) (resp.Reply, error) {
				db.AddCost(20 * int64(len(d.Fields)+len(d.Aliases)+len(d.Prefixes)+len(d.StopWords)))
				return search.Info(index.Open(db, d)), nil
			})),
		searchSpec("FT.TAGVALS", 3, ReadOnly, "index:string field", "O(N), N tags",
			"Returns the different tags of a field.", c.cmdTagValues),
		searchSpec("FT.SEARCH", -3, ReadOnly,
			"index:string query [NOCONTENT] [WITHSCORES] [WITHSORTKEYS] [RETURN count identifier...] "+
				"[SORTBY sortby [ASC | DESC]] "+querySyntax, "O(N), N matches",
			"Returns the documents that match a query.",
			c.onQuery(search.Search)),
		searchSpec("FT.AGGREGATE", -3, ReadOnly,
			"index:string query [LOAD count field...] [ADDSCORES] [APPLY expression AS name]... [FILTER "+
				"expression]... [GROUPBY nargs:integer property... [REDUCE function nargs:integer arg... [AS "+
				"name]]...] [SORTBY nargs:integer property... "+
				"[MAX num:integer]] [WITHCURSOR [COUNT count] [MAXIDLE idle:integer]] "+
				querySyntax,
			"O(N), N matches", "Groups, computes and sorts the documents that match a query.",
			c.onQuery(search.Aggregate)),
	}
}

func (c indexCommands) hybridSpec() Spec {
	const yield = "[YIELD_SCORE_AS name] "
	s := searchSpec("FT.HYBRID", -7, ReadOnly,
		"index:string SEARCH query [SCORER scorer] "+yield+"VSIM field vector [(KNN | RANGE) count option...] "+
			"[FILTER filter] "+yield+"[COMBINE (RRF | LINEAR) count option...] [step...] "+
			"[PARAMS nargs:integer (name value)...] [TIMEOUT limit-ms:integer]",
		"O(N), N matches", "Combines the best matches of a query with the nearest vectors.", c.onQuery(search.Hybrid))
	s.Since = "8.4.0"
	s.Version = gate.SearchLanguage
	return s
}

// Clients recognise a missing index by these texts, which differ between the commands.
var (
	errUnknownIndex   = resp.NewError("Unknown index name")
	errUnknownDropped = resp.NewError("Unknown Index name")
	errUnknownAlias   = resp.NewFailure(resp.CauseNoAlias, "Alias does not exist")
	errIndexKeys      = resp.NewError("NOPERM User does not have the required permissions to query the index")
	errIndexDB        = resp.NewError("Cannot create index on db != 0")
	errIndexSwapped   = resp.NewError("ERR database 0 cannot be swapped while it has search indexes")
	errIndexSharded   = resp.NewError("ERR search indexes are not supported while sharding is on")
)

// catalogCost is the cost of looking up the indexes of a database.
const catalogCost = 4

// keepsIndexes reports whether database 0 has indexes that must not be moved, because export and compare look for
// indexes only there. Commands from a followed server are exempt, since they have already been executed.
func keepsIndexes(tx *fsm.Txn) bool {
	defer tx.Use(tx.Use(0))
	return tx.HasIndexes() && !tx.Replays()
}

// searchReply returns the reply of package search, or its error.
func searchReply(reply resp.Reply, err error) resp.Reply {
	if _, exists := errors.AsType[args.ExistsError](err); exists {
		return resp.NewFailure(resp.CauseExists, err.Error())
	}
	if err != nil {
		return resp.NewError(err.Error())
	}
	return reply
}

// searchArguments returns copies of arguments, and charges for parsing them.
func searchArguments(tx *fsm.Txn, call [][]byte) []string {
	const parsedBytesPerUnit = 8
	size := int64(0)
	for _, arg := range call {
		size += int64(len(arg)) + 16
	}
	gathered := tx.Gather()
	gathered.Add(size)
	tx.AddCost(size / parsedBytesPerUnit)
	return args.Strings(call)
}

// mayUse reports whether the transaction's user has the given access to every key that an index covers. FT commands
// take no key arguments, so the normal ACL check does not cover this.
func (c indexCommands) mayUse(tx *fsm.Txn, call [][]byte, d *index.Definition, access acl.Access) bool {
	if tx.Caller() == "" {
		return true
	}
	u := c.table.users.lookup(tx, tx.Caller())
	return u != nil && (&acl.Checker{}).CoversPrefixes(u, c.table.Find(call).rule, tx.DB(), call, d.Prefixes, access)
}

// findIndex looks up an index by name or alias and checks the user's access to its keys. It returns unknown if there is
// no such index.
func (c indexCommands) findIndex(
	tx *fsm.Txn, call [][]byte, name []byte, access acl.Access, unknown resp.Reply,
) (*index.Definition, resp.Reply) {
	tx.AddCost(catalogCost)
	tx.AddByteCost(int64(len(name)))
	switch d := index.Find(fsm.IndexesOf(tx), string(name)); {
	case d == nil:
		return nil, unknown
	case !c.mayUse(tx, call, d, access):
		return nil, errIndexKeys
	default:
		return d, resp.Reply{}
	}
}

// onIndex returns the Run function for a command whose first argument names an index.
func (c indexCommands) onIndex(
	run func(index.Database, *index.Definition, []string) (resp.Reply, error),
) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, call [][]byte) resp.Reply {
		d, bad := c.findIndex(tx, call, call[1], acl.Reads, errUnknownIndex)
		if d == nil {
			return bad
		}
		return searchReply(run(fsm.IndexesOf(tx), d, searchArguments(tx, call[2:])))
	}
}

// onQuery returns a command that executes a query.
func (c indexCommands) onQuery(
	run func(index.Database, *index.Index, []string) (resp.Reply, error),
) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, call [][]byte) resp.Reply {
		d, bad := c.findIndex(tx, call, call[1], acl.Reads, resp.NewError("No such index "+string(clip(call[1], 128))))
		if d == nil {
			return bad
		}
		db := tx.Searching()
		return searchReply(run(db, index.Open(db, d), searchArguments(tx, call[2:])))
	}
}

func (c indexCommands) cmdCreateIndex(tx *fsm.Txn, call [][]byte) resp.Reply {
	p := tx.Placement()
	if tx.Ownership() != nil && p == nil {
		return errIndexSharded
	}
	if tx.DB() != 0 {
		return errIndexDB
	}
	d, err := index.Define(string(call[1]), searchArguments(tx, call[2:]), tx.Version())
	if err != nil {
		return searchReply(resp.OK, err)
	}
	if !c.mayUse(tx, call, d, acl.Reads) {
		return errIndexKeys
	}
	for _, prefix := range d.Prefixes {
		if p != nil && p.Overlaps(tx.DB(), []byte(prefix)) {
			return errIndexSpread
		}
	}
	return searchReply(resp.OK, index.Create(fsm.IndexesOf(tx), d))
}

func cmdAlterIndex(db index.Database, d *index.Definition, arguments []string) (resp.Reply, error) {
	r := args.NewReader(arguments)
	skip := r.Take("SKIPINITIALSCAN")
	if !r.Take("SCHEMA") || !r.Take("ADD") {
		return resp.Reply{}, args.Error("ALTER must be followed by SCHEMA ADD")
	}
	return resp.OK, index.Alter(db, d, arguments[len(arguments)-r.Len():], !skip)
}

// dropIndex returns a command that drops an index. byDefault says whether it deletes the documents, and an option
// reverses that.
func (c indexCommands) dropIndex(option string, byDefault bool) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, call [][]byte) resp.Reply {
		reversed := len(call) == 3 && isOption(call[2], option)
		if len(call) > 3 || len(call) == 3 && !reversed && len(call[2]) > 0 { // redis-py sends an empty argument
			return resp.NewError("Unknown argument")
		}
		documents := byDefault != reversed
		access := acl.Reads
		if documents {
			access = acl.Writes
		}
		d, bad := c.findIndex(tx, call, call[1], access, errUnknownDropped)
		if d == nil {
			return bad
		}
		replicateSearch(tx, "FT._DROPINDEXIFX", d.Name) // each document is sent when it is deleted
		index.Drop(fsm.IndexesOf(tx), d, documents)
		return resp.OK
	}
}

// aliased resolves the target index of an alias. The target cannot itself be an alias.
func (c indexCommands) aliased(tx *fsm.Txn, call [][]byte) (*index.Definition, resp.Reply) {
	unknown := resp.NewError("Unknown index name (or name is an alias itself)")
	d, bad := c.findIndex(tx, call, call[2], acl.Reads, unknown)
	if d != nil && d.Name != string(call[2]) {
		return nil, unknown
	}
	return d, bad
}

func (c indexCommands) cmdAddAlias(tx *fsm.Txn, call [][]byte) resp.Reply {
	d, bad := c.aliased(tx, call)
	if d == nil {
		return bad
	}
	return searchReply(resp.OK, index.AddAlias(fsm.IndexesOf(tx), d, string(call[1])))
}

func (c indexCommands) cmdUpdateAlias(tx *fsm.Txn, call [][]byte) (reply resp.Reply) {
	tx.Attempt(func() bool {
		reply = c.cmdDeleteAlias(tx, call)
		if !reply.IsError() || reply.Cause == resp.CauseNoAlias {
			reply = c.cmdAddAlias(tx, call)
		}
		return !reply.IsError()
	})
	return reply
}

func (c indexCommands) cmdDeleteAlias(tx *fsm.Txn, call [][]byte) resp.Reply {
	d, bad := c.findIndex(tx, call, call[1], acl.Reads, errUnknownAlias)
	if d == nil {
		return bad
	}
	if !slices.Contains(d.Aliases, string(call[1])) {
		return errUnknownAlias
	}
	index.DeleteAlias(fsm.IndexesOf(tx), d, string(call[1]))
	return resp.OK
}

func (c indexCommands) cmdListIndexes(tx *fsm.Txn, _ [][]byte) resp.Reply {
	tx.AddCost(catalogCost)
	names := tx.NewList()
	for _, d := range index.All(fsm.IndexesOf(tx)) {
		tx.AddCost(1)
		names.Add(resp.NewBulkString(d.Name))
	}
	return names.Reply(resp.Set)
}

func (c indexCommands) cmdTagValues(tx *fsm.Txn, call [][]byte) resp.Reply {
	d, bad := c.findIndex(tx, call, call[1], acl.Reads, errUnknownIndex)
	if d == nil {
		return bad
	}
	f := d.Field(string(call[2]))
	if f == nil {
		return resp.NewError("No such field")
	}
	if f.Type != schema.Tag {
		return resp.NewError("Not a tag field")
	}
	tags := tx.NewList()
	index.Open(fsm.IndexesOf(tx), d).EachTag(f, func(tag string) { tags.Add(resp.NewBulkString(tag)) })
	return tags.Reply(resp.Set)
}
