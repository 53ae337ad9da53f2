package suggesttype

import (
	"bytes"
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// withPayloads is the latest version of the serialised form. The form has a count, and then the text, the weight and
// the payload of each suggestion. Its strings end with a zero byte.
const withPayloads = 1

var module = rdb.ModuleID(rdb.SuggestionsType, withPayloads)

// Type describes dictionaries of suggestions.
var Type = datatype.Type{
	Kind:       Kind,
	Name:       rdb.SuggestionsType,
	Since:      gate.SearchLanguage,
	Shift:      datatype.NoTimes,
	Encoding:   func(datatype.Store, []byte, *datatype.Row) string { return "raw" },
	Serialised: rdb.Module,
	Module:     module,
	Dump:       dump,
	Restore:    restore,
	Export:     export,
}

func (d *Dictionary) serialise(w *rdb.ModuleWriter, write func([]byte)) {
	w.Unsigned(uint64(d.Len()))
	for s := range d.all() {
		write([]byte(s.Text + "\x00"))
		w.Double(float64(s.Weight))
		write(slices.Concat(s.Payload, []byte{0}))
	}
}

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	w, p := rdb.NewModuleWriter(module), datatype.NewPayload(store)
	Open(store, key, row).serialise(w, func(s []byte) { w.String(p.Text(s)) })
	return w.End()
}

func export(store datatype.Store, file *rdb.Writer, key rdb.Key, row *datatype.Row) {
	w := file.Module(key, module)
	Open(store, key.Name, row).serialise(w.ModuleWriter, func(s []byte) {
		w.LongString(int64(len(s)), slices.Values([][]byte{s}))
	})
	w.Close()
}

// Deserialise calls fn with the suggestions of a serialised dictionary, and reports whether the encoding is valid.
// Since strings are compressed, it charges each one's full size to memory, which may be nil.
func Deserialise(r *rdb.ModuleReader, memory datatype.Counter, fn func(Suggestion)) bool {
	encoding := r.Version()
	valid := encoding <= withPayloads
	read := func() (s []byte) {
		long := r.LongString()
		if r.Failed() || long.Len == 0 || long.Len > rdb.StringBytesMax {
			valid = false
			return nil
		}
		if memory != nil {
			memory.Add(int64(long.Len))
		}
		s = make([]byte, 0, long.Len)
		for piece := range long.Pieces() {
			s = append(s, piece...)
		}
		return s[:long.Len-1]
	}
	for n := r.Unsigned(); n > 0 && valid; n-- {
		s := Suggestion{Text: TextOf(read()), Weight: float32(r.Double())}
		if encoding == withPayloads {
			s.Payload = read()
		}
		valid = valid && s.Text != "" && !math.IsNaN(float64(s.Weight))
		if valid {
			fn(s)
		}
	}
	return valid && r.Done()
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	const entryCost, entryBytes = 20, 160
	type entry struct{ name, rank, payload []byte }
	var all []entry
	d, memory := Open(store, key, nil), store.Gather()
	valid := Deserialise(v.ModuleReader(), memory, func(s Suggestion) {
		d.lastNumber++
		name := nameOf(s.Text)
		r := rankOf(name, s, d.lastNumber)
		memory.Add(entryBytes + int64(len(name)))
		store.AddWork(entryCost + int64(len(name)+len(s.Payload))/datatype.DumpedBytesPerUnit)
		all = append(all, entry{name, r[:], s.Payload})
	})
	slices.SortFunc(all, func(a, b entry) int { return bytes.Compare(a.name, b.name) })
	if !valid || len(slices.CompactFunc(all, func(a, b entry) bool { return bytes.Equal(a.name, b.name) })) < len(all) {
		store.CutOff(resp.NewError("ERR Bad data format"))
		return
	}
	names := d.names.Build()
	for _, e := range all {
		names.Add(e.name, e.rank)
	}
	names.End()
	slices.SortFunc(all, func(a, b entry) int { return bytes.Compare(a.rank, b.rank) })
	ranking := d.ranking.Build()
	for _, e := range all {
		ranking.Add(e.rank, datatype.AppendPacked(nil, e.name, e.payload))
	}
	ranking.End()
	d.Save()
}
