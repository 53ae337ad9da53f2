// Package resp defines command replies and encodes them as RESP2 or RESP3, byte for byte as Redis 7.2 does.
//
// A Reply is normally independent of the protocol version, which is chosen when it is encoded. Holding a Reply for
// every element of a large aggregate is expensive, so there are cheaper representations: a Builder encodes short
// elements eagerly, a List keeps elements in compact form, and a Stream produces them while the reply is being written.
// Reply.Elems therefore does not always hold one entry per element, and Reply.Len counts them.
//
// AppendCommand encodes commands for other servers and for files, and Reader decodes what comes from them. Client
// requests are parsed by the server, not by this package.
package resp

// Kind is the RESP type of a Reply. It determines which fields are used.
type Kind uint8

// The kinds, each with the fields that it uses.
const (
	None      Kind = iota // nothing is sent; inside an aggregate it is written as Null
	Null                  // absent value; RESP2 has it as a bulk of length -1
	NullArray             // absent aggregate; RESP2 has it as an array of length -1
	Simple                // Text, one line
	Error                 // Text, one line that starts with its code: "ERR syntax error"
	Integer               // Int
	Bulk                  // Bytes, or Text when Bytes is nil
	Array                 // Elems
	Map                   // Elems: key, value, key, value
	Set                   // Elems
	Push                  // Elems, outside of the replies
	Pairs                 // Elems: two by two in RESP3, a flat array in RESP2
	PairMap               // Elems: a map in RESP3, two by two in RESP2
	Double                // Float, or Text when it is not empty
	Boolean               // Int is 0 or 1
	BigNumber             // Text, decimal digits
	Verbatim              // Text: three letters of format, ':', the text
	Either                // Elems: the reply in RESP2, and the reply in RESP3
	Encoded               // Bytes: RESP in the right version, from another server or a Builder
)

// Reply is a command's result. The zero value encodes to nothing. Bytes may alias stored data and must not be modified.
type Reply struct {
	Kind  Kind
	Cause Cause // of an Error
	// ForExec marks an Error that answers a whole transaction, rather than one of its calls: see package unit.
	ForExec bool
	pooled  bool   // Bytes returns to piecePool when AppendTo has written it
	count   uint32 // of the elements of an aggregate whose Elems are pieces: see Builder
	Int     int64
	Float   float64
	Text    string
	Bytes   []byte
	// Elems holds the elements of an aggregate, but an entry may be a run of encoded elements (see Builder), and with a
	// Stream there are none. Use Len to count the elements.
	Elems []Reply
	// Stream is set for an aggregate or a Bulk that is produced while it is written. It replaces Elems or Bytes.
	Stream *Stream
}

// Replies that many commands share.
var (
	OK       = NewSimple("OK")
	Nil      = Reply{Kind: Null}
	NilArray = Reply{Kind: NullArray}
)

// NewSimple returns a status reply.
func NewSimple(s string) Reply { return Reply{Kind: Simple, Text: s} }

// NewError returns an error reply. msg starts with the code and omits the leading '-', as in "ERR syntax error".
func NewError(msg string) Reply { return Reply{Kind: Error, Text: msg} }

// NewInt returns an integer reply.
func NewInt(n int64) Reply { return Reply{Kind: Integer, Int: n} }

// NewBulk returns a bulk string reply that retains b without copying it. A nil b is the empty string.
func NewBulk(b []byte) Reply { return Reply{Kind: Bulk, Bytes: b} }

// NewBulkString is like NewBulk, but takes a string.
func NewBulkString(s string) Reply { return Reply{Kind: Bulk, Text: s} }

// NewArray returns an array reply that retains elems.
func NewArray(elems []Reply) Reply { return Reply{Kind: Array, Elems: elems} }

// ArrayOf is a variadic NewArray.
func ArrayOf(elems ...Reply) Reply { return NewArray(elems) }

// BulkArray returns an array of bulk strings.
func BulkArray(items []string) Reply { return ArrayFrom(items, NewBulkString) }

// ArrayFrom returns an array with one reply for each item. It calls reply for the items in order.
func ArrayFrom[T any](items []T, reply func(T) Reply) Reply {
	elems := make([]Reply, len(items))
	for i, item := range items {
		elems[i] = reply(item)
	}
	return NewArray(elems)
}

// NewMap returns a map reply from alternating keys and values. A trailing key without a value is not written.
func NewMap(pairs []Reply) Reply { return Reply{Kind: Map, Elems: pairs} }

// NewSet returns an unordered set reply, which is an array in RESP2.
func NewSet(elems []Reply) Reply { return Reply{Kind: Set, Elems: elems} }

// NewPairs returns an array of two-element arrays, which is flattened in RESP2.
func NewPairs(elems []Reply) Reply { return Reply{Kind: Pairs, Elems: elems} }

// NewPairMap returns a map, which is an array of two-element arrays in RESP2.
func NewPairMap(pairs []Reply) Reply { return Reply{Kind: PairMap, Elems: pairs} }

// NewPush is an out-of-band message, an array in RESP2.
func NewPush(elems []Reply) Reply { return Reply{Kind: Push, Elems: elems} }

// NewDouble returns a floating-point reply, which is a bulk string in RESP2.
func NewDouble(f float64) Reply { return Reply{Kind: Double, Float: f} }

// NewDoubleText is like NewDouble, but takes a preformatted number.
func NewDoubleText(digits string) Reply { return Reply{Kind: Double, Text: digits} }

// NewBool returns a boolean reply, which is 1 or 0 in RESP2.
func NewBool(b bool) Reply {
	if b {
		return Reply{Kind: Boolean, Int: 1}
	}
	return Reply{Kind: Boolean}
}

// NewBigNumber returns a reply for a decimal integer of any size, which is a bulk string in RESP2.
func NewBigNumber(digits string) Reply { return Reply{Kind: BigNumber, Text: digits} }

// NewVerbatim returns a reply whose text is displayed as is. format is three letters long ("txt", "mkd"). RESP2 clients
// receive only the text.
func NewVerbatim(format, text string) Reply {
	return Reply{Kind: Verbatim, Text: format + ":" + text}
}

// NewEither returns a reply with structurally different RESP2 and RESP3 forms. Neither may contain a Stream.
func NewEither(resp2, resp3 Reply) Reply { return Reply{Kind: Either, Elems: []Reply{resp2, resp3}} }

// In returns the reply for a RESP version, which is the reply itself unless its kind is Either.
func (r *Reply) In(proto int) *Reply {
	switch {
	case r.Kind != Either:
		return r
	case proto == 3:
		return &r.Elems[1]
	}
	return &r.Elems[0]
}

// NewEncoded returns a reply that is already RESP-encoded, such as one received from another server.
func NewEncoded(b []byte) Reply { return Reply{Kind: Encoded, Bytes: b} }

// Len returns the number of elements of an aggregate in any representation. Keys and values count separately. It is 0
// for all other kinds, including Encoded and Either.
func (r *Reply) Len() int64 {
	switch {
	case r.Kind == Bulk, r.Kind == Either:
		return 0
	case r.Stream != nil:
		return r.Stream.Len
	}
	_, count := r.written()
	return int64(count)
}

// Field returns the value for a name in a Map, or in the Array that stands for one in RESP2. The result has the kind
// None if the name is missing.
func (r Reply) Field(name string) Reply {
	for i := 0; i+1 < len(r.Elems); i += 2 {
		if string(r.Elems[i].Content()) == name {
			return r.Elems[i+1]
		}
	}
	return Reply{}
}

// Content returns the bytes of a string without a Stream, whichever field has them.
func (r Reply) Content() []byte {
	if r.Bytes != nil {
		return r.Bytes
	}
	return []byte(r.Text)
}

// IsNull reports whether the reply is Null or NullArray, meaning that the command found nothing.
func (r Reply) IsNull() bool { return r.Kind == Null || r.Kind == NullArray }

// IsError reports whether the reply is an error.
func (r Reply) IsError() bool { return r.Kind == Error }
