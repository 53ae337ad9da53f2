package command

import (
	"cmp"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/redis/resp"
)

// The commands that read are in json_read.go, and those that write in json_write.go.

const (
	jsonReads  = "O(N), N bytes of the document"
	jsonWrites = "O(N+M), N bytes of the document, M bytes of the values"
)

var (
	jsonKeyRead   = oneKey(KeyRO | KeyAccess)
	jsonKeyUpdate = oneKey(KeyRW | KeyAccess | KeyUpdate)
)

var jsonCommands = completeJSONSpecs([]Spec{
	{
		Name:       "JSON.SET",
		Arity:      -4,
		Syntax:     "key path json [condition: NX | XX]",
		Flags:      Write | DenyOOM,
		Keys:       jsonKeyUpdate,
		Complexity: jsonWrites,
		Summary:    "Sets a document, replaces the values at a path, or adds a member.",
		Run:        cmdJSONSet,
	},
	{
		Name:       "JSON.MSET",
		Arity:      -4,
		Syntax:     "(triplet: key path json)...",
		Flags:      Write | DenyOOM,
		Keys:       allKeys(KeyRW|KeyAccess|KeyUpdate, 3),
		Complexity: jsonWrites + ", for each key",
		Summary:    "Sets values in several documents, all at once.",
		Run:        cmdJSONMSet,
	},
	{
		Name:       "JSON.MERGE",
		Arity:      4,
		Syntax:     "key path json",
		Flags:      Write | DenyOOM,
		Keys:       jsonKeyUpdate,
		Complexity: jsonWrites,
		Summary:    "Applies a JSON Merge Patch to the values at a path.",
		Run:        onKey(lookupJSON, cmdJSONMerge),
	},
	{
		Name:       "JSON.GET",
		Arity:      -2,
		Syntax:     "key [INDENT indent] [NEWLINE newline] [SPACE space] [path]...",
		Flags:      ReadOnly,
		Keys:       jsonKeyRead,
		Complexity: jsonReads + ", for each path",
		Differs:    "Rejects the undocumented FORMAT option.",
		Summary:    "Returns the values at paths as JSON.",
		Run:        cmdJSONGet,
	},
	{
		Name:       "JSON.MGET",
		Arity:      -3,
		Syntax:     "key... path",
		Flags:      ReadOnly,
		Keys:       Keys{{Flags: KeyRO | KeyAccess, First: 1, Last: -2, Step: 1}},
		Complexity: jsonReads + ", for each key",
		Summary:    "Returns the values at a path in several documents.",
		Run:        cmdJSONMGet,
	},
	{
		Name:    "JSON.DEL",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   Write,
		Keys:    oneKey(KeyRW | KeyDelete),
		Summary: "Deletes the values at a path, and the key if nothing is left.",
		Run:     onPath(cmdJSONDel),
	},
	{
		Name:    "JSON.FORGET",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   Write,
		Keys:    oneKey(KeyRW | KeyDelete),
		Summary: "Is another name of JSON.DEL.",
		Run:     onPath(cmdJSONDel),
	},
	{
		Name:    "JSON.CLEAR",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   Write,
		Keys:    jsonKeyUpdate,
		Summary: "Empties the arrays and objects at a path, and sets the numbers to 0.",
		Run:     onPath(cmdJSONClear),
	},
	{
		Name:    "JSON.TOGGLE",
		Arity:   3,
		Syntax:  "key path",
		Flags:   Write,
		Keys:    jsonKeyUpdate,
		Summary: "Turns true into false and false into true at a path.",
		Run:     onPath(cmdJSONToggle),
	},
	{
		Name:    "JSON.TYPE",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the types of the values at a path.",
		Run:     onPath(cmdJSONType),
	},
	{
		Name:    "JSON.RESP",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the values at a path as nested replies.",
		Run:     onPath(cmdJSONResp),
	},
	{
		Name:       "JSON.DEBUG",
		Arity:      -2,
		Complexity: "as the subcommand",
		Summary:    "Looks at how a document is stored.",
		Help:       []string{"MEMORY <key> [path] - reports memory usage", "HELP                - this message"},
		Sub: completeJSONSpecs([]Spec{
			{
				Name:    "JSON.DEBUG MEMORY",
				Arity:   -3,
				Syntax:  "key [path]",
				Flags:   ReadOnly,
				Keys:    Keys{{Flags: KeyRO, First: 2, Step: 1}},
				Differs: "Reports the length of the compact JSON encoding.",
				Summary: "Returns the bytes that the values at a path take.",
				Run:     cmdJSONMemory,
			},
			helpSpec("JSON.DEBUG", CategoryJSON, ""),
		}),
	},
	{
		Name:       "JSON.STRAPPEND",
		Arity:      -3,
		Syntax:     "key [path] json",
		Flags:      Write | DenyOOM,
		Keys:       jsonKeyUpdate,
		Complexity: jsonWrites,
		Summary:    "Appends a JSON string to the strings at a path.",
		Run:        cmdJSONStrAppend,
	},
	{
		Name:    "JSON.STRLEN",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the lengths of the strings at a path, in bytes.",
		Run:     onPath(cmdJSONStrLen),
	},
	{
		Name:    "JSON.NUMINCRBY",
		Arity:   4,
		Syntax:  "key path number:double",
		Flags:   Write,
		Keys:    jsonKeyUpdate,
		Summary: "Adds to the numbers at a path.",
		Run:     onPath(jsonArithmetic(jsontype.Add, "json.numincrby")),
	},
	{
		Name:    "JSON.NUMMULTBY",
		Arity:   4,
		Syntax:  "key path number:double",
		Flags:   Write,
		Keys:    jsonKeyUpdate,
		Summary: "Multiplies the numbers at a path.",
		Run:     onPath(jsonArithmetic(jsontype.Multiply, "json.nummultby")),
	},
	{
		Name:    "JSON.NUMPOWBY",
		Arity:   4,
		Syntax:  "key path number:double",
		Flags:   Write,
		Keys:    jsonKeyUpdate,
		Summary: "Raises the numbers at a path to a power.",
		Run:     onPath(jsonArithmetic(jsontype.Power, "json.numpowby")),
	},
	{
		Name:       "JSON.ARRAPPEND",
		Arity:      -4,
		Syntax:     "key path json...",
		Flags:      Write | DenyOOM,
		Keys:       jsonKeyUpdate,
		Complexity: jsonWrites,
		Summary:    "Appends values to the arrays at a path.",
		Run:        onPath(cmdJSONArrAppend),
	},
	{
		Name:    "JSON.ARRINDEX",
		Arity:   -4,
		Syntax:  "key path json [range: start:integer [stop:integer]]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the first index of a value in the arrays at a path.",
		Run:     onPath(cmdJSONArrIndex),
	},
	{
		Name:       "JSON.ARRINSERT",
		Arity:      -5,
		Syntax:     "key path index json...",
		Flags:      Write | DenyOOM,
		Keys:       jsonKeyUpdate,
		Complexity: jsonWrites,
		Summary:    "Inserts values before an index of the arrays at a path.",
		Run:        onPath(cmdJSONArrInsert),
	},
	{
		Name:    "JSON.ARRLEN",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the lengths of the arrays at a path.",
		Run:     onPath(cmdJSONArrLen),
	},
	{
		Name:    "JSON.ARRPOP",
		Arity:   -2,
		Syntax:  "key [path [index]]",
		Flags:   Write,
		Keys:    oneKey(KeyRW | KeyAccess | KeyDelete),
		Differs: "Rejects the undocumented FORMAT option and non-integer indexes.",
		Summary: "Removes and returns an element of the arrays at a path, by default the last one.",
		Run:     onPath(cmdJSONArrPop),
	},
	{
		Name:    "JSON.ARRTRIM",
		Arity:   5,
		Syntax:  "key path start:integer stop:integer",
		Flags:   Write,
		Keys:    oneKey(KeyRW | KeyDelete),
		Summary: "Keeps only a range of the arrays at a path.",
		Run:     onPath(cmdJSONArrTrim),
	},
	{
		Name:    "JSON.OBJKEYS",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the names in the objects at a path.",
		Run:     onPath(cmdJSONObjKeys),
	},
	{
		Name:    "JSON.OBJLEN",
		Arity:   -2,
		Syntax:  "key [path]",
		Flags:   ReadOnly,
		Keys:    jsonKeyRead,
		Summary: "Returns the numbers of members of the objects at a path.",
		Run:     onPath(cmdJSONObjLen),
	},
})

// completeJSONSpecs fills in what the JSON commands have in common.
func completeJSONSpecs(specs []Spec) []Spec {
	for i := range specs {
		s := &specs[i]
		s.Category = CategoryJSON
		s.Origin = LaterRedis
		s.Version = gate.Documents
		s.Since = "8.0.0"
		s.Complexity = cmp.Or(s.Complexity, jsonReads)
	}
	return specs
}

// The errors of Redis. Some of them have no code.
var (
	errJSONWrongType  = resp.NewError("Existing key has wrong Redis type")
	errJSONNotInteger = resp.NewError("Couldn't parse as integer")
	errJSONNoKey      = resp.NewError("ERR could not perform this operation on a key that doesn't exist")
	errJSONFormat     = resp.NewError("ERR FORMAT argument is not supported")
)

// jsonError returns the reply for an error of the packages jsonpath and jsontype.
func jsonError(err error) resp.Reply { return resp.NewError(err.Error()) }

func errJSONExpected(expected jsonpath.Type, found string) resp.Reply {
	return resp.NewError("WRONGTYPE wrong type of path value - expected " + expected.String() + " but found " + found)
}

func errJSONNoPath(p *jsonpath.Path) resp.Reply {
	return errorf("Path '%.*s' does not exist", quotedMax, p)
}

func errJSONNoPathOr(p *jsonpath.Path, alternative string) resp.Reply {
	return resp.NewError(errJSONNoPath(p).Text + " or " + alternative)
}

func lookupJSON(tx *fsm.Txn, key []byte) (*jsontype.Document, resp.Reply) {
	row := tx.Lookup(key)
	if row != nil && row.Kind != jsontype.Kind {
		return nil, errJSONWrongType
	}
	return jsontype.Open(fsm.StoreOf(tx), key, row), resp.Reply{}
}

// pathBytesPerUnit is how many bytes of a path are parsed for one unit of cost.
const pathBytesPerUnit = 2

func parsePath(tx *fsm.Txn, text []byte) (*jsonpath.Path, error) {
	tx.AddCost(int64(min(len(text), jsonpath.LengthMax)) / pathBytesPerUnit)
	return jsonpath.Parse(text)
}

// defaultPath is the path of a call that names none.
var defaultPath = []byte(".")

// jsonCall is a call of a command on the values at one path of one document.
type jsonCall struct {
	tx      *fsm.Txn
	key     []byte
	doc     *jsontype.Document
	path    *jsonpath.Path
	matches []jsonpath.Match // none if the document does not exist
	rest    [][]byte         // the arguments after the path
	charged int64            // the bytes of the reply so far
}

// onPath returns the Run of a command whose arguments begin with a key and an optional path.
func onPath(run func(c *jsonCall) resp.Reply) runFunc {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply { return callOnPath(tx, args[1:], run) }
}

func callOnPath(tx *fsm.Txn, args [][]byte, run func(c *jsonCall) resp.Reply) resp.Reply {
	c := &jsonCall{tx: tx, key: args[0]}
	text := defaultPath
	if len(args) > 1 {
		text, c.rest = args[1], args[2:]
	}
	var bad resp.Reply
	c.doc, bad = lookupJSON(tx, c.key)
	if bad.IsError() {
		return bad
	}
	var err error
	if c.path, err = parsePath(tx, text); err == nil && c.doc.Exists() {
		c.matches, err = c.doc.Find(c.path)
	}
	if err != nil {
		return jsonError(err)
	}
	return run(c)
}

// jsonReplyBytes is the memory of one value of a reply, besides its text.
const jsonReplyBytes = 128

// newReplies allocates capacity for n reply elements. It aborts the call if the reply would become too large.
func (c *jsonCall) newReplies(n int) []resp.Reply {
	c.charge(jsonReplyBytes * n)
	c.tx.AddCost(int64(n))
	return make([]resp.Reply, 0, n)
}

// charge counts bytes against the reply's memory limit.
func (c *jsonCall) charge(bytes int) {
	c.charged += int64(bytes)
	c.tx.BoundReply(c.charged)
}

// bulk charges for text and returns it as a bulk string.
func (c *jsonCall) bulk(text []byte) resp.Reply {
	c.charge(len(text))
	return resp.NewBulk(text)
}
