package command

import (
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/redis/resp"
)

// jsonGet holds the arguments of JSON.GET.
type jsonGet struct {
	layout jsontype.Layout
	paths  [][]byte
}

// parseJSONGet takes options and paths in any order. The name of an option is a path if no argument follows it.
func parseJSONGet(args [][]byte) (g jsonGet, bad resp.Reply) {
	for i := 0; i < len(args); i++ {
		switch arg, hasValue := args[i], i+1 < len(args); {
		case isOption(arg, "NOESCAPE"): // old clients send it, and it has no effect
		case hasValue && isOption(arg, "INDENT"):
			i++
			g.layout.Indent = args[i]
		case hasValue && isOption(arg, "NEWLINE"):
			i++
			g.layout.Newline = args[i]
		case hasValue && isOption(arg, "SPACE"):
			i++
			g.layout.Space = args[i]
		case hasValue && isOption(arg, "FORMAT"):
			return g, errJSONFormat
		case g.paths == nil: // the usual single path needs no list of its own
			g.paths = args[i : i+1 : i+1]
		default:
			g.paths = append(g.paths, arg)
		}
	}
	return g, resp.Reply{}
}

func cmdJSONGet(tx *fsm.Txn, args [][]byte) resp.Reply {
	g, bad := parseJSONGet(args[2:])
	if bad.IsError() {
		return bad
	}
	row := tx.Lookup(args[1])
	switch {
	case row == nil:
		return resp.Nil
	case row.Kind != jsontype.Kind:
		return errJSONWrongType
	}
	text := jsontype.Text(row)
	if len(g.paths) == 1 && string(g.paths[0]) == "$" { // the usual call needs no walk
		text = jsonOfMatches(tx, text, []jsonpath.Match{jsonpath.Root(text)}, false, 0)
	} else if len(g.paths) > 0 {
		text, bad = jsonAtPaths(tx, text, g.paths)
		if bad.IsError() {
			return bad
		}
	}
	if !g.layout.IsCompact() {
		const bytesPerUnit = 8
		tx.AddCost(int64(len(text)) / bytesPerUnit)
		text = g.layout.Append(newJSONText(tx, 0, g.layout.Size(text)), text)
	}
	return resp.NewBulk(text)
}

// newJSONText allocates a buffer of size bytes for a reply that already holds charged bytes.
func newJSONText(tx *fsm.Txn, charged, size int64) []byte {
	tx.BoundReply(charged + size)
	tx.AddByteCost(size)
	return make([]byte, 0, size)
}

// jsonAtPaths returns the JSON for one path, or an object keyed by path for several. Legacy paths yield just their
// first match, but only if every path uses the legacy syntax.
func jsonAtPaths(tx *fsm.Txn, doc []byte, texts [][]byte) ([]byte, resp.Reply) {
	w := jsonpath.NewWalker(fsm.StoreOf(tx), doc)
	legacy := !slices.ContainsFunc(texts, func(text []byte) bool { return !jsonpath.IsLegacy(text) })
	at := func(text []byte, charged int) ([]byte, resp.Reply) {
		path, err := parsePath(tx, text)
		if err != nil {
			return nil, jsonError(err)
		}
		matches, err := w.Find(path)
		switch {
		case err != nil:
			return nil, jsonError(err)
		case legacy && len(matches) == 0:
			return nil, errJSONNoPath(path)
		}
		return jsonOfMatches(tx, doc, matches, legacy, int64(charged)), resp.Reply{}
	}
	if len(texts) == 1 {
		return at(texts[0], 0)
	}
	var object []byte
	seen := map[string]bool{}
	for _, text := range texts {
		tx.AddCost(1)
		if seen[string(text)] {
			continue
		}
		value, bad := at(text, len(object))
		if bad.IsError() {
			return nil, bad
		}
		seen[string(text)] = true
		tx.BoundReply(int64(len(object) + len(text) + len(value)))
		tx.AddByteCost(int64(len(value)))
		object = append(append(jsonpath.AppendQuoted(append(object, ','), text), ':'), value...)
	}
	object[0] = '{'
	return append(object, '}'), resp.Reply{}
}

// jsonOfMatches returns the first match for a legacy path, and otherwise a JSON array of all matches.
func jsonOfMatches(tx *fsm.Txn, doc []byte, matches []jsonpath.Match, legacy bool, charged int64) []byte {
	if legacy {
		return detached(matches[0].Value(doc), doc)
	}
	size := int64(len("[]"))
	for _, m := range matches {
		size += int64(m.End-m.Start) + 1
	}
	array := append(newJSONText(tx, charged, size), '[')
	for i, m := range matches {
		if i > 0 {
			array = append(array, ',')
		}
		array = append(array, m.Value(doc)...)
	}
	return append(array, ']')
}

// detached copies a small slice of a document. Reply memory is accounted by length, so a reply must not pin a much
// larger buffer.
func detached(part, doc []byte) []byte {
	if len(part) < len(doc)/2 {
		return slices.Clone(part)
	}
	return part
}

func cmdJSONMGet(tx *fsm.Txn, args [][]byte) resp.Reply {
	path, err := parsePath(tx, args[len(args)-1])
	if err != nil {
		return jsonError(err)
	}
	list := tx.NewList()
	for _, key := range args[1 : len(args)-1] {
		value := resp.Nil
		if row := tx.Lookup(key); row != nil && row.Kind == jsontype.Kind {
			doc := jsontype.Text(row)
			matches, err := jsonpath.NewWalker(fsm.StoreOf(tx), doc).Find(path)
			if err != nil {
				return jsonError(err)
			}
			if len(matches) > 0 || !path.Legacy() {
				value = resp.NewBulk(jsonOfMatches(tx, doc, matches, path.Legacy(), 0))
			}
		}
		list.Add(value)
	}
	return list.Reply(resp.Array)
}

// jsonReading describes a read command that returns one result per match.
type jsonReading struct {
	// of returns the reply for a match, or null if the match has the wrong type.
	of func(m jsonpath.Match, value []byte) resp.Reply
	// noKey is the reply for a missing key and a path that begins with $.
	noKey resp.Reply
	// The replies for a legacy path. wrongType may be nil if every type is right.
	legacyNoKey, legacyNoPath resp.Reply
	wrongType                 func(found jsonpath.Type) resp.Reply
}

// read returns an array of results or, for a legacy path, the result for the first match.
func (c *jsonCall) read(r jsonReading) resp.Reply {
	switch legacy := c.path.Legacy(); {
	case !c.doc.Exists() && legacy:
		return r.legacyNoKey
	case !c.doc.Exists():
		return r.noKey
	case legacy && len(c.matches) == 0:
		return r.legacyNoPath
	case legacy:
		c.matches = c.matches[:1]
	}
	replies := c.newReplies(len(c.matches))
	for _, m := range c.matches {
		value := m.Value(c.doc.Text())
		if err := c.doc.Walker().Visit(value); err != nil {
			return jsonError(err)
		}
		reply := r.of(m, value)
		switch {
		case c.path.Legacy() && reply.IsNull() && r.wrongType != nil:
			return r.wrongType(jsonpath.TypeOf(value))
		case c.path.Legacy() || reply.IsError():
			return reply
		}
		replies = append(replies, reply)
	}
	return resp.NewArray(replies)
}

// ofType restricts the function of a jsonReading to the values of one type.
func ofType(t jsonpath.Type, of func(value []byte) resp.Reply) func(jsonpath.Match, []byte) resp.Reply {
	return func(_ jsonpath.Match, value []byte) resp.Reply {
		if jsonpath.TypeOf(value) != t {
			return resp.Nil
		}
		return of(value)
	}
}

func expecting(t jsonpath.Type) func(jsonpath.Type) resp.Reply {
	return func(found jsonpath.Type) resp.Reply { return errJSONExpected(t, found.String()) }
}

func countChildren(value []byte) resp.Reply { return resp.NewInt(int64(jsonpath.Len(value))) }

func cmdJSONType(c *jsonCall) resp.Reply {
	reply := c.read(jsonReading{
		noKey:        resp.Nil,
		legacyNoKey:  resp.Nil,
		legacyNoPath: resp.Nil,
		of: func(_ jsonpath.Match, value []byte) resp.Reply {
			return resp.NewBulkString(jsonpath.TypeOf(value).String())
		},
	})
	if reply.IsError() {
		return reply
	}
	return resp.NewEither(reply, resp.ArrayOf(reply))
}

func cmdJSONMemory(tx *fsm.Txn, args [][]byte) resp.Reply {
	return callOnPath(tx, args[2:], func(c *jsonCall) resp.Reply {
		return c.read(jsonReading{
			noKey:        resp.NewArray(nil),
			legacyNoKey:  resp.NewInt(0),
			legacyNoPath: errJSONNoPath(c.path),
			of:           func(_ jsonpath.Match, value []byte) resp.Reply { return resp.NewInt(int64(len(value))) },
		})
	})
}

func cmdJSONStrLen(c *jsonCall) resp.Reply {
	return c.read(jsonReading{
		noKey:        errJSONNoKey,
		legacyNoKey:  resp.Nil,
		legacyNoPath: errJSONNoPath(c.path),
		wrongType:    expecting(jsonpath.String),
		of: ofType(jsonpath.String, func(value []byte) resp.Reply {
			return resp.NewInt(int64(len(jsonpath.Unquote(value))))
		}),
	})
}

func cmdJSONArrLen(c *jsonCall) resp.Reply {
	return c.read(jsonReading{
		noKey:        errJSONNoKey,
		legacyNoKey:  resp.Nil,
		legacyNoPath: errJSONNoPath(c.path),
		wrongType:    func(jsonpath.Type) resp.Reply { return errJSONNoPathOr(c.path, "not an array") },
		of:           ofType(jsonpath.Array, countChildren),
	})
}

func cmdJSONObjLen(c *jsonCall) resp.Reply {
	return c.read(jsonReading{
		noKey:        errJSONNoPathOr(c.path, "not an object"),
		legacyNoKey:  resp.Nil,
		legacyNoPath: resp.Nil,
		wrongType:    expecting(jsonpath.Object),
		of:           ofType(jsonpath.Object, countChildren),
	})
}

func cmdJSONObjKeys(c *jsonCall) resp.Reply {
	return c.read(jsonReading{
		noKey:        errJSONNoKey,
		legacyNoKey:  resp.Nil,
		legacyNoPath: resp.Nil,
		wrongType:    func(jsonpath.Type) resp.Reply { return errJSONNoPathOr(c.path, "not an object") },
		of: ofType(jsonpath.Object, func(object []byte) resp.Reply {
			names := c.newReplies(jsonpath.Len(object))
			for member := range jsonpath.Root(object).Children(object) {
				names = append(names, c.unquoted(member.Name(object)))
			}
			return resp.NewArray(names)
		}),
	})
}

// unquoted decodes a JSON string from the document and returns it as a bulk string.
func (c *jsonCall) unquoted(text []byte) resp.Reply {
	return c.bulk(detached(jsonpath.Unquote(text), c.doc.Text()))
}

func cmdJSONArrIndex(c *jsonCall) resp.Reply {
	if len(c.rest) > 3 {
		return wrongArity("json.arrindex")
	}
	wanted, err := jsontype.Parse(fsm.StoreOf(c.tx), c.rest[0])
	if err != nil {
		return jsonError(err)
	}
	bounds, bad := parseJSONIndexes(c.rest[1:])
	if bad.IsError() {
		return bad
	}
	noPath := errJSONNoPath(c.path)
	return c.read(jsonReading{
		noKey:        noPath,
		legacyNoKey:  noPath,
		legacyNoPath: noPath,
		wrongType:    expecting(jsonpath.Array),
		of: func(m jsonpath.Match, value []byte) resp.Reply {
			if jsonpath.TypeOf(value) != jsonpath.Array {
				return resp.Nil
			}
			length := jsonpath.Len(value)
			end := length
			if bounds[1] != 0 {
				end = clampIndex(bounds[1], length, length)
			}
			index, err := c.doc.Walker().Index(m, wanted, clampIndex(bounds[0], length, length-1), end)
			if err != nil {
				return jsonError(err)
			}
			return resp.NewInt(int64(index))
		},
	})
}

// parseJSONIndexes parses up to two integers. Missing ones are 0.
func parseJSONIndexes(args [][]byte) (indexes [2]int64, bad resp.Reply) {
	for i, arg := range args {
		var err error
		if indexes[i], err = strconv.ParseInt(string(arg), 10, 64); err != nil {
			return indexes, errJSONNotInteger
		}
	}
	return indexes, resp.Reply{}
}

// clampIndex clamps an array index to [0, highest]. A negative index counts back from length.
func clampIndex(index int64, length, highest int) int {
	if index < 0 {
		index += int64(length)
	}
	return int(max(min(index, int64(highest)), 0))
}

func cmdJSONResp(c *jsonCall) resp.Reply {
	return c.read(jsonReading{
		noKey:        resp.Nil,
		legacyNoKey:  resp.Nil,
		legacyNoPath: errJSONNoPath(c.path),
		of:           func(_ jsonpath.Match, value []byte) resp.Reply { return c.nested(value) },
	})
}

// nested converts a value for JSON.RESP.
func (c *jsonCall) nested(value []byte) resp.Reply {
	switch t := jsonpath.TypeOf(value); t {
	case jsonpath.Null:
		return resp.Nil
	case jsonpath.Boolean:
		return resp.NewSimple(string(value))
	case jsonpath.String:
		return c.unquoted(value)
	case jsonpath.Integer, jsonpath.Float:
		return c.number(value)
	}
	if err := c.doc.Walker().Visit(value); err != nil {
		return jsonError(err)
	}
	count := jsonpath.Len(value)
	if value[0] == '{' {
		count *= 2
	}
	elems := append(c.newReplies(1+count), resp.NewSimple(string(value[:1])))
	for child := range jsonpath.Root(value).Children(value) {
		if value[0] == '{' {
			elems = append(elems, c.unquoted(child.Name(value)))
		}
		reply := c.nested(child.Value(value))
		if reply.IsError() {
			return reply
		}
		elems = append(elems, reply)
	}
	return resp.NewArray(elems)
}

// number converts a number in compact text to an integer or a double.
func (c *jsonCall) number(text []byte) resp.Reply {
	if n, ok := parseInt(text); ok {
		return resp.NewInt(n)
	}
	c.tx.AddCost(jsonpath.NumberCost(text))
	f, _ := strconv.ParseFloat(string(text), 64)
	return resp.NewDouble(f)
}
