package command

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/redis/resp"
)

func saveJSON(tx *fsm.Txn, key []byte, doc *jsontype.Document, event string) {
	doc.Save()
	tx.Notify(fsm.EventModule, event, key)
}

// parsePathAndValue parses the arguments of a command that stores a value.
func parsePathAndValue(tx *fsm.Txn, pathText, input []byte) (path *jsonpath.Path, value []byte, err error) {
	if value, err = jsontype.Parse(fsm.StoreOf(tx), input); err == nil {
		path, err = parsePath(tx, pathText)
	}
	return path, value, err
}

// finishJSONSet saves a document if a value was stored in it, and returns the reply of JSON.SET and JSON.MERGE.
func finishJSONSet(tx *fsm.Txn, key []byte, doc *jsontype.Document, event string, stored bool, err error) resp.Reply {
	switch {
	case err != nil:
		return jsonError(err)
	case !stored:
		return resp.Nil
	}
	saveJSON(tx, key, doc, event)
	return resp.OK
}

func cmdJSONSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	condition := jsontype.Always
	for _, arg := range args[4:] {
		switch {
		case isOption(arg, "NX") && condition == jsontype.Always:
			condition = jsontype.IfMissing
		case isOption(arg, "XX") && condition == jsontype.Always:
			condition = jsontype.IfPresent
		case isOption(arg, "FORMAT"):
			return errJSONFormat
		default:
			return errSyntax
		}
	}
	doc, bad := lookupJSON(tx, args[1])
	if bad.IsError() {
		return bad
	}
	path, value, err := parsePathAndValue(tx, args[2], args[3])
	if err != nil {
		return jsonError(err)
	}
	stored, err := doc.Set(path, value, condition)
	return finishJSONSet(tx, args[1], doc, "json.set", stored, err)
}

func cmdJSONMerge(tx *fsm.Txn, args [][]byte, doc *jsontype.Document) resp.Reply {
	path, patch, err := parsePathAndValue(tx, args[2], args[3])
	if err != nil {
		return jsonError(err)
	}
	stored, err := doc.Merge(path, patch)
	return finishJSONSet(tx, args[1], doc, "json.merge", stored, err)
}

// cmdJSONMSet changes all documents in memory before it saves the first one.
func cmdJSONMSet(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args)%3 != 1 {
		return wrongArity("json.mset")
	}
	var changedKeys [][]byte
	changed, memory := map[string]*jsontype.Document{}, tx.Gather()
	for triplet := range slices.Chunk(args[1:], 3) {
		key := triplet[0]
		before, bad := lookupJSON(tx, key)
		if bad.IsError() {
			return bad
		}
		path, value, err := parsePathAndValue(tx, triplet[1], triplet[2])
		if err != nil {
			return jsonError(err)
		}
		doc, charged := before, 0
		if earlier := changed[string(key)]; earlier != nil {
			doc, charged = earlier, len(earlier.Text())
			tx.AddByteCost(int64(charged))
		}
		stored, err := doc.Set(path, value, jsontype.Always)
		if jsontype.HasNoPlace(err) && doc != before { // Redis skips a value whose place an earlier triplet has removed
			_, err = before.Set(path, value, jsontype.Always)
		}
		if err != nil {
			return jsonError(err)
		}
		if stored {
			memory.Add(int64(len(doc.Text()) - charged))
			changed[string(key)], changedKeys = doc, append(changedKeys, key)
		}
	}
	for _, key := range changedKeys {
		if doc := changed[string(key)]; doc != nil {
			doc.Save()
			delete(changed, string(key))
		}
		tx.Notify(fsm.EventModule, "json.mset", key)
	}
	return resp.OK
}

func cmdJSONDel(c *jsonCall) resp.Reply {
	matches := c.doc.Outermost(c.matches)
	if len(matches) > 0 {
		if err := c.doc.Delete(matches); err != nil {
			return jsonError(err)
		}
		saveJSON(c.tx, c.key, c.doc, "json.del")
	}
	return resp.NewInt(int64(len(matches)))
}

func cmdJSONClear(c *jsonCall) resp.Reply {
	if !c.doc.Exists() {
		return errJSONNoKey
	}
	var count int64
	changed, err := c.doc.Change(c.doc.Outermost(c.matches), func(_ int, value []byte) ([]byte, error) {
		cleared := jsontype.Cleared(value)
		if cleared != nil {
			count++
		}
		return cleared, nil
	})
	if err != nil {
		return jsonError(err)
	}
	if changed {
		saveJSON(c.tx, c.key, c.doc, "json.clear")
	}
	return resp.NewInt(count)
}

// jsonChange describes a command that modifies every match of one type and returns one result per match.
type jsonChange struct {
	event string
	kind  jsonpath.Type // Float stands for all numbers
	// edit returns the new text of a value, or nil, and the reply for the value.
	edit func(value []byte) (text []byte, reply resp.Reply, err error)
}

// jsonWrongTypes holds, by expected type, the error suffix for a legacy path that matches no such value.
var jsonWrongTypes = [...]string{
	jsonpath.Boolean: "not a bool", jsonpath.Float: "does not contains a number", jsonpath.String: "not a string",
	jsonpath.Array: "not an array",
}

// changeAll returns the reply for each match, which is null for a match of another type. last is the index of the last
// match that has the right type.
func (c *jsonCall) changeAll(change jsonChange) (replies []resp.Reply, last int, bad resp.Reply) {
	if !c.doc.Exists() {
		return nil, 0, errJSONNoKey
	}
	replies = c.newReplies(len(c.matches))[:len(c.matches)]
	last = -1
	changed, err := c.doc.Change(c.matches, func(i int, value []byte) (text []byte, err error) {
		replies[i] = resp.Nil
		if t := jsonpath.TypeOf(value); t == change.kind || t.IsNumber() && change.kind.IsNumber() {
			last = max(last, i)
			text, replies[i], err = change.edit(value)
		}
		return text, err
	})
	switch {
	case err != nil:
		return nil, 0, jsonError(err)
	case last < 0 && c.path.Legacy():
		return nil, 0, errJSONNoPathOr(c.path, jsonWrongTypes[change.kind])
	case changed:
		saveJSON(c.tx, c.key, c.doc, change.event)
	}
	return replies, last, resp.Reply{}
}

// change returns an array of results or, for a legacy path, the result for the last modified value.
func (c *jsonCall) change(change jsonChange) resp.Reply {
	replies, last, bad := c.changeAll(change)
	switch {
	case bad.IsError():
		return bad
	case c.path.Legacy():
		return replies[last]
	}
	return resp.NewArray(replies)
}

func cmdJSONToggle(c *jsonCall) resp.Reply {
	return c.change(jsonChange{"json.toggle", jsonpath.Boolean, func(value []byte) ([]byte, resp.Reply, error) {
		toggled := value[0] == 'f'
		text := strconv.AppendBool(nil, toggled)
		switch {
		case c.path.Legacy():
			return text, resp.NewBulk(text), nil
		case toggled:
			return text, resp.NewInt(1), nil
		}
		return text, resp.NewInt(0), nil
	}})
}

// jsonArithmetic returns a command that answers with JSON in RESP2, and with a list of numbers in RESP3.
func jsonArithmetic(operator jsontype.Operator, event string) func(c *jsonCall) resp.Reply {
	return func(c *jsonCall) resp.Reply {
		operand, err := jsontype.Parse(fsm.StoreOf(c.tx), c.rest[0])
		if err != nil {
			return jsonError(err)
		}
		if !jsonpath.TypeOf(operand).IsNumber() {
			return resp.NewError("bad input number")
		}
		results, last, bad := c.changeAll(jsonChange{
			event, jsonpath.Float, func(value []byte) ([]byte, resp.Reply, error) {
				c.tx.AddCost(operator.Cost(value, operand))
				text, err := operator.Apply(value, operand)
				return text, c.bulk(text), err
			},
		})
		if bad.IsError() {
			return bad
		}
		texts := make([][]byte, len(results))
		for i, result := range results {
			texts[i] = []byte("null")
			if !result.IsNull() {
				texts[i], results[i] = result.Bytes, c.number(result.Bytes)
			}
		}
		if c.path.Legacy() {
			return resp.NewEither(resp.NewBulk(texts[last]), resp.NewArray(results))
		}
		return resp.NewEither(resp.NewBulk(jsontype.Join(texts...)), resp.NewArray(results))
	}
}

func cmdJSONStrAppend(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 4 {
		return wrongArity("json.strappend")
	}
	return callOnPath(tx, args[1:len(args)-1], func(c *jsonCall) resp.Reply {
		suffix, err := jsontype.Parse(fsm.StoreOf(tx), args[len(args)-1])
		if err != nil {
			return jsonError(err)
		}
		return c.change(jsonChange{"json.strappend", jsonpath.String, func(value []byte) ([]byte, resp.Reply, error) {
			if jsonpath.TypeOf(suffix) != jsonpath.String {
				return nil, resp.Nil, errors.New(errJSONExpected(jsonpath.String, string(clip(suffix, quotedMax))).Text)
			}
			text := jsontype.Concat(value, suffix)
			return text, resp.NewInt(int64(len(jsonpath.Unquote(text)))), nil
		}})
	})
}

func cmdJSONArrAppend(c *jsonCall) resp.Reply {
	return c.insert("json.arrappend", c.rest, func(length int64) int64 { return length })
}

func cmdJSONArrInsert(c *jsonCall) resp.Reply {
	indexes, bad := parseJSONIndexes(c.rest[:1])
	if bad.IsError() {
		return bad
	}
	return c.insert("json.arrinsert", c.rest[1:], func(length int64) int64 {
		if indexes[0] < 0 {
			return length + indexes[0]
		}
		return indexes[0]
	})
}

var errJSONIndex = errors.New("ERR index out of bounds")

// insert adds values to each array, before an index that depends on the length of the array.
func (c *jsonCall) insert(event string, inputs [][]byte, indexFor func(length int64) int64) resp.Reply {
	added, err := jsontype.ParseArray(fsm.StoreOf(c.tx), inputs)
	if err != nil {
		return jsonError(err)
	}
	elements := added.Elements(0, added.Len)
	return c.change(jsonChange{event, jsonpath.Array, func(value []byte) ([]byte, resp.Reply, error) {
		a := jsontype.ArrayOf(value)
		index := indexFor(int64(a.Len))
		if index < 0 || index > int64(a.Len) {
			return nil, resp.Nil, errJSONIndex
		}
		text := jsontype.Join(a.Elements(0, int(index)), elements, a.Elements(int(index), a.Len))
		return text, resp.NewInt(int64(a.Len + added.Len)), nil
	}})
}

func cmdJSONArrPop(c *jsonCall) resp.Reply {
	indexes, bad := [2]int64{-1}, resp.Reply{}
	switch {
	case len(c.rest) > 0 && strings.EqualFold(c.path.String(), "$.FORMAT") && c.path.Legacy():
		return errJSONFormat
	case len(c.rest) > 1:
		return wrongArity("json.arrpop")
	case len(c.rest) == 1:
		indexes, bad = parseJSONIndexes(c.rest)
	}
	return c.change(jsonChange{"json.arrpop", jsonpath.Array, func(value []byte) ([]byte, resp.Reply, error) {
		a := jsontype.ArrayOf(value)
		switch {
		case bad.IsError(): // checked late, because Redis accepts such a call on values of other types
			return nil, resp.Nil, errors.New(bad.Text)
		case a.Len == 0:
			return nil, resp.Nil, nil
		}
		i := clampIndex(indexes[0], a.Len, a.Len-1)
		return jsontype.Join(a.Elements(0, i), a.Elements(i+1, a.Len)), c.bulk(slices.Clone(a.Elements(i, i+1))), nil
	}})
}

func cmdJSONArrTrim(c *jsonCall) resp.Reply {
	indexes, bad := parseJSONIndexes(c.rest)
	if bad.IsError() {
		return bad
	}
	return c.change(jsonChange{"json.arrtrim", jsonpath.Array, func(value []byte) ([]byte, resp.Reply, error) {
		a := jsontype.ArrayOf(value)
		start := clampIndex(indexes[0], a.Len, a.Len)
		end := min(clampIndex(indexes[1], a.Len, a.Len)+1, a.Len)
		return jsontype.Join(a.Elements(start, end)), resp.NewInt(int64(max(end-start, 0))), nil
	}})
}
