// Package suggesttype implements the autocomplete dictionaries behind FT.SUGADD and FT.SUGGET.
//
// Each suggestion is stored in two trees, one for prefix lookup and one for ranking. Sizes below are in bytes, and
// integers are big-endian:
//
//	names    name -> rank
//	ranking  rank -> name and payload, joined by datatype.AppendPacked
//	name     case-folded text | 0 | original text, if different
//	rank     first byte of the name | character count 1 | weight 4, descending | sequence number 8
//
// Trees.Extra holds the last sequence number assigned. An empty dictionary is stored as just a form byte.
package suggesttype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"strings"
	"unicode/utf8"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/text"
)

// Kind is the kind of the rows of dictionaries.
const Kind datatype.Kind = 11

// The limits of the text of a suggestion, as in Redis.
const textBytesMax, textRunesMax = 512, 255

// ErrTooLong is the reply for a text that IsTooLong.
var ErrTooLong = fmt.Errorf("ERR the suggestion is longer than %d characters or %d bytes", textRunesMax, textBytesMax)

// Suggestion is an entry of a dictionary.
type Suggestion struct {
	Text    string
	Weight  float32
	Payload []byte // empty: none
}

// TextOf returns the text that a dictionary stores for an argument, or "" if it stores none. As in Redis, a text ends
// at a zero byte.
func TextOf(argument []byte) string {
	if IsTooLong(argument) {
		return ""
	}
	s, _, _ := bytes.Cut(argument, []byte{0})
	return string(s)
}

// IsTooLong reports whether an argument exceeds the limits of a text.
func IsTooLong(argument []byte) bool {
	s, _, _ := bytes.Cut(argument, []byte{0})
	return len(argument) > textBytesMax || utf8.RuneCount(s) > textRunesMax
}

// fold removes the differences of case. As in Redis, each character remains one, so ß becomes a single s.
func fold(s string) []byte {
	folded := make([]byte, 0, len(s))
	for rest := []byte(s); len(rest) > 0; {
		_, size := utf8.DecodeRune(rest)
		whole := text.AppendFolded(folded, rest[:size])
		_, kept := utf8.DecodeRune(whole[len(folded):])
		folded = whole[:len(folded)+kept]
		rest = rest[size:]
	}
	return folded
}

func nameOf(s string) []byte {
	if folded := string(fold(s)); folded != s {
		return []byte(folded + "\x00" + s)
	}
	return []byte(s + "\x00")
}

// A rank is the key of a suggestion in the ranking. Within a group, ranks sort in score order for any prefix.
type rank [groupBytes + 4 + 8]byte

const groupBytes = 2

func rankOf(name []byte, s Suggestion, number uint64) (r rank) {
	r[0], r[1] = name[0], byte(utf8.RuneCountInString(s.Text))
	binary.BigEndian.PutUint32(r[groupBytes:], descending(math.Float32bits(s.Weight)))
	binary.BigEndian.PutUint64(r[groupBytes+4:], number)
	return r
}

// descending maps the bits of floats to integers of the opposite order, and back.
func descending(bits uint32) uint32 {
	if bits>>31 == 0 {
		return bits ^ math.MaxInt32
	}
	return bits
}

func (r rank) length() int    { return int(r[1]) }
func (r rank) number() uint64 { return binary.BigEndian.Uint64(r[groupBytes+4:]) }

func (r rank) weight() float32 {
	return math.Float32frombits(descending(binary.BigEndian.Uint32(r[groupBytes:])))
}

// suggestionAt decodes an entry of the ranking.
func suggestionAt(c *btree.Cursor) Suggestion {
	name, payload, _ := datatype.PackedEntryAt(c.Value(), 0)
	folded, original, _ := strings.Cut(string(name), "\x00")
	return Suggestion{Text: cmp.Or(original, folded), Weight: rank(c.Key()).weight(), Payload: payload}
}

// Dictionary is an open dictionary. Save stores its changes.
type Dictionary struct {
	store          datatype.Store
	key            []byte
	row            datatype.Row
	trees          *datatype.Trees
	names, ranking *btree.Tree
	lastNumber     uint64
}

// Open opens the dictionary in a row, or an empty one if the row is nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Dictionary {
	d := &Dictionary{store: store, key: key, row: datatype.Row{Kind: Kind}, trees: datatype.NewTrees(store)}
	if row != nil {
		d.row = *row
	}
	if row.InPages() {
		d.trees = datatype.OpenTrees(store, row.Value)
		d.lastNumber, _ = binary.Uvarint(d.trees.Extra)
	}
	d.names, d.ranking = &d.trees.Tree[0], &d.trees.Tree[1]
	return d
}

// Len returns the number of suggestions.
func (d *Dictionary) Len() int64 { return int64(d.names.Count) }

// Add adds a suggestion whose text comes from TextOf. If the suggestion exists, Add replaces or increments the weight,
// and replaces the payload if there is a new one. It returns false, and changes nothing, if the sum is not a number.
func (d *Dictionary) Add(s Suggestion, increment bool) bool {
	if s.Text == "" || s.Weight == 0 { // Redis ignores these, too
		return true
	}
	var named, ranked btree.Cursor
	var r rank
	name := nameOf(s.Text)
	if d.names.Seek(&named, name) && d.ranking.Seek(&ranked, named.Value()) {
		old := suggestionAt(&ranked)
		if increment {
			s.Weight += old.Weight
		}
		if math.IsNaN(float64(s.Weight)) {
			return false
		}
		if len(s.Payload) == 0 {
			s.Payload = old.Payload
		}
		r = rankOf(name, s, rank(named.Value()).number())
		ranked.Remove()
		named.Set(r[:])
	} else {
		d.lastNumber++
		r = rankOf(name, s, d.lastNumber)
		named.Insert(name, r[:])
	}
	d.ranking.Seek(&ranked, r[:])
	ranked.Insert(r[:], datatype.AppendPacked(nil, name, s.Payload))
	return true
}

// Delete deletes a suggestion, and reports whether it existed.
func (d *Dictionary) Delete(s string) bool {
	var named, ranked btree.Cursor
	if !d.names.Seek(&named, nameOf(s)) || !d.ranking.Seek(&ranked, named.Value()) {
		return false
	}
	ranked.Remove()
	named.Remove()
	return true
}

// Save stores the dictionary, even if it is empty.
func (d *Dictionary) Save() {
	d.row.Value = []byte{datatype.FormPacked}
	if d.Len() > 0 {
		d.row.Value = d.trees.ValueWith(datatype.FormTree, binary.AppendUvarint(nil, d.lastNumber))
	}
	d.store.PutShared(d.key, d.row)
}

// all returns the suggestions in the order of the ranking, so that a copy breaks most ties as the original does.
func (d *Dictionary) all() iter.Seq[Suggestion] {
	return func(yield func(Suggestion) bool) {
		var c btree.Cursor
		for d.ranking.SeekRank(&c, 0); c.Valid() && yield(suggestionAt(&c)); {
			c.Forward()
		}
	}
}
