package search

import (
	"math"
	"strconv"

	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
)

// A format is the way in which a reply shows values.
type format uint8

const (
	stringFormat   format = iota
	expandedFormat        // JSON and numbers have the types of RESP3
)

func (f format) String() string { return [...]string{"STRING", "EXPAND"}[f] }

var errExpandProtocol = args.Error("EXPAND format is only supported with RESP3")

func (q *request) parseFormat(r *args.Reader) {
	switch {
	case r.Take("STRING"):
		q.format = stringFormat
	case !q.isCurrent():
		r.Fail(args.Unsupported("FORMAT " + r.Next()))
	case r.Take("EXPAND"):
		q.format = expandedFormat
	case r.Len() == 0:
		r.Fail(args.Error("Need an argument for FORMAT"))
	default:
		r.Fail(args.Errorf("FORMAT %s is not supported", r.Next()))
	}
}

// checkFormat makes the reader fail if the format does not suit the call.
func (q *request) checkFormat(db index.Database, r *args.Reader) {
	switch reading, _ := db.(index.Reading); {
	case q.format == stringFormat:
	case q.namesDialect && q.Dialect < 3:
		r.Fail(args.Error("EXPAND format requires dialect 3 or greater"))
	case reading != nil && reading.Protocol() == 2:
		r.Fail(errExpandProtocol)
	case !q.index.JSON:
		r.Fail(args.Error("EXPAND format is only supported with JSON"))
	}
}

// either returns results for a client whose RESP version is not known. flat has the elements for RESP2.
func (f format) either(total int64, flat []resp.Reply, maps resp.Reply) resp.Reply {
	resp2 := resp.NewArray(flat)
	if f == expandedFormat {
		resp2 = resp.NewError(errExpandProtocol.Error())
	}
	return resp.NewEither(resp2, resultsMap(f, total, maps))
}

// attributes returns the properties of a row for the client, and their memory.
func (l *loader) attributes(row aggregate.Row) (reply resp.Reply, bytes int64) {
	if l.format == stringFormat {
		return row.Reply(), row.Bytes()
	}
	x := expansion{env: l.env}
	pairs := make([]resp.Reply, 0, 2*len(row))
	for i := range row {
		pairs = append(pairs, resp.NewBulkString(row[i].Name), x.value(row[i].Value))
	}
	l.env.Charge(-x.bytes)
	return resp.NewMap(pairs), row.Bytes() + x.bytes
}

// rowReply is like attributes, but for an aggregation. With WITHSORTKEYS, it returns an array of the sort key and the
// properties.
func (l *loader) rowReply(row aggregate.Row) (reply resp.Reply, bytes int64) {
	reply, bytes = l.attributes(row)
	if l.sortKeyOf == nil {
		return reply, bytes
	}
	key := l.sortKeyOf(row)
	return resp.ArrayOf(markedKey(key), reply), bytes + key.Bytes()
}

// rowPairs returns the names and values in RESP3 for a result of rowReply.
func rowPairs(row resp.Reply) []resp.Reply {
	if row.Kind == resp.Array {
		return []resp.Reply{resp.NewSimple("sortkey"), row.Elems[0], resp.NewSimple(attributesName), row.Elems[1]}
	}
	return []resp.Reply{resp.NewSimple(attributesName), row}
}

// markedKey marks a sort key with # if it is a number, and with $ if it is a string.
func markedKey(key aggregate.Value) resp.Reply {
	switch key.Kind {
	case aggregate.Number:
		return resp.NewBulkString("#" + strconv.FormatFloat(key.Number, 'g', 17, 64))
	case aggregate.String:
		return resp.NewBulkString("$" + key.Text)
	}
	return resp.Nil
}

// An expansion makes the replies of expandedFormat, which may take far more memory than the text.
type expansion struct {
	env   *aggregate.Env
	bytes int64
}

func (x *expansion) value(v aggregate.Value) resp.Reply {
	switch {
	case v.Shown != "":
		return x.json([]byte(v.Shown))
	case v.Kind == aggregate.List:
		return resp.ArrayFrom(v.List, x.value)
	case v.Kind == aggregate.Number:
		return numberReply(v.Number)
	}
	return v.Reply()
}

func numberReply(n float64) resp.Reply {
	if n == math.Trunc(n) && math.Abs(n) < 1<<63 {
		return resp.NewInt(int64(n))
	}
	return resp.NewDouble(n)
}

func (x *expansion) json(text []byte) resp.Reply {
	const elementBytes = 200
	x.bytes += elementBytes
	x.env.Charge(elementBytes)
	x.env.AddCost(2 + int64(len(text))/32)
	kind := jsonpath.TypeOf(text)
	switch {
	case kind == jsonpath.Null:
		return resp.Nil
	case kind == jsonpath.Boolean && text[0] == 't':
		return resp.NewInt(1)
	case kind == jsonpath.Boolean:
		return resp.NewInt(0)
	case kind == jsonpath.String:
		return resp.NewBulkString(string(jsonpath.Unquote(text)))
	case kind.IsNumber():
		if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return resp.NewInt(n)
		}
		x.env.AddCost(jsonpath.NumberCost(text))
		n, _ := args.ParseFloat(string(text))
		return numberReply(n)
	}
	var elements []resp.Reply
	for child := range jsonpath.Root(text).Children(text) {
		if kind != jsonpath.Array {
			elements = append(elements, x.json(child.Name(text)))
		}
		elements = append(elements, x.json(child.Value(text)))
	}
	if kind == jsonpath.Array {
		return resp.NewArray(elements)
	}
	return resp.NewMap(elements)
}
